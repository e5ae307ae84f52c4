//! ReadShareGroupState (KIP-932): a partition leader loads share partitions.

use millrace_metadata::ErrorCode;
use millrace_share::{ShareState, StateRequest};
use millrace_wire::messages::read_share_group_state_request::PartitionData;
use millrace_wire::messages::read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch};
use millrace_wire::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use crate::share_requests::status;
use crate::share_state::{Outcome, Topics, execute, topics};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: ReadShareGroupStateRequest) -> Response<ReadShareGroupStateResponse> {
    Response::Send(response(execute(&cx, &request.group_id, topics!(request, convert)).await))
}

pub fn refuse(request: &ReadShareGroupStateRequest, _version: i16, error: ErrorCode) -> ReadShareGroupStateResponse {
    response(topics!(request, |_| Err(error.into())))
}

fn convert(data: &PartitionData) -> Result<StateRequest, ErrorCode> {
    Ok(StateRequest::Read { leader_epoch: data.leader_epoch })
}

fn response(topics: Topics<Outcome>) -> ReadShareGroupStateResponse {
    let result = |(partition, outcome): (i32, Outcome)| {
        let (error_code, error_message) = status(&outcome);
        let ShareState { state_epoch, start_offset, batches, last_record_epoch, epoch_starts, .. } =
            outcome.unwrap_or(ShareState { start_offset: 0, ..ShareState::default() });
        let batches = batches.iter().map(|batch| StateBatch {
            first_offset: batch.first,
            last_offset: batch.last,
            delivery_state: batch.value.state as i8,
            delivery_count: batch.value.delivery_count,
        });

        PartitionResult {
            partition,
            error_code,
            error_message,
            state_epoch,
            start_offset,
            state_batches: batches.collect(),
            last_record_epoch,
            epochs: epoch_starts.epochs(),
            epoch_start_offsets: epoch_starts.offsets(),
        }
    };

    let results = topics
        .into_iter()
        .map(|(topic_id, all)| ReadStateResult { topic_id, partitions: all.into_iter().map(result).collect() });
    ReadShareGroupStateResponse { results: results.collect() }
}
