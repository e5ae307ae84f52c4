//! Replaces a damaged extent with a new file, without truncating the log.

use bytes::Bytes;
use millrace_kv::StoreError;

use crate::api::{Batch, BatchMeta, Damage};
use crate::core::Core;
use crate::db::index::extent_at;
use crate::db::read::read_batch;
use crate::journal::frame::batch_meta;
use crate::maintenance::{pending, replace};

/// See [`crate::api::StoreFiles::repair`].
pub(crate) fn repair(core: &Core, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError> {
    let engine = core.engine()?;
    // Repeats only if the log changes meanwhile.
    loop {
        core.status.check()?;
        let mut catalogue = core.catalogue();
        pending::apply_pending(core, &engine, &mut catalogue)?;

        let Some(log) = core.logs.read().get(&damage.log).cloned() else { return Ok(()) };
        let Some((_, stored)) = extent_at(&engine, log.id, *damage.offsets().start())? else { return Ok(()) };
        let old = stored.starting_at(log.state.lock().durable_start);

        let mut new = Vec::new();
        let mut replaced = false;
        for (index, meta) in old.batches.iter().enumerate() {
            let (meta, bytes) = match read_batch(&engine, log.id, &old, index) {
                Ok(bytes) => (*meta, bytes),
                Err(error) => {
                    replaced = true;
                    find_copy(copies, *meta).ok_or(error)?
                }
            };
            let BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp, .. } = meta;
            new.push(Batch { base_offset, last_offset, leader_epoch, max_timestamp, bytes });
        }

        drop(catalogue);
        if !replaced || replace::replace(core, &log, &old.batches, &new)? {
            return Ok(());
        }
    }
}

/// Offsets and leader epoch identify a batch on every replica. Its size may differ, because each compacts on its own.
fn find_copy(copies: &[Bytes], damaged: BatchMeta) -> Option<(BatchMeta, Bytes)> {
    copies.iter().find_map(|copy| Some((batch_meta(copy).filter(|m| identity(m) == identity(&damaged))?, copy.clone())))
}

fn identity(meta: &BatchMeta) -> (i64, i64, i32) {
    (meta.base_offset, meta.last_offset, meta.leader_epoch)
}
