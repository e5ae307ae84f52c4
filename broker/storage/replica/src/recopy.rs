//! Copies a partition again from its leader. The old log stays current until the copy has every committed record, so a
//! restart or a leader change in between loses nothing.

use std::sync::Arc;

use millrace_log::Replacement;

use crate::follower::{FollowError, FollowerEnd, LeaderData};
use crate::high_watermark::LogObserver;
use crate::partition::Partition;

/// A copy from one leader in one leader epoch. Dropping an unfinished one deletes it.
pub(crate) struct Recopy {
    partition: Arc<Partition>,
    replacement: Replacement,
    observer: Arc<LogObserver>,
    /// The leader's log start offset at the beginning.
    start: i64,
    /// The old log may have acknowledged the leader's records below this offset. The high watermark of a new leader
    /// can be lower.
    common_end: i64,
}

impl Recopy {
    /// Blocks on disk.
    pub fn begin(partition: &Arc<Partition>, start: i64, common_end: i64) -> Result<Recopy, FollowError> {
        let observer = LogObserver::new(partition.progress().clone(), partition.log_dir(), false);
        let replacement =
            partition.shared().logs.begin_replacement(partition.key(), partition.log(), observer.clone())?;

        tracing::warn!(
            topic = %partition.topic(),
            partition = partition.index(),
            end = partition.log_end_offset(),
            "the local log is damaged, outdated or incomplete; copying the partition again from the leader"
        );
        let copy = Recopy { partition: partition.clone(), replacement, observer, start, common_end };

        let seed = partition.shared().pending.seeds.lock().remove(&partition.key());
        let seed = seed.filter(|seed| seed.leader_epoch == partition.leader_epoch());
        let head = partition.log().remote_head();
        if let Some(seed) = seed.filter(|seed| seed.offset > start && head.is_some_and(|head| seed.offset <= head.end))
        {
            copy.replacement.start_at(seed.offset, seed.state)?;
        }
        Ok(copy)
    }

    pub fn log_start(&self) -> i64 {
        self.replacement.log().log_start().max(self.start)
    }

    /// The position of the next fetch.
    pub fn end(&self) -> FollowerEnd {
        // The state of a new log is always loaded, so this cannot fail.
        let (end, epoch) = self.replacement.log().end_and_last_epoch().unwrap_or((0, -1));
        FollowerEnd { offset: end.max(self.start), epoch, bytes: 0 }
    }

    /// Appends a response, and returns whether the copy has replaced the old log. That happens before the fetch that
    /// lets the replica join the ISR. Blocks on disk.
    pub fn append(&self, data: LeaderData, leader_epoch: i32) -> Result<bool, FollowError> {
        let log = self.replacement.log();
        let appended = log.replicate(data.records, leader_epoch, self.partition.origin())?;
        if let Some(error) = appended.stopped {
            return Err(FollowError::Append(error));
        }

        let end = self.end().offset;
        let is_complete = end >= data.high_watermark.max(self.common_end);
        // Not earlier, because the first batch may begin before the log start offset.
        if is_complete || appended.bytes > 0 {
            log.set_log_start(data.log_start.min(end))?;
            self.replacement.sync()?;
        }

        if is_complete {
            self.install(data.high_watermark, leader_epoch)?;
            self.partition.log().follow_log_start(data.log_start)?;
        }
        Ok(is_complete)
    }

    fn install(&self, high_watermark: i64, leader_epoch: i32) -> Result<(), FollowError> {
        let partition = &self.partition;
        let state = partition.locked_state();
        partition.check_following(&state, leader_epoch)?;

        self.replacement.install(&partition.shared().logs, partition.log())?;
        partition.after_replacement(self.observer.clone(), self.common_end.min(high_watermark))?;
        partition.progress().follow_high_watermark(high_watermark, partition.log_end_offset());

        tracing::info!(topic = %partition.topic(), partition = partition.index(), "replaced the log with the leader's copy");
        Ok(())
    }
}

impl Drop for Recopy {
    fn drop(&mut self) {
        self.replacement.release(&self.partition.shared().logs);
    }
}
