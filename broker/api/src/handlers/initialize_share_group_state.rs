//! InitializeShareGroupState (KIP-932): a group coordinator creates or resets share partitions.

use millrace_metadata::ErrorCode;
use millrace_share::StateRequest;
use millrace_wire::messages::initialize_share_group_state_request::PartitionData;
use millrace_wire::messages::initialize_share_group_state_response::{InitializeStateResult, PartitionResult};
use millrace_wire::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};

use crate::share_requests::status;
use crate::share_state::{Outcome, Topics, execute, topics};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: InitializeShareGroupStateRequest) -> Response<InitializeShareGroupStateResponse> {
    Response::Send(response(execute(&cx, &request.group_id, topics!(request, convert)).await))
}

pub fn refuse(
    request: &InitializeShareGroupStateRequest,
    _version: i16,
    error: ErrorCode,
) -> InitializeShareGroupStateResponse {
    response(topics!(request, |_| Err(error.into())))
}

fn convert(data: &PartitionData) -> Result<StateRequest, ErrorCode> {
    Ok(StateRequest::Initialize { state_epoch: data.state_epoch, start_offset: data.start_offset })
}

fn response(topics: Topics<Outcome>) -> InitializeShareGroupStateResponse {
    let result = |(partition, outcome): (i32, Outcome)| {
        let (error_code, error_message) = status(&outcome);
        PartitionResult { partition, error_code, error_message }
    };
    let results = topics
        .into_iter()
        .map(|(topic_id, all)| InitializeStateResult { topic_id, partitions: all.into_iter().map(result).collect() });
    InitializeShareGroupStateResponse { results: results.collect() }
}
