//! StreamsGroupTopologyDescriptionUpdate (KIP-1331; `GroupCoordinatorService.streamsGroupTopologyDescriptionUpdate`).
//!
//! Kafka stores descriptions only in a plugin, and has none by default. Millrace responds as Kafka does then. Its
//! heartbeat responses never ask for a description.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest as UpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse as UpdateResponse,
};

use crate::{Cx, Response};

const NO_PLUGIN: &str = "The broker has no plugin that stores the topology descriptions of streams groups.";

pub async fn handle(cx: Cx, request: UpdateRequest) -> Response<UpdateResponse> {
    let denied = cx.authorize_streams_group(Operation::Read, &request.group_id).err();
    Response::Send(failure(denied.unwrap_or_else(|| ApiError::new(ErrorCode::UnsupportedVersion, NO_PLUGIN))))
}

pub fn refuse(_request: &UpdateRequest, _version: i16, error: ErrorCode) -> UpdateResponse {
    failure(error.into())
}

fn failure(error: ApiError) -> UpdateResponse {
    UpdateResponse { error_code: error.code.code(), error_message: Some(error.message), throttle_time_ms: 0 }
}
