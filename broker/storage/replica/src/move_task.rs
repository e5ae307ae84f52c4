//! Moves one replica to another log directory, in steps.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_log::LogCopy;
use millrace_log::partition_log::LogLocation;
use millrace_store::StoreError;

use crate::dir_moves::{MAX_COPIES, Move};
use crate::high_watermark::LogObserver;
use crate::manager::ReplicaManager;

/// Longest sleep of a copy before it rechecks the rate and its cancellation.
const MAX_SLEEP: Duration = Duration::from_millis(100);

/// A registered move. Call [`MoveTask::step`] until it has ended.
pub struct MoveTask {
    replicas: Arc<ReplicaManager>,
    job: Arc<Move>,
    source: Arc<LogLocation>,
    observer: Arc<LogObserver>,
    copy: Option<LogCopy>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveStep {
    Copied {
        bytes: u64,
    },
    /// A switch of directories would make a running backup repeat its snapshots.
    AwaitsBackup,
    /// The move is complete, was cancelled or has failed, as the log says.
    Ended,
}

impl MoveTask {
    pub(crate) fn new(replicas: Arc<ReplicaManager>, job: Arc<Move>) -> MoveTask {
        let source = job.partition.log().location();
        let observer = LogObserver::new(job.partition.progress().clone(), job.dir.clone(), false);
        MoveTask { replicas, job, source, observer, copy: None }
    }

    /// Runs all steps at the configured rate. It sleeps without the runtime, which may be shutting down.
    pub(crate) fn run(mut self) {
        loop {
            match self.step(millrace_log::MOVE_STEP_BYTES) {
                MoveStep::Copied { bytes } => self.throttle(bytes),
                MoveStep::AwaitsBackup => std::thread::sleep(MAX_SLEEP),
                MoveStep::Ended => return,
            }
        }
    }

    /// Copies about `max_bytes`, and switches directories once the copy has caught up. Blocks on disk.
    pub fn step(&mut self, max_bytes: usize) -> MoveStep {
        let job = self.job.clone();
        let topic = job.partition.topic();
        let partition = job.partition.index();
        let dir = job.dir.path().display();

        if job.cancelled.load(Ordering::Acquire) {
            tracing::info!(%topic, partition, %dir, "the move to another log directory was cancelled");
            return self.end();
        }

        match self.advance(max_bytes) {
            Ok(MoveStep::Ended) => tracing::info!(%topic, partition, %dir, "moved to another log directory"),
            Ok(step) => return step,
            // The log was replaced, or an earlier move has just completed. The next step begins a new copy.
            Err(StoreError::Closed) if !Arc::ptr_eq(&self.source, &job.partition.log().stable_location()) => {
                self.discard_copy();
                return MoveStep::Copied { bytes: 0 };
            }
            Err(StoreError::Closed) => {
                tracing::info!(%topic, partition, %dir, "the partition was closed while it was being moved");
            }
            Err(error) => {
                tracing::error!(%topic, partition, %dir, %error, "the move to another log directory failed");
                if matches!(error, StoreError::Corrupt { .. }) {
                    self.replicas.moves().record_failure(job.partition.key());
                }
            }
        }
        self.end()
    }

    fn advance(&mut self, max_bytes: usize) -> Result<MoveStep, StoreError> {
        let Move { partition, dir, .. } = &*self.job;
        let logs = self.replicas.logs();
        let Some(copy) = &mut self.copy else {
            self.source = partition.log().stable_location();
            self.observer = LogObserver::new(partition.progress().clone(), dir.clone(), false);
            self.copy = Some(logs.begin_copy(partition.key(), partition.log(), dir, self.observer.clone())?);
            return Ok(MoveStep::Copied { bytes: 0 });
        };

        let has_caught_up = copy.step_by(max_bytes)?;
        self.job.end.store(copy.end(), Ordering::Release);
        if !has_caught_up {
            return Ok(MoveStep::Copied { bytes: copy.take_copied() });
        }

        let Some(copy) = self.copy.take_if(|_| !self.replicas.are_commits_paused()) else {
            return Ok(MoveStep::AwaitsBackup);
        };
        copy.finish(logs, || partition.set_observer(self.observer.clone()))?;
        Ok(MoveStep::Ended)
    }

    fn discard_copy(&mut self) {
        if let Some(copy) = self.copy.take() {
            copy.abort(self.replicas.logs());
        }
    }

    fn end(&mut self) -> MoveStep {
        self.discard_copy();

        let key = self.job.partition.key();
        let mut running = self.replicas.moves().running.lock();
        if running.get(&key).is_some_and(|current| Arc::ptr_eq(current, &self.job)) {
            running.remove(&key);
        }
        MoveStep::Ended
    }

    /// Sleeps for as long as `bytes` take at this copy's share of the rate limit, which may change meanwhile.
    fn throttle(&self, bytes: u64) {
        let mut left = bytes as f64;
        while left > 0.0 && !self.job.cancelled.load(Ordering::Acquire) {
            let Some(rate) = self.replicas.replication().move_rate else { return };
            let copies = self.replicas.moves().running.lock().len().clamp(1, MAX_COPIES);
            let share = rate.max(1) as f64 / copies as f64;
            let part = left.min(share * MAX_SLEEP.as_secs_f64());
            std::thread::sleep(Duration::from_secs_f64(part / share));
            left -= part;
        }
    }
}
