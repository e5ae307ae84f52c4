//! Lets a new replica of a compacted partition continue its copy from another leader, or after a restart.
//!
//! A log that ends below the expiry offset may have values whose tombstones are gone. But it has none if all its
//! records come from leaders that had cleaned up to that offset, which cannot advance before the replica is in the ISR.

use millrace_log::CopyOrigin;
use millrace_metadata::features::{MILLRACE_VERSION, ONE_HISTORY};
use millrace_store::StoreError;

use crate::partition::Partition;

/// Each truncation can reopen an earlier transaction. After this many, the copy starts again.
const TRUNCATIONS_MAX: usize = 16;

impl Partition {
    /// Prepares the log for the batches of a new leader. False if it must be copied again. Blocks on disk.
    pub(crate) fn prepare_to_follow(&self) -> Result<bool, StoreError> {
        let can_resume = self.can_resume_at(self.log_end_offset())?;
        let is_empty = self.local_start_offset() == self.log_end_offset();
        if can_resume && !is_empty {
            return Ok(true);
        }

        let image = self.shared().image();
        let logs = image.replica_logs(self.key());
        let Some(known) = image.partition_by_id(self.key()) else { return Ok(can_resume) };
        let node = self.shared().node_id;
        let is_eligible = known.isr.contains(&node) || known.elr.contains(&node);
        if is_eligible || !self.is_compacted() || image.level(MILLRACE_VERSION) < ONE_HISTORY {
            return Ok(can_resume);
        }

        let origin = CopyOrigin { expiry_offset: logs.expiry_offset, unclean_epoch: known.unclean_epoch() };
        let stored = self.log().copy_origin()?;
        let is_valid = can_resume || (stored == Some(origin) && self.truncate_open_txns(origin.expiry_offset)?);

        let is_leader_clean = logs.cleaner(known.leader).clean_end >= origin.expiry_offset;
        let next = (is_valid && is_leader_clean).then_some(origin);
        let is_updated = next == stored || self.log().set_copy_origin(next).is_ok();
        // On a full disk, an outdated row must not come to cover this leader's records.
        Ok(is_valid && (is_updated || stored.is_none()))
    }

    /// Ends the log between transactions: the new leader may have removed one of them with its marker.
    fn truncate_open_txns(&self, expiry_offset: i64) -> Result<bool, StoreError> {
        if self.log_end_offset() >= expiry_offset {
            return Ok(true);
        }

        let dir = self.log_dir();
        let _no_checkpoint = dir.checkpointing().lock();
        let lowest = self.log().removed_end()?.max(self.local_start_offset());
        for _ in 0..TRUNCATIONS_MAX {
            self.log().load()?;
            let Some(first) = self.log().first_open_txn() else { return Ok(true) };
            if first < lowest {
                break;
            }

            let truncated = self.log().truncate(first);
            self.after_truncation();
            if truncated.is_err() {
                break;
            }
        }
        Ok(false)
    }
}
