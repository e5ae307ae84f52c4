//! Runs requests on a partition. The transition happens during the call and futures only wait, so the requests of one
//! connection take effect in order.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::ErrorCode;
use millrace_records::BatchBuilder;

use super::Shared;
use super::partition::{CommitReceiver, Partition};
use crate::effects::Effects;
use crate::state_machine::StateMachine;
use crate::timers::Now;

/// Access to the state machine of one partition.
pub struct PartitionHandle<'a, S: StateMachine> {
    shared: &'a Shared<S>,
    partition: Arc<Partition<S>>,
}

impl<'a, S: StateMachine> PartitionHandle<'a, S> {
    pub(super) fn new(shared: &'a Shared<S>, partition: Arc<Partition<S>>) -> Self {
        PartitionHandle { shared, partition }
    }

    /// Fails with COORDINATOR_NOT_AVAILABLE if the queue is full or the ISR is too small. Call it before a write,
    /// because a rejected append reloads the whole partition.
    pub fn writable(self) -> Result<Self, ErrorCode> {
        if self.partition.is_queue_full() || !self.shared.log.has_min_isr(self.partition.index) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        Ok(self)
    }

    /// Runs a transition and returns its result, which may reflect uncommitted records.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS or NOT_COORDINATOR; the transition did not run.
    pub fn run<R>(&self, transition: impl FnOnce(&mut S, Now, &mut Effects<S::Response>) -> R) -> Result<R, ErrorCode> {
        Ok(self.partition.run(self.shared, false, transition)?.0)
    }

    /// Like [`run`](Self::run), but withholds the result until all records so far are committed, including those of
    /// earlier transitions. An error from the transition is returned immediately.
    pub fn run_committed<R>(
        &self,
        transition: impl FnOnce(&mut S, Now, &mut Effects<S::Response>) -> Result<R, ErrorCode>,
    ) -> Result<Uncommitted<R>, ErrorCode> {
        let (result, commit) = self.partition.run(self.shared, true, transition)?;
        Ok(Uncommitted { result: result?, commit, timeout: self.shared.runtime_config().commit_timeout })
    }

    /// Proves that this broker still led the partition after the call, by committing a tombstone for `unused_key`.
    ///
    /// A commit needs the whole ISR, and any other leader must come from the ISR. A replica that leads now, or led in
    /// between, no longer follows this broker, so the tombstone never commits. If it commits, no other broker can have
    /// committed anything.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the append fails or exceeds the commit timeout. Other requests are unaffected.
    pub fn confirm_leadership(self, unused_key: &[u8]) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<S> {
        let PartitionHandle { shared, partition } = self;
        let mut batch = BatchBuilder::new();
        batch.append(shared.now().wall_ms, Some(unused_key), None);

        let timeout = shared.runtime_config().commit_timeout;
        let append = shared.log.append(partition.index, partition.epoch, batch.finish());
        async move {
            tokio::time::timeout(timeout, append)
                .await
                .ok()
                .and_then(Result::ok)
                .map(drop)
                .ok_or(ErrorCode::NotCoordinator)
        }
    }
}

/// The result of a transition, withheld until the records that it may depend on are committed.
#[must_use]
pub struct Uncommitted<R> {
    result: R,
    commit: Option<CommitReceiver>,
    timeout: Duration,
}

impl<R> Uncommitted<R> {
    /// Waits for the commit.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE after the commit timeout, NOT_COORDINATOR if the partition is unloaded, or the code of
    /// a failed append. The records may still commit.
    pub async fn wait(self) -> Result<R, ErrorCode> {
        let Some(commit) = self.commit else {
            return Ok(self.result);
        };
        match tokio::time::timeout(self.timeout, commit).await {
            Ok(Ok(outcome)) => outcome.map(|()| self.result),
            // The runtime was dropped.
            Ok(Err(_)) => Err(ErrorCode::NotCoordinator),
            Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}
