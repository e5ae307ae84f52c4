//! The `rows` column family, where the store's users keep per-log state, as a [`Kv`].

use std::ops::Deref;
use std::sync::Arc;

use millrace_kv::{Kv, KvBatch, KvOp, StoreError};
use rocksdb::WriteBatch;

use crate::core::Core;
use crate::db::engine::ROWS;

/// `C` is a borrowed or an owned reference to the store.
pub(crate) struct Rows<C>(pub C);

impl<C: Deref<Target = Arc<Core>> + Send + Sync> Kv for Rows<C> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.engine()?.get(ROWS, key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        if from >= to {
            return Ok(());
        }
        self.0.engine()?.scan(ROWS, from, to, &mut |k, v| Ok(visit(k, v)))
    }

    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
        self.0.status.check()?;
        let engine = self.0.engine()?;
        if lacks_space(&self.0, &batch) {
            return Err(self.0.full(self.0.options.reserve_bytes));
        }

        let mut rows = WriteBatch::default();
        engine.add_ops(&mut rows, batch)?;
        let written = engine.write(rows, durable).map_err(unknown_outcome);
        if let Err(error @ StoreError::Poisoned { .. }) = &written {
            self.0.poison(error.clone());
        }
        written
    }
}

/// RocksDB recovers badly from a full disk, so it must never hit one. A log's rows can go whenever its batches can,
/// because a row that outlives them would pass for an empty log.
fn lacks_space(core: &Core, batch: &KvBatch) -> bool {
    let options = &core.options;
    if batch.ops.iter().any(|op| matches!(op, KvOp::Put(..))) {
        return core.free() < options.reserve_bytes / 2;
    }
    options.io.free_on_device(&core.path).is_ok_and(|free| free < options.deletion_bytes())
}

/// Callers take `Full` to mean that nothing was written. After ENOSPC in RocksDB, the next start may find the rows.
fn unknown_outcome(error: StoreError) -> StoreError {
    match error {
        StoreError::Full { path, .. } => {
            StoreError::Poisoned { path, what: "no space left to write the rows".to_owned() }
        }
        other => other,
    }
}

/// An owned reference to the store.
pub(crate) struct Shared(pub Arc<Core>);

impl Deref for Shared {
    type Target = Arc<Core>;
    fn deref(&self) -> &Arc<Core> {
        &self.0
    }
}
