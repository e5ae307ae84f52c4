//! TakeOverBucket (Millrace extension): makes a copied, restored or superseded cluster the owner of its bucket.

use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{TakeOverBucketRequest, TakeOverBucketResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: TakeOverBucketRequest) -> Response<TakeOverBucketResponse> {
    let result = millrace_core::tiering::take_over(cx.broker.clone(), request).await;
    Response::Send(result.unwrap_or_else(|error| failed(error.code, error.message)))
}

fn failed(error: ErrorCode, message: String) -> TakeOverBucketResponse {
    TakeOverBucketResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &TakeOverBucketRequest, _: i16, error: ErrorCode) -> TakeOverBucketResponse {
    failed(error, error.default_message().to_owned())
}
