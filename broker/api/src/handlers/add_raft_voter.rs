//! AddRaftVoter (KIP-853; `KafkaRaftClient.handleAddVoterRequest`). Any broker forwards it to the active controller.

use millrace_controller::NewVoter;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::ids::DirId;
use millrace_wire::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use crate::convert::{error_fields, owned};
use crate::{NodeCx, Response};

/// Adds a voter and responds once the quorum has committed the change, even if `ack_when_committed` is unset.
pub async fn handle(cx: NodeCx, request: AddRaftVoterRequest) -> Response<AddRaftVoterResponse> {
    let (code, message) = error_fields(&add(&cx, &request).await);
    Response::Send(AddRaftVoterResponse { throttle_time_ms: 0, error_code: code, error_message: owned(&message) })
}

async fn add(cx: &NodeCx, request: &AddRaftVoterRequest) -> Result<(), ApiError> {
    cx.check_cluster_id(request.cluster_id.as_deref())?;
    let invalid = |reason: &str| Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    if request.voter_id < 0 || request.voter_directory_id == [0; 16] {
        return invalid("Add voter request didn't include a valid voter");
    }

    // Controllers connect to each other on one listener. The others are for clients, which the quorum does not serve.
    let config = cx.node().config().current();
    let is_controller_listener = |name: &str| config.controller_listener().is_none_or(|listener| listener.name == name);
    let Some(listener) =
        request.listeners.iter().find(|l| is_controller_listener(&l.name)).or_else(|| request.listeners.first())
    else {
        return invalid("Add voter request didn't include the endpoint of the controller's listener");
    };

    let voter = NewVoter {
        id: request.voter_id,
        dir: DirId(request.voter_directory_id),
        host: listener.host.clone(),
        port: listener.port,
    };
    cx.node().controller().add_voter(voter, cx.timeout(request.timeout_ms)).await
}

pub fn refuse(_request: &AddRaftVoterRequest, _version: i16, error: ErrorCode) -> AddRaftVoterResponse {
    let error_message = Some(error.default_message().to_owned());
    AddRaftVoterResponse { throttle_time_ms: 0, error_code: error.code(), error_message }
}
