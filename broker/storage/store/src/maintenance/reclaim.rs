//! Erases dead bytes and frees their space, by the cheapest means first: removing a file, punching holes in it, or merging
//! it. Runs in small steps between ingestions.

use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use millrace_kv::rocks::write_failed;

use super::merge::{self, MergeError};
use super::merge_plan::{self, NextMerge};
use super::urgency::Urgency;
use super::{pending, punch};
use crate::core::Core;
use crate::data_file::pacing::Pacing;
use crate::db::catalogue::Catalogue;
use crate::db::changes::Changes;
use crate::db::dead_bytes::Task;
use crate::db::engine::Engine;
use crate::disk::directory::SNAPSHOT_DIR;
use crate::rows::{self, BucketId, FileId};

/// How long file removal continues while a thread is waiting for the space or for the ingester.
const REMOVE_TURN: Duration = Duration::from_millis(50);
/// How often to check whether a backup has ended.
const BACKUP_POLL: Duration = Duration::from_secs(1);
/// The pause of a merge that has found no free descriptor.
const OPEN_RETRY: Duration = Duration::from_secs(1);

/// Does one piece of work. Returns when more may be due.
pub(crate) fn step(core: &Core, urgency: Urgency) -> Result<Option<Duration>, StoreError> {
    core.status.check()?;
    let engine = core.engine()?;
    // Reclaiming needs space for a few rows, which may exceed `log.dir.max.bytes`. Merges check their own needs.
    let rows = core.options.deletion_bytes();
    if core.options.io.free_on_device(&core.path).is_ok_and(|free| free < rows) {
        return Err(core.full(rows));
    }

    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    if remove_dead(core, &engine, catalogue)? || urgency == Urgency::Busy {
        return Ok(Some(Duration::ZERO));
    }

    // A backup's links keep the files as they are, so no work would free or erase anything.
    if core.path.join(SNAPSHOT_DIR).exists() {
        return Ok(Some(BACKUP_POLL));
    }

    let next_punch = catalogue.dead.waiting_for(Task::Punch).next().map(|(at, _)| urgency.wait_for(at));
    if next_punch == Some(Duration::ZERO) {
        return punch::step(core, &engine, catalogue, urgency).map(|()| next_punch);
    }

    let plan = match merge_plan::next(core, catalogue, urgency) {
        NextMerge::Due(plan) => plan,
        NextMerge::After(wait) => return Ok(wait.into_iter().chain(next_punch).min()),
    };
    match merge::merge(core, &engine, catalogue, &plan.sources, plan.step) {
        Ok(()) => {}
        Err(MergeError::Store(error)) => return Err(error),
        Err(MergeError::Unreadable(_, StoreError::Refused { .. })) => return Ok(Some(OPEN_RETRY)),
        Err(MergeError::Unreadable(file, error)) => {
            // Readers hit the same error. Retrying would block all other work.
            tracing::error!(%error, "failed to merge a damaged data file; it keeps some of its dead bytes until it is repaired");
            catalogue.unreadable.insert(file);
            catalogue.dead.schedule(file, Some(Task::Punch));
        }
    }
    Ok(Some(Duration::ZERO))
}

/// Frees the blocks of removed files. Returns whether any may remain.
pub(crate) fn delete_removed(core: &Core) -> bool {
    let dead_bytes = core.catalogue().bytes().dead();
    core.deleter.delete_scheduled(Pacing::freeing(&core.pool, dead_bytes))
}

/// Removes one dead file, or several if a thread is waiting, and drops empty closed buckets. Returns whether there was
/// a dead file.
fn remove_dead(core: &Core, engine: &Engine, catalogue: &mut Catalogue) -> Result<bool, StoreError> {
    let bucket = catalogue.summaries.iter().find(|(_, summary)| summary.has_dead_file);
    let files = bucket.into_iter().flat_map(|(id, _)| catalogue.files_of(*id));
    let dead: Vec<FileId> = files.filter(|(_, size)| size.live == 0).map(|(file, _)| file).collect();
    let begun = Instant::now();

    for &(id, file) in &dead {
        // The rows are deleted after the file, so that a crash in between leaves a file that is known to be dead.
        if let Some(removed) = engine.files.remove(&engine.db, (id, file))? {
            core.deleter.schedule(removed);
        }

        let mut changes = Changes::default();
        changes.delete(engine, &rows::contents_key(id, file))?;
        changes.set_erased(engine, catalogue, (id, file), None)?;
        changes.bucket(catalogue, id).files.remove(&file);
        changes.commit(engine, catalogue, false)?;
        if !core.has_waiters() || begun.elapsed() > REMOVE_TURN {
            break;
        }
    }

    let empty = catalogue.buckets.iter().filter(|(id, row)| row.files.is_empty() && catalogue.is_closed(**id, row));
    let empty: Vec<BucketId> = empty.map(|(id, _)| *id).collect();
    for id in empty {
        let mut changes = Changes::default();
        changes.delete(engine, &id.key(b'B'))?;
        // Synced before the column family is dropped: recovery treats a row without its family as lost data.
        changes.commit(engine, catalogue, true)?;
        catalogue.buckets.remove(&id);
        catalogue.summaries.remove(&id);
        engine.db.drop_cf(&id.name()).map_err(|e| write_failed(engine.path(), &e))?;
        core.stats.drop_bucket();
    }

    Ok(!dead.is_empty())
}
