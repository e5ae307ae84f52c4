//! CheckLink (Millrace extension): inspects a cluster that a link could copy.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_wire::extensions::{CheckLinkRequest, CheckLinkResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: CheckLinkRequest) -> Response<CheckLinkResponse> {
    Response::Send(serve(&cx, request).await.unwrap_or_else(failed))
}

async fn serve(cx: &Cx, request: CheckLinkRequest) -> Result<CheckLinkResponse, ApiError> {
    Ok(cx.broker.links()?.check(request).await?)
}

fn failed(error: ApiError) -> CheckLinkResponse {
    CheckLinkResponse { error_code: error.code.code(), error_message: Some(error.message), ..Default::default() }
}

pub fn refuse(_: &CheckLinkRequest, _: i16, error: ErrorCode) -> CheckLinkResponse {
    failed(error.into())
}
