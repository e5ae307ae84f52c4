//! The requests from brokers to share coordinators, for one share partition each.

use millrace_metadata::{ApiError, ErrorCode};
use millrace_share::{EpochStarts, ShareKey, ShareState, StateBatch, StateRequest, Truncation};
use millrace_wire::messages::{
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_summary_request as summary,
    write_share_group_state_request as write,
};

use crate::connection::Connection;
use crate::error::Error;

/// Sends one of the five `*ShareGroupState*` requests, and returns the coordinator's verdict.
///
/// # Errors
/// There was no valid response. The request may have taken effect.
pub async fn send(
    connection: &Connection,
    key: &ShareKey,
    request: &StateRequest,
) -> Result<Result<ShareState, ApiError>, Error> {
    let group_id = key.group.to_string();
    let topic_id = key.topic.0;
    let partition = key.partition;
    let malformed = || Error::InvalidMessage("the share coordinator's response is invalid".to_owned());

    macro_rules! exchange {
        ($api:ident::{$request:ident, $topic:ident}, $partition:expr) => {{
            let topics = vec![$api::$topic { topic_id, partitions: vec![$partition] }];
            let response = connection.send(&$api::$request { group_id, topics }).await?;
            let result =
                response.results.into_iter().flat_map(|topic| topic.partitions).next().ok_or_else(malformed)?;
            match ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => result,
                code => return Ok(Err(result.error_message.map_or(code.into(), |why| ApiError::new(code, why)))),
            }
        }};
    }

    let mut state = ShareState::default();
    match *request {
        StateRequest::Initialize { state_epoch, start_offset } => {
            let data = initialize::PartitionData { partition, state_epoch, start_offset };
            exchange!(initialize::{InitializeShareGroupStateRequest, InitializeStateData}, data);
        }
        StateRequest::Read { leader_epoch } => {
            let found = exchange!(read::{ReadShareGroupStateRequest, ReadStateData}, read::PartitionData { partition, leader_epoch });
            let batches = found
                .state_batches
                .iter()
                .map(|b| StateBatch::parse(b.first_offset, b.last_offset, b.delivery_state, b.delivery_count));
            state.batches = batches.collect::<Result<_, _>>().map_err(|_| malformed())?;
            if !state.batches.windows(2).all(|pair| pair[0].last < pair[1].first) {
                return Err(malformed());
            }
            state.state_epoch = found.state_epoch;
            state.start_offset = found.start_offset;
            state.last_record_epoch = found.last_record_epoch;
            state.epoch_starts = EpochStarts::new(&found.epochs, &found.epoch_start_offsets);
        }
        StateRequest::Write(ref change) => {
            exchange!(write::{WriteShareGroupStateRequest, WriteStateData}, written(partition, change));
        }
        StateRequest::Truncate(Truncation { epoch, end_offset }, ref change) => {
            let data = write::PartitionData {
                truncated_epoch: epoch,
                truncation_offset: end_offset,
                ..written(partition, change)
            };
            exchange!(write::{WriteShareGroupStateRequest, WriteStateData}, data);
        }
        StateRequest::Delete => {
            exchange!(delete::{DeleteShareGroupStateRequest, DeleteStateData}, delete::PartitionData { partition });
        }
        StateRequest::Summary => {
            let data = summary::PartitionData { partition, leader_epoch: -1 };
            let found = exchange!(summary::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData}, data);
            state.state_epoch = found.state_epoch;
            state.leader_epoch = found.leader_epoch;
            state.start_offset = found.start_offset;
            state.delivery_complete_count = found.delivery_complete_count;
        }
    }

    Ok(Ok(state))
}

fn written(partition: i32, change: &ShareState) -> write::PartitionData {
    let ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, last_record_epoch, .. } =
        *change;
    let state_batches = change.batches.iter().map(|batch| write::StateBatch {
        first_offset: batch.first,
        last_offset: batch.last,
        delivery_state: batch.value.state as i8,
        delivery_count: batch.value.delivery_count,
    });

    write::PartitionData {
        partition,
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        state_batches: state_batches.collect(),
        last_record_epoch,
        epochs: change.epoch_starts.epochs(),
        epoch_start_offsets: change.epoch_starts.offsets(),
        ..write::PartitionData::default()
    }
}
