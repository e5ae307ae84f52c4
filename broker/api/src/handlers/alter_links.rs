//! AlterLinks (Millrace extension): creates, changes, promotes and deletes links.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_wire::extensions::{AlterLinksRequest, AlterLinksResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: AlterLinksRequest) -> Response<AlterLinksResponse> {
    Response::Send(serve(&cx, request).await.unwrap_or_else(failed))
}

async fn serve(cx: &Cx, request: AlterLinksRequest) -> Result<AlterLinksResponse, ApiError> {
    cx.broker.links()?.alter(request).await?;
    Ok(AlterLinksResponse::default())
}

fn failed(error: ApiError) -> AlterLinksResponse {
    AlterLinksResponse { error_code: error.code.code(), error_message: Some(error.message), ..Default::default() }
}

pub fn refuse(_: &AlterLinksRequest, _: i16, error: ErrorCode) -> AlterLinksResponse {
    failed(error.into())
}
