//! Finds the first record that a consumer has yet to receive, from which its lag is measured.

use millrace_records::BatchView;
use millrace_store::{BatchMeta, ReadSpec};

use crate::error::LogError;
use crate::partition_log::PartitionLog;

/// A larger batch is neither a transaction marker nor emptied by compaction.
const MAX_MARKER_BYTES: u32 = 128;
/// A lookup skips at most this many batches, and this many bytes. The next batch then counts as unread.
const MAX_SKIPPED_BATCHES: usize = 4_096;
const MAX_SKIPPED_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstUnread {
    pub offset: i64,
    /// The largest timestamp of its batch, in ms since 1970; -1 if there is none.
    pub timestamp: i64,
}

impl PartitionLog {
    /// The first offset in `[from, until)` that is not deleted, a transaction marker or aborted. May block on disk.
    pub fn first_unread(&self, from: i64, until: i64) -> Result<Option<FirstUnread>, LogError> {
        let mut offset = from.max(self.log_start());
        let mut skipped_batches = 0;
        let mut skipped_bytes = 0;

        while offset < until {
            let Some(meta) = self.index(offset, 1)?.pop().filter(|meta| meta.base_offset < until) else { break };
            let is_over_limit = skipped_batches >= MAX_SKIPPED_BATCHES || skipped_bytes >= MAX_SKIPPED_BYTES;
            if is_over_limit || self.is_delivered(meta, offset)? {
                return Ok(Some(FirstUnread { offset: offset.max(meta.base_offset), timestamp: meta.max_timestamp }));
            }

            offset = meta.last_offset + 1;
            skipped_batches += 1;
            skipped_bytes += meta.size as usize;
        }

        Ok(None)
    }

    /// Whether `read_committed` consumers get records from the batch. Reads it only if the index cannot tell.
    fn is_delivered(&self, meta: BatchMeta, from: i64) -> Result<bool, LogError> {
        let until = meta.last_offset + 1;
        let aborted: Vec<i64> = self.with_state(|state| {
            state.transactions.aborted(meta.base_offset, until).map(|txn| txn.producer_id).collect()
        })?;
        if meta.size > MAX_MARKER_BYTES && aborted.is_empty() {
            return Ok(true);
        }

        let chunk = self.read(ReadSpec { from, until, max_bytes: 1, at_least_one: true, copy: false })?;
        // The cleaner may have removed it since the index was read.
        let Some(batch) = chunk.batches.first().and_then(|bytes| BatchView::new(bytes)) else { return Ok(false) };
        let is_aborted = batch.is_transactional() && aborted.contains(&batch.producer_id());
        Ok(batch.count() > 0 && !batch.is_control() && !is_aborted)
    }
}
