//! Raises a store to format 3, and schedules the erasure of the dead bytes that earlier formats left.

use millrace_kv::{StoreError, refused};

use crate::core::Core;
use crate::db::changes::Changes;
use crate::disk::format;
use crate::options::DEFAULT_DELETE_DELAY;

/// See [`crate::api::LogStore::allow_places`].
pub(crate) fn allow_places(core: &Core) -> Result<(), StoreError> {
    if core.has_places() {
        return Ok(());
    }
    let engine = core.engine()?;
    let catalogue = &mut *core.catalogue();

    // Committed first, so that a crash repeats it.
    if catalogue.checkpoint.next_group > 0 {
        let mut changes = Changes::default();
        changes.erase_journal(DEFAULT_DELETE_DELAY);
        for file in catalogue.files().filter(|file| catalogue.size_of(*file).is_some_and(|size| size.dead() > 0)) {
            changes.erase(file, 0, None, DEFAULT_DELETE_DELAY);
        }
        changes.commit(&engine, catalogue, true)?;
    }
    core.format
        .raise(format::PLACES)
        .map_err(|error| refused(&core.path, format!("failed to write FORMAT: {error}")))?;

    // Their first extent may still have batches below the log start offset.
    for log in core.logs.read().values() {
        let state = &mut *log.state.lock();
        if state.trimmed_to > 0 && state.stored_end > state.trimmed_to {
            core.mark_dirty(log, &mut state.dirty);
        }
    }
    core.pool.schedule_reclaim();
    Ok(())
}
