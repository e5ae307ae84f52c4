//! Raises a store to format 3, and schedules the erasure of the dead bytes that earlier releases and formats left.

use millrace_kv::{StoreError, refused};

use crate::core::Core;
use crate::db::catalogue::Catalogue;
use crate::db::changes::Changes;
use crate::db::dead_bytes::Deadline;
use crate::disk::format;
use crate::options::DEFAULT_DELETE_DELAY;
use crate::rows::FileId;

/// Called at each open.
pub(crate) fn resume(core: &Core) {
    let mut catalogue = core.catalogue();
    if !core.has_places() {
        // An earlier release writes no erasure rows, so each of these is checked for dead extents.
        for file in files_with_dead_bytes(&catalogue) {
            catalogue.dead.add(file, Deadline::after(DEFAULT_DELETE_DELAY));
        }
    } else if catalogue.dead.journal.is_some() {
        // An upgrade leaves a pending erasure of the journal, and a crash may have interrupted it.
        trim_first_extents(core);
    }
}

fn files_with_dead_bytes(catalogue: &Catalogue) -> Vec<FileId> {
    catalogue.files().filter(|file| catalogue.size_of(*file).is_some_and(|size| size.dead() > 0)).collect()
}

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
        for file in files_with_dead_bytes(catalogue) {
            changes.erase(file, 0, None, DEFAULT_DELETE_DELAY);
        }
        changes.commit(&engine, catalogue, true)?;
    }
    core.format
        .raise(format::PLACES)
        .map_err(|error| refused(&core.path, format!("failed to write FORMAT: {error}")))?;

    trim_first_extents(core);
    Ok(())
}

/// Schedules the release of the batches below each log start offset, which an earlier format keeps in the first extent.
fn trim_first_extents(core: &Core) {
    for log in core.logs.read().values() {
        let state = &mut *log.state.lock();
        if state.trimmed_to > 0 && state.stored_end > state.trimmed_to {
            core.mark_dirty(log, &mut state.dirty);
        }
    }
    core.pool.schedule_reclaim();
}
