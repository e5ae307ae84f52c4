//! A partition's writer task: loads the partition, then appends its queue, with one append in flight.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::try_join_all;

use super::Shared;
use super::load::load;
use super::partition::{Batches, Partition};
use crate::state_machine::{Event, StateMachine};
use crate::storage::LogError;

/// The delay before a reload doubles after each failure, between these bounds.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Runs until the partition is closed or the runtime is dropped.
pub async fn run<S: StateMachine>(weak: Weak<Shared<S>>, partition: Arc<Partition<S>>) {
    let mut backoff = MIN_BACKOFF;
    while let Some(shared) = weak.upgrade().filter(|_| !partition.is_closed()) {
        let mut result = load(&shared, &partition).await;
        drop(shared);
        if result.is_ok() {
            backoff = MIN_BACKOFF;
            result = write(&weak, &partition).await;
        }
        let Err(error) = result else {
            return;
        };
        S::log_event(partition.index, Event::Failed(&error));
        partition.fail(error.error_code());
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Returns when the partition is closed or an append fails.
async fn write<S: StateMachine>(shared: &Weak<Shared<S>>, partition: &Partition<S>) -> Result<(), LogError> {
    loop {
        partition.wake_writer.notified().await;
        let Some(shared) = shared.upgrade() else {
            return Ok(());
        };
        while let Some(queued) = partition.take_batches() {
            commit(&shared, partition, queued).await?;
            if let Some((queued, snapshot)) = partition.take_snapshot(&shared) {
                if !queued.batches.is_empty() {
                    commit(&shared, partition, queued).await?;
                }
                rewrite(&shared, partition, snapshot).await?;
            }
        }
        if partition.is_closed() {
            return Ok(());
        }
    }
}

/// Appends queued batches and sends the responses that waited for them.
async fn commit<S: StateMachine>(
    shared: &Shared<S>,
    partition: &Partition<S>,
    queued: Batches,
) -> Result<(), LogError> {
    let bytes = total_bytes(&queued.batches);
    append(shared, partition, queued.batches).await?;
    partition.committed(queued.last_seq, bytes);
    Ok(())
}

/// Appends a snapshot and deletes everything before it. A crash in between leaves both, which replay to the same state.
async fn rewrite<S: StateMachine>(
    shared: &Shared<S>,
    partition: &Partition<S>,
    snapshot: Vec<BytesMut>,
) -> Result<(), LogError> {
    let bytes = total_bytes(&snapshot);
    let start = match append(shared, partition, snapshot).await {
        Ok(Some(offset)) => offset,
        // The snapshot is empty, so no record is live.
        Ok(None) => shared.log.bounds(partition.index)?.end_offset,
        // A record predates a reduction of `max.message.bytes`. Retry once the log has grown as much again.
        Err(LogError::TooLarge) => {
            S::log_event(partition.index, Event::SnapshotTooLarge);
            partition.set_log_bytes(bytes);
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    partition.set_log_bytes(bytes);
    // The snapshot is committed, so a failed deletion needs no reload.
    if let Err(error) = shared.log.delete_before(partition.index, start).await {
        S::log_event(partition.index, Event::DeleteFailed(&error));
    }
    S::log_event(partition.index, Event::Rewritten { bytes });
    Ok(())
}

/// Appends all batches before waiting for any. Returns the offset of the first once all are committed.
async fn append<S: StateMachine>(
    shared: &Shared<S>,
    partition: &Partition<S>,
    batches: Vec<BytesMut>,
) -> Result<Option<i64>, LogError> {
    let appends = batches.into_iter().map(|batch| shared.log.append(partition.index, partition.epoch, batch));
    Ok(try_join_all(appends).await?.first().copied())
}

fn total_bytes(batches: &[BytesMut]) -> u64 {
    batches.iter().map(|batch| batch.len() as u64).sum()
}
