//! RemoveRaftVoter (KIP-853; `KafkaRaftClient.handleRemoveVoterRequest`). Any broker forwards it to the active
//! controller.

use millrace_controller::VoterId;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::ids::DirId;
use millrace_wire::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use crate::convert::{error_fields, text};
use crate::{NodeCx, Response};

/// Removes a voter and responds once the quorum has committed the change.
pub async fn handle(cx: NodeCx, request: RemoveRaftVoterRequest) -> Response<RemoveRaftVoterResponse> {
    let (code, message) = error_fields(&remove(&cx, &request).await);
    Response::Send(RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message))
}

async fn remove(cx: &NodeCx, request: &RemoveRaftVoterRequest) -> Result<(), ApiError> {
    cx.check_cluster_id(request.cluster_id.as_deref())?;
    if request.voter_id < 0 || request.voter_directory_id.is_nil() {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "Remove voter request didn't include a valid voter"));
    }
    let voter = VoterId { id: request.voter_id, dir: DirId(*request.voter_directory_id.as_bytes()) };
    cx.node().controller().remove_voter(voter, cx.timeout(0)).await
}

pub fn refuse(_request: &RemoveRaftVoterRequest, _version: i16, error: ErrorCode) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
