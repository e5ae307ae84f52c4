//! Passes over offsets that the source no longer has. It takes only appends, so followers need no special step.

use millrace_records::BatchHeader;
use millrace_records::batch::{NO_TIMESTAMP, set_offset_and_epoch};

use super::failure::{CopyError, CopyFailure};
use crate::partition::Partition;

/// The offsets from the log end offset up to `next`.
pub(super) struct Gap<'a> {
    pub partition: &'a Partition,
    pub leader_epoch: i32,
    /// The source has deleted the offsets of the gap that are below this, and compacted the others.
    pub source_start: i64,
    pub next: i64,
}

impl Gap<'_> {
    /// Appends what must precede a batch at `next`.
    pub fn begin(&self, now_ms: i64) -> Result<(), CopyError> {
        let end = self.partition.log_end_offset();
        if end == self.next {
            return Ok(());
        }

        let deleted_end = self.next.min(self.source_start);
        if end < deleted_end {
            self.abort_open_transactions(end, deleted_end, now_ms)?;
        }

        // Replicas learn from the batches where an epoch begins. A former leader may have records in the gap.
        if self.partition.log_end_offset() == self.partition.epoch_start() {
            self.append_empty_batch(end)?;
        }
        Ok(())
    }

    /// Moves the log end offset to `next`.
    pub fn skip(&self, now_ms: i64) -> Result<(), CopyError> {
        self.begin(now_ms)?;

        if self.partition.log_end_offset() < self.next {
            self.append_empty_batch(self.next - 1)?;
        }
        Ok(())
    }

    /// Their markers may be among the deleted offsets. Their records so far are about to be deleted here too.
    fn abort_open_transactions(&self, end: i64, deleted_end: i64, now_ms: i64) -> Result<(), CopyError> {
        let open = self.partition.log().open_txns().unwrap_or_default();
        if open.len() as i64 > deleted_end - end {
            return Err(CopyFailure::MissedMarkers { offset: end }.into());
        }

        for (offset, (_, marker)) in (end..).zip(open) {
            let mut batch = marker.encode(now_ms);
            set_offset_and_epoch(&mut batch, offset, self.leader_epoch);
            self.partition.append_copied(batch.freeze(), self.leader_epoch)?;
        }
        Ok(())
    }

    fn append_empty_batch(&self, base_offset: i64) -> Result<(), CopyError> {
        let leader_epoch = self.leader_epoch;
        let header = BatchHeader { base_offset, leader_epoch, count: 0, ..BatchHeader::new(1, NO_TIMESTAMP) };

        Ok(self.partition.append_copied(header.encode(&[]).freeze(), leader_epoch)?)
    }
}
