//! CompareLink (Millrace extension): how this cluster differs from a link's source.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_wire::extensions::{CompareLinkRequest, CompareLinkResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: CompareLinkRequest) -> Response<CompareLinkResponse> {
    Response::Send(serve(&cx, &request).await.unwrap_or_else(|error| refuse(&request, 0, error.code)))
}

async fn serve(cx: &Cx, request: &CompareLinkRequest) -> Result<CompareLinkResponse, ApiError> {
    Ok(cx.broker.links()?.compare(request).await?)
}

pub fn refuse(_: &CompareLinkRequest, _: i16, error: ErrorCode) -> CompareLinkResponse {
    CompareLinkResponse { error_code: error.code(), ..Default::default() }
}
