//! Replaces whole extents of one log with a new file, for compaction and repair.

use std::path::Path;
use std::time::Duration;

use millrace_kv::StoreError;

use crate::api::{Batch, BatchMeta};
use crate::batch_rules::runs;
use crate::core::Core;
use crate::data_file::pacing::Pacing;
use crate::data_file::writer::{SstFile, remove_leftover};
use crate::db::changes::Changes;
use crate::db::engine::Engine;
use crate::db::index;
use crate::log_state::Log;
use crate::maintenance::pending;
use crate::rows::{ExtentRow, Head, Place, data_key};

/// See [`crate::api::Plog::replace`].
pub(crate) fn replace(core: &Core, log: &Log, old: &[BatchMeta], new: &[Batch]) -> Result<bool, StoreError> {
    core.status.check()?;
    let engine = core.engine()?;
    let bytes: u64 = new.iter().map(|batch| batch.bytes.len() as u64).sum();
    let _hold = core.pool.files.hold_space(bytes);
    let needed = core.options.reserve_bytes / 2 + bytes;
    if core.free() < needed {
        return Err(core.full(needed));
    }

    let file = core.catalogue().next_file();
    let path = core.path.join("ingest").join(format!("{file:x}.sst"));

    // Writing is slow, so it happens before taking the catalogue lock.
    let written = write_file(core, log, new, file, &path);
    let replaced = written.and_then(|written| commit(core, &engine, log, old, new, written));
    remove_leftover(&path)?;
    if let Err(error @ StoreError::Poisoned { .. }) = &replaced {
        core.poison(error.clone());
    }
    core.pool.schedule_reclaim();
    replaced
}

/// The data file that holds the new batches.
struct NewFile<'a> {
    file: u64,
    path: &'a Path,
    places: Vec<Place>,
}

fn write_file<'a>(core: &Core, log: &Log, new: &[Batch], file: u64, path: &'a Path) -> Result<NewFile<'a>, StoreError> {
    let mut places = Vec::with_capacity(new.len());
    if !new.is_empty() {
        SstFile::with(path, Pacing::per_mib(&core.pool, Duration::ZERO), |sst| {
            for batch in new {
                places.push(sst.put(data_key(file, log.id, batch.last_offset), &batch.bytes, false)?);
            }
            Ok::<_, StoreError>(())
        })?;
    }
    Ok(NewFile { file, path, places })
}

fn commit(
    core: &Core,
    engine: &Engine,
    log: &Log,
    old: &[BatchMeta],
    new: &[Batch],
    written: NewFile<'_>,
) -> Result<bool, StoreError> {
    let NewFile { file, path, places } = written;
    let catalogue = &mut *core.catalogue();
    core.status.check()?;
    pending::apply_pending(core, engine, catalogue)?;

    let _not_counting = core.counting.write();
    let Some(sources) = source_extents(core, engine, log, old)? else { return Ok(false) };
    debug_assert_eq!(
        sources.last().map(|(last, _)| *last),
        old.last().map(|batch| batch.last_offset),
        "only whole extents are replaced"
    );

    let mut changes = Changes::default();
    changes.erase_journal(log.delete_delay());
    for (last, row) in &sources {
        changes.release(catalogue, row, log.delete_delay());
        changes.delete(engine, &ExtentRow::key(log.id, *last))?;
    }

    if !new.is_empty() {
        let bucket = changes.active_bucket(engine, catalogue, log.class(), core.options.bucket_bytes)?;
        engine.files.ingest(&engine.db, (bucket, file), path)?;

        let all = ExtentRow {
            bucket,
            file,
            batches: new.iter().map(Batch::meta).collect(),
            places: core.places(places, None),
        };
        let extents: Vec<_> = runs(&all.batches).map(|run| (log.id, all.slice(run))).collect();
        changes.put_contents(engine, (bucket, file), &extents)?;
        changes.bucket(catalogue, bucket).add(file, all.bytes());
    }

    let mut head = log.state.lock().head(log.class(), core.truncation_of(log.id));
    let removed = counted_bytes(old.iter().copied(), head.counted_from);
    let added = counted_bytes(new.iter().map(Batch::meta), head.counted_from);
    head.stored_bytes = (head.stored_bytes + added).saturating_sub(removed);
    changes.put(engine, &Head::key(log.id), &head.encode())?;
    changes.commit(engine, catalogue, true)?;
    log.state.lock().stored_bytes = head.stored_bytes;
    Ok(true)
}

fn counted_bytes(batches: impl Iterator<Item = BatchMeta>, counted_from: i64) -> u64 {
    batches.filter(|batch| batch.last_offset >= counted_from).map(|batch| u64::from(batch.size)).sum()
}

/// The extent rows that hold exactly `old`, with their last offsets.
fn source_extents(
    core: &Core,
    engine: &Engine,
    log: &Log,
    old: &[BatchMeta],
) -> Result<Option<Vec<(i64, ExtentRow)>>, StoreError> {
    let (Some(first), Some(last)) = (old.first(), old.last()) else { return Ok(None) };
    let start = {
        let state = log.state.lock();
        let is_truncating = core.truncation_of(log.id).is_some() || state.pending_truncation.is_some();
        if state.deleted || is_truncating || state.counted_from != state.log_start {
            return Ok(None);
        }
        // A crash can restore the log start offset to this one, so only batches below it may be omitted.
        state.durable_start
    };

    let mut rows = Vec::new();
    index::extents(engine, log.id, first.last_offset, &mut |key, row| {
        rows.push((key, row));
        Ok(key < last.last_offset)
    })?;

    let stored = rows.iter().flat_map(|(_, row)| &row.batches).filter(|batch| batch.last_offset >= start);
    if first.last_offset >= start && stored.eq(old) { Ok(Some(rows)) } else { Ok(None) }
}
