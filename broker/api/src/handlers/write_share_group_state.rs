//! WriteShareGroupState (KIP-932): a partition leader stores acknowledgements.

use millrace_metadata::ErrorCode;
use millrace_share::{EpochStarts, ShareState, StateBatch, StateRequest, Truncation};
use millrace_wire::messages::write_share_group_state_request::PartitionData;
use millrace_wire::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use millrace_wire::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

use crate::share_requests::status;
use crate::share_state::{Outcome, Topics, execute, topics};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: WriteShareGroupStateRequest) -> Response<WriteShareGroupStateResponse> {
    Response::Send(response(execute(&cx, &request.group_id, topics!(request, convert)).await))
}

pub fn refuse(request: &WriteShareGroupStateRequest, _version: i16, error: ErrorCode) -> WriteShareGroupStateResponse {
    response(topics!(request, |_| Err(error.into())))
}

fn convert(data: &PartitionData) -> Result<StateRequest, ErrorCode> {
    let PartitionData { state_epoch, leader_epoch, start_offset, delivery_complete_count, last_record_epoch, .. } =
        *data;
    let batches = data
        .state_batches
        .iter()
        .map(|b| StateBatch::parse(b.first_offset, b.last_offset, b.delivery_state, b.delivery_count));
    let batches = batches.collect::<Result<_, _>>()?;
    let epoch_starts = EpochStarts::new(&data.epochs, &data.epoch_start_offsets);
    let change = ShareState {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        batches,
        last_record_epoch,
        epoch_starts,
    };

    if data.truncated_epoch < 0 {
        return Ok(StateRequest::Write(change));
    }
    let truncation = Truncation { epoch: data.truncated_epoch, end_offset: data.truncation_offset };
    Ok(StateRequest::Truncate(truncation, change))
}

fn response(topics: Topics<Outcome>) -> WriteShareGroupStateResponse {
    let result = |(partition, outcome): (i32, Outcome)| {
        let (error_code, error_message) = status(&outcome);
        PartitionResult { partition, error_code, error_message }
    };
    let results = topics
        .into_iter()
        .map(|(topic_id, all)| WriteStateResult { topic_id, partitions: all.into_iter().map(result).collect() });
    WriteShareGroupStateResponse { results: results.collect() }
}
