//! DeleteShareGroupState (KIP-932): a group coordinator deletes share partitions.

use millrace_metadata::ErrorCode;
use millrace_share::StateRequest;
use millrace_wire::messages::delete_share_group_state_request::PartitionData;
use millrace_wire::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};
use millrace_wire::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

use crate::share_requests::status;
use crate::share_state::{Outcome, Topics, execute, topics};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DeleteShareGroupStateRequest) -> Response<DeleteShareGroupStateResponse> {
    Response::Send(response(execute(&cx, &request.group_id, topics!(request, convert)).await))
}

pub fn refuse(
    request: &DeleteShareGroupStateRequest,
    _version: i16,
    error: ErrorCode,
) -> DeleteShareGroupStateResponse {
    response(topics!(request, |_| Err(error.into())))
}

fn convert(_: &PartitionData) -> Result<StateRequest, ErrorCode> {
    Ok(StateRequest::Delete)
}

fn response(topics: Topics<Outcome>) -> DeleteShareGroupStateResponse {
    let result = |(partition, outcome): (i32, Outcome)| {
        let (error_code, error_message) = status(&outcome);
        PartitionResult { partition, error_code, error_message }
    };
    let results = topics
        .into_iter()
        .map(|(topic_id, all)| DeleteStateResult { topic_id, partitions: all.into_iter().map(result).collect() });
    DeleteShareGroupStateResponse { results: results.collect() }
}
