//! An upper bound of the timestamps that have left this disk, so that a lookup of a later time needs no bucket.
//!
//! The row names the local start offset that it describes, and is void for any other. It therefore needs no sync.

use std::ops::Range;

use millrace_store::{EXTENT_BATCHES, KvBatch, StoreError};

use crate::partition_log::PartitionLog;
use crate::rows;

impl PartitionLog {
    /// No uploaded record below `local_start` has a higher timestamp. May block on disk.
    pub fn max_evicted_timestamp(&self, local_start: i64) -> Result<i64, StoreError> {
        let Some(head) = self.remote_head().filter(|head| head.start < local_start) else { return Ok(-1) };
        let location = self.location();

        Ok(match rows::get_evicted_time(&*location.dir.rows()?, location.plog.id())? {
            Some([start, timestamp]) if start == local_start => timestamp.min(head.max_timestamp),
            _ => head.max_timestamp,
        })
    }

    /// Stores the bound for the local start offset `new_start`, before an eviction advances to it. Blocks on disk.
    pub fn store_evicted_timestamp(&self, new_start: i64) -> Result<(), StoreError> {
        let location = self.location();
        let start = self.log_start();
        let Some(head) = self.remote_head() else { return Ok(()) };

        // The bucket may still have records that the cleaner has removed here.
        let timestamp = if self.config().cleanup_policy.compact || self.removed_end()? > start {
            head.max_timestamp
        } else {
            self.max_evicted_timestamp(start)?.max(self.max_timestamp_in(start..new_start)?)
        };

        // A concurrent eviction hides batches from the scan.
        let is_unchanged = self.log_start() == start;
        if !is_unchanged || location.dir.store()?.is_full() {
            return Ok(());
        }

        let mut out = KvBatch::default();
        rows::set_evicted_time(&mut out, location.plog.id(), Some([new_start, timestamp]));
        rows::write_unless_full(&*location.dir.rows()?, out)
    }

    /// Of the batches that overlap `offsets`.
    fn max_timestamp_in(&self, mut offsets: Range<i64>) -> Result<i64, StoreError> {
        let mut timestamp = -1;
        while !offsets.is_empty() {
            let batches = self.index(offsets.start, EXTENT_BATCHES)?;
            let Some(last) = batches.last() else { break };
            offsets.start = last.last_offset + 1;

            let overlapping = batches.iter().take_while(|batch| batch.base_offset < offsets.end);
            timestamp = overlapping.map(|batch| batch.max_timestamp).fold(timestamp, i64::max);
        }
        Ok(timestamp)
    }
}
