//! Decides whether a replica may join its log with the batches of another replica.
//!
//! Equal offsets and epochs prove equal records only without compaction. A cleaner removes a record because of a later
//! one, so the prefix of one log and the suffix of another can lack a key's value, or its tombstone.

use millrace_metadata::features::{MILLRACE_VERSION, PROVISIONAL_ELECTIONS};
use millrace_metadata::replica_logs::{LogPosition, LogSummary, SUMMARY_EPOCHS_MAX};
use millrace_metadata::{DirId, Image, NO_NODE, PartitionImage};
use millrace_records::BatchView;
use millrace_store::{BatchMeta, StoreError};

use crate::partition::Partition;
use crate::state::{PartitionState, Writer};

impl Partition {
    /// Whether the local records below `offset` may be followed by the leader's from there on. Blocks on disk.
    pub(crate) fn can_resume_at(&self, offset: i64) -> Result<bool, StoreError> {
        let bounds = self.log().bounds();
        let removed_end = self.log().removed_end()?;
        // The removed suffix may have the only value of a key, and the cleaner would skip what replaces it.
        if offset < removed_end {
            return Ok(false);
        }
        if bounds.log_start == bounds.end || !(removed_end > bounds.log_start || self.is_compacted()) {
            return Ok(true);
        }

        let image = self.shared().image();
        let Some(known) = image.partition_by_id(self.key()) else { return Ok(true) };

        // The leader may have removed the tombstones and markers that the prefix needs.
        let misses_tombstones = offset < image.replica_logs(self.key()).expiry_offset;
        // Records that an unclean election discarded may have made this cleaner, or a leader's, remove earlier values.
        let predates_unclean_election =
            !known.isr.contains(&self.shared().node_id) && self.log().epoch_of(bounds.end - 1)? < known.unclean_epoch();

        Ok(!(misses_tombstones || predates_unclean_election))
    }

    /// Whether an unclean leader has lost the marker of a transaction whose records this log has already deleted. A
    /// truncation cannot reopen that transaction here. Blocks on disk.
    pub(crate) fn misses_open_transaction(&self, leader_stable_offset: i64) -> Result<bool, StoreError> {
        if !(0..self.local_start_offset()).contains(&leader_stable_offset) {
            return Ok(false);
        }

        let (_, last_epoch) = self.log().end_and_last_epoch()?;
        Ok(last_epoch < self.locked_state().unclean_epoch)
    }

    /// Also true if some replica has cleaned its log before `cleanup.policy` changed.
    pub(crate) fn is_compacted(&self) -> bool {
        let image = self.shared().image();
        let logs = image.replica_logs(self.key());
        self.log().config().cleanup_policy.compact || !logs.cleaners.is_empty() || logs.expiry_offset > 0
    }

    /// Whether this follower missed the election after the ISR was empty, and has a more complete log than the winner.
    /// Blocks on disk.
    pub(crate) fn supersedes_leader(&self, image: &Image) -> Result<bool, StoreError> {
        let Some(comparison) = &image.replica_logs(self.key()).comparison else { return Ok(false) };
        let Some(elected) = &comparison.elected else { return Ok(false) };
        let Some(known) = image.partition_by_id(self.key()) else { return Ok(false) };

        let node = self.shared().node_id;
        if known.isr.contains(&node) || known.dir_of(node) == Some(DirId::LOST) {
            return Ok(false);
        }
        let order = image.replica_logs(self.key()).order(image.level(MILLRACE_VERSION));
        Ok(order.supersedes(&self.log_summary(comparison.since_epoch)?, elected, node, known))
    }

    /// False if this replica must be rebuilt from the bucket before it leads. It is then idle. Blocks on disk.
    pub(crate) fn prepare_leadership(&self, known: &PartitionImage, writer: Writer) -> bool {
        let mut prepared = Ok(true);
        if let Some(head) = self.log().remote_head().filter(|_| !self.keeps_leading(known.leader_epoch)) {
            // This waits for a running truncation.
            self.apply(PartitionState { leader: NO_NODE, ..PartitionState::of(known, writer) });
            prepared = self.align_with(&head);
        }

        let adopted = prepared.and_then(|is_aligned| self.repeat_deletions().map(|()| is_aligned));
        adopted.unwrap_or_else(|error| {
            tracing::error!(topic = %self.topic(), partition = self.index(), %error, "failed to advance the log start offset");
            true
        })
    }

    /// Blocks on disk unless the log is empty.
    pub(crate) fn log_summary(&self, since_epoch: i32) -> Result<LogSummary, StoreError> {
        let (end, epoch) = self.log().end_and_last_epoch()?;
        let ends = if end == 0 { Vec::new() } else { self.log().epoch_ends(since_epoch, SUMMARY_EPOCHS_MAX)? };

        let epochs = ends.iter().map(|found| LogPosition { epoch: found.epoch, end: found.end }).collect();

        let high_watermark = self.high_watermark();
        let mut committed = None;
        if high_watermark > self.log_start_offset() {
            committed = Some(LogPosition { epoch: self.log().epoch_of(high_watermark - 1)?, end: high_watermark });
        }

        let has_start = self.shared().image().level(MILLRACE_VERSION) >= PROVISIONAL_ELECTIONS;
        let start = if has_start { self.log_start_offset() } else { 0 };
        Ok(LogSummary { start, epochs, last: LogPosition { epoch, end }, committed })
    }
}

/// Whether another replica's batch `copy` has the same records as the local batch `damaged`.
pub(crate) fn can_repair_with(damaged: &BatchMeta, copy: &[u8]) -> bool {
    let Some(batch) = BatchView::new(copy) else { return false };
    let is_same_batch = batch.base_offset() == damaged.base_offset
        && batch.last_offset() == damaged.last_offset
        && batch.leader_epoch() == damaged.leader_epoch;

    // Cleaners remove superseded records in the same order, so the size shows whether they removed the same ones.
    // That no longer holds once a tombstone may have expired.
    let has_all_records = i64::from(batch.count()) == batch.last_offset() - batch.base_offset() + 1;
    is_same_batch && copy.len() == damaged.size as usize && (has_all_records || !batch.has_delete_horizon())
}
