//! Replays a partition into a new state machine.

use std::time::Duration;

use super::Shared;
use super::decode::{Entry, decode};
use super::partition::Partition;
use crate::state_machine::{Event, StateMachine};
use crate::storage::LogError;

const MAX_REPORTED_RECORDS: usize = 10;
/// Delay before retrying a failed wait for the high watermark.
const COMMIT_RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Replays the whole partition, waits until it is committed, and activates the state machine.
pub async fn load<S: StateMachine>(shared: &Shared<S>, partition: &Partition<S>) -> Result<(), LogError> {
    let bounds = shared.log.bounds(partition.index)?;
    let history_start = shared.log.history_start(partition.index)?;
    let config = shared.config.read().clone();
    let mut state = (shared.new_state)(config, partition.epoch);
    let now = shared.now();
    let mut offset = bounds.start_offset;
    let mut skipped = 0;

    while offset < bounds.end_offset {
        let read_from = offset;
        for bytes in shared.log.read(partition.index, offset).await? {
            let next = decode(bytes, |offset, entry| match entry {
                // The first batch may start below the log start offset.
                _ if offset < bounds.start_offset => {}
                Entry::LeaderEpoch(epoch) => state.replay_history(epoch < history_start),
                Entry::Marker(marker) => state.replay_marker(marker),
                Entry::Record(record) => {
                    if let Err(error) = state.replay(record, now) {
                        skipped += 1;
                        if skipped <= MAX_REPORTED_RECORDS {
                            S::log_event(partition.index, Event::RecordSkipped { offset, error: &error });
                        }
                    }
                }
            });

            let next = next.map_err(|error| LogError::Unknown(format!("at offset {offset}: {error}")))?;
            offset = offset.max(next.unwrap_or(offset));
        }

        if offset == read_from {
            return Err(LogError::Unknown(format!("a read at offset {offset} returned no records")));
        }

        // Other partitions and client connections share this thread.
        tokio::task::yield_now().await;
    }

    await_commit(shared, partition, bounds.end_offset).await?;
    if bounds.end_offset > bounds.start_offset {
        S::log_event(partition.index, Event::Loaded { state: &state, bytes: bounds.bytes });
    }
    partition.activate(shared, state);
    Ok(())
}

/// Waits for the high watermark to reach `end`. Serving earlier could expose state that the next leader lacks.
async fn await_commit<S: StateMachine>(shared: &Shared<S>, partition: &Partition<S>, end: i64) -> Result<(), LogError> {
    let timeout = shared.runtime_config().commit_timeout;
    loop {
        match tokio::time::timeout(timeout, shared.log.committed(partition.index, end)).await {
            Err(_) => partition.mark_stalled(),
            Ok(Err(LogError::Unknown(_) | LogError::NotEnoughReplicas)) if !partition.is_closed() => {
                tokio::time::sleep(COMMIT_RETRY_BACKOFF).await;
            }
            Ok(result) => return result,
        }
    }
}
