//! ReadShareGroupStateSummary (KIP-932): a group coordinator reads start offsets.

use millrace_metadata::ErrorCode;
use millrace_share::{ShareState, StateRequest};
use millrace_wire::messages::read_share_group_state_summary_request::PartitionData;
use millrace_wire::messages::read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult};
use millrace_wire::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};

use crate::share_requests::status;
use crate::share_state::{Outcome, Topics, execute, topics};
use crate::{Cx, Response};

pub async fn handle(
    cx: Cx,
    request: ReadShareGroupStateSummaryRequest,
) -> Response<ReadShareGroupStateSummaryResponse> {
    Response::Send(response(execute(&cx, &request.group_id, topics!(request, convert)).await))
}

pub fn refuse(
    request: &ReadShareGroupStateSummaryRequest,
    _version: i16,
    error: ErrorCode,
) -> ReadShareGroupStateSummaryResponse {
    response(topics!(request, |_| Err(error.into())))
}

fn convert(_: &PartitionData) -> Result<StateRequest, ErrorCode> {
    Ok(StateRequest::Summary)
}

fn response(topics: Topics<Outcome>) -> ReadShareGroupStateSummaryResponse {
    let result = |(partition, outcome): (i32, Outcome)| {
        let (error_code, error_message) = status(&outcome);
        let ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, .. } =
            outcome.unwrap_or_default();
        PartitionResult {
            partition,
            error_code,
            error_message,
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
        }
    };

    let results = topics
        .into_iter()
        .map(|(topic_id, all)| ReadStateSummaryResult { topic_id, partitions: all.into_iter().map(result).collect() });
    ReadShareGroupStateSummaryResponse { results: results.collect() }
}
