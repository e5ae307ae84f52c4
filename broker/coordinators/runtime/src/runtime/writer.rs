//! A partition's writer task: loads the partition, then appends its queue, with one append in flight.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::{FutureExt, try_join_all};
use millrace_tasks::Backoff;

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
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    while let Some(shared) = weak.upgrade().filter(|_| !partition.is_closed()) {
        let mut result = load(&shared, &partition).await;
        drop(shared);
        if result.is_ok() {
            backoff.reset();
            result = write(&weak, &partition).await;
        }

        let Err(error) = result else {
            return;
        };

        S::log_event(partition.index, Event::Failed(&error));
        partition.fail(error.error_code());
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Returns when the partition is closed or an append fails.
async fn write<S: StateMachine>(shared: &Weak<Shared<S>>, partition: &Partition<S>) -> Result<(), LogError> {
    loop {
        partition.wake_writer.notified().await;
        if !S::LINGER.is_zero() && partition.may_linger() {
            let _ = tokio::time::timeout(S::LINGER, partition.wake_writer.notified()).await;
        }

        let Some(shared) = shared.upgrade() else {
            return Ok(());
        };

        while let Some(Batches { batches, last_seq }) = partition.take_batches() {
            append(&shared, partition, batches).await?;
            partition.committed(last_seq);
        }

        if partition.is_closed() {
            return Ok(());
        }
    }
}

/// Appends all batches before it waits for their commit. It stops at a rejected one, because later records may depend on it.
async fn append<S: StateMachine>(
    shared: &Shared<S>,
    partition: &Partition<S>,
    batches: Vec<BytesMut>,
) -> Result<(), LogError> {
    let mut commits = Vec::with_capacity(batches.len());
    for batch in batches {
        let mut commit = shared.log.append(partition.index, partition.epoch, batch);
        match (&mut commit).now_or_never() {
            None => commits.push(commit),
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(error),
        }
    }

    try_join_all(commits).await.map(drop)
}
