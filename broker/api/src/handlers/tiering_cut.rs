//! TieringCut (Millrace extension): a step of the consistent cut that a snapshot in the bucket restores.

use millrace_core::backup::run_snapshot_step;
use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{TieringCutRequest, TieringCutResponse};

use crate::{Cx, Response};

/// Needs `ClusterAction`, because it delays acknowledgements and lists all topics.
pub async fn handle(cx: Cx, request: TieringCutRequest) -> Response<TieringCutResponse> {
    Response::Send(match run_snapshot_step(&cx.broker, &request).await {
        Ok(positions) => TieringCutResponse { positions, ..Default::default() },
        Err(error) => failed(error.code, error.message),
    })
}

fn failed(error: ErrorCode, message: String) -> TieringCutResponse {
    TieringCutResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &TieringCutRequest, _: i16, error: ErrorCode) -> TieringCutResponse {
    failed(error, error.default_message().to_owned())
}
