//! The state of a compacted partition when an empty replica began to copy it.

use millrace_store::{KvBatch, StoreError};

use crate::partition_log::PartitionLog;
use crate::rows;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyOrigin {
    /// Every leader that has served the copy had cleaned up to this offset.
    pub expiry_offset: i64,
    /// The leader epoch of the last unclean election.
    pub unclean_epoch: i32,
}

impl PartitionLog {
    /// Blocks on disk.
    pub fn copy_origin(&self) -> Result<Option<CopyOrigin>, StoreError> {
        let location = self.location();
        let stored = rows::get_copy_origin(&*location.dir.rows()?, location.plog.id())?;
        Ok(stored.and_then(|[expiry_offset, epoch]| {
            Some(CopyOrigin { expiry_offset, unclean_epoch: epoch.try_into().ok()? })
        }))
    }

    /// Only a removal is synced: without the row, the copy merely starts again. Blocks on disk.
    pub fn set_copy_origin(&self, origin: Option<CopyOrigin>) -> Result<(), StoreError> {
        let location = self.location();
        let numbers = origin.map(|origin| [origin.expiry_offset, origin.unclean_epoch.into()]);

        let mut out = KvBatch::default();
        rows::set_copy_origin(&mut out, location.plog.id(), numbers);
        location.dir.rows()?.write(out, origin.is_none())
    }
}
