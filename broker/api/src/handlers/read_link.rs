//! ReadLink (Millrace extension): reads a copy's source with the link's credentials.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::extensions::{ReadLinkRequest, ReadLinkResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: ReadLinkRequest) -> Response<ReadLinkResponse> {
    Response::Send(serve(&cx, request).await.unwrap_or_else(failed))
}

async fn serve(cx: &Cx, request: ReadLinkRequest) -> Result<ReadLinkResponse, ApiError> {
    cx.authorize_cluster(Operation::Alter).ok_or(ErrorCode::ClusterAuthorizationFailed)?;
    cx.authorize_topic(Operation::Read, &request.topic)?;
    Ok(cx.broker.links()?.read(&request).await?)
}

fn failed(error: ApiError) -> ReadLinkResponse {
    ReadLinkResponse { error_code: error.code.code(), error_message: Some(error.message), ..Default::default() }
}

pub fn refuse(_: &ReadLinkRequest, _: i16, error: ErrorCode) -> ReadLinkResponse {
    failed(error.into())
}
