//! Stores a lower bound of the high watermark, below which a restarted follower refuses to truncate. The journal has it
//! with every write, and a periodic checkpoint covers the last advance before a directory becomes idle.

use std::sync::Arc;

use millrace_store::{KvBatch, StoreError};

use crate::dir::LogDir;
use crate::partition_log::PartitionLog;
use crate::rows;

impl PartitionLog {
    /// The stored high watermark, if there is one; may block on disk.
    pub fn checkpointed_high_watermark(&self) -> Result<Option<i64>, StoreError> {
        let location = self.location();
        let checkpoint = rows::get_high_watermark(&*location.dir.rows()?, location.plog.id())?;
        let journaled = Some(location.plog.high_watermark()).filter(|offset| *offset > 0);
        Ok(checkpoint.max(journaled))
    }

    /// Stores the high watermark with the directory's next journal group, once the cluster's feature level allows it.
    pub fn journal_high_watermark(&self, high_watermark: i64) {
        let location = self.location();
        if location.dir.journals_high_watermarks() {
            location.plog.raise_high_watermark(high_watermark);
        }
    }

    /// Adds a high watermark checkpoint to `out`, a write batch for `dir`. False if the log is in another directory.
    pub fn checkpoint_high_watermark(&self, dir: &Arc<LogDir>, out: &mut KvBatch, high_watermark: i64) -> bool {
        let location = self.location();
        let here = Arc::ptr_eq(&location.dir, dir);
        if here {
            rows::put_high_watermark(out, location.plog.id(), high_watermark);
        }
        here
    }
}
