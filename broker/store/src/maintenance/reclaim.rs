//! Reclaims disk space: removes files without live batches, and merges the live batches of sparse files. Runs in small
//! steps between ingestions.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use millrace_kv::rocks::{read_failed, write_failed};
use millrace_kv::{StoreError, corrupt};

use crate::api::PlogId;
use crate::core::Core;
use crate::data_file::writer::{self, Pacing, SstFile, remove_leftover};
use crate::db::catalogue::{Catalogue, Changes};
use crate::db::engine::{Engine, scan_options};
use crate::db::index;
use crate::db::summary::SMALL_FILES;
use crate::maintenance::pending;
use crate::options::StoreOptions;
use crate::schema::{self, BucketId, BucketRow, ExtentRow, FileBytes, FileId, data_key};

/// Files may hold this many dead bytes per 100 live bytes.
const DEAD_PERCENT: u64 = 30;
/// Further dead bytes allowed, in journal segments, so that data which expires in write order is never merged.
const DEAD_SEGMENTS: u64 = 4;
/// A file with at least this many live bytes per thousand is not worth merging.
const DENSE_PER_MILLE: u64 = 900;
/// A merge takes its sources from this many buckets: those with the sparsest files.
const MERGE_BUCKETS: usize = 8;
/// A file is small below 1/n of a segment.
const SMALL_DIVISOR: u64 = 32;

/// The minimum time to merge one MiB, which leaves disk bandwidth to other work.
const MERGE_STEP: Duration = Duration::from_millis(25);
/// The same, when merging falls behind.
const FAST_MERGE_STEP: Duration = Duration::from_millis(5);
/// How long file removal continues while a thread is waiting for the space or for the ingester.
const REMOVE_TURN: Duration = Duration::from_millis(50);

/// Removes a dead file. If there is none, writes one merged file, provided a merge has been due for `merge_after`;
/// `None` disables merging. Returns when more work may be due.
pub(crate) fn step(core: &Core, merge_after: Option<Duration>) -> Result<Option<Duration>, StoreError> {
    core.status.check()?;
    let engine = core.engine()?;
    // Reclaiming needs space for a few rows. Merges need more, and check that themselves.
    let rows = core.options.reserve_bytes / 16;
    if core.free() < rows {
        return Err(core.full(rows));
    }

    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    if remove_dead(core, &engine, catalogue)? {
        return Ok(Some(Duration::ZERO));
    }

    // A merge may use half of the reserve, because it frees more than that right away.
    let spare = core.free().saturating_sub(core.options.reserve_bytes / 2);
    let Some(merge_after) = merge_after else {
        return Ok(None);
    };

    let Some(MergePlan { sources, step, urgent }) =
        plan_merge(catalogue, &core.options, core.refresh_available(), spare)
    else {
        catalogue.merge_due_since = None;
        return Ok(None);
    };

    let waited = catalogue.merge_due_since.get_or_insert_with(Instant::now).elapsed();
    if !urgent && waited < merge_after {
        return Ok(Some(merge_after - waited));
    }

    match merge(core, &engine, catalogue, &sources, step) {
        Ok(()) => {}
        Err(error @ StoreError::Corrupt { .. }) => {
            // Readers hit the same error. Retrying would block all other work.
            tracing::error!(%error, "failed to merge data files; their space is not reclaimed");
            catalogue.unreadable.extend(sources);
        }
        Err(error) => return Err(error),
    }

    Ok(Some(Duration::ZERO))
}

/// Removes one dead file, or several if a thread is waiting, and drops empty closed buckets. Returns whether there was
/// a dead file.
fn remove_dead(core: &Core, engine: &Engine, catalogue: &mut Catalogue) -> Result<bool, StoreError> {
    let bucket = catalogue.summaries.iter().find(|(_, summary)| summary.has_dead_file);
    let files = bucket.into_iter().flat_map(|(id, _)| catalogue.files_of(*id));
    let dead: Vec<FileId> = files.filter(|(_, size)| size.live == 0).map(|(file, _)| file).collect();
    let begun = Instant::now();

    for (id, file) in &dead {
        // The rows are deleted after the file, so that a crash in between leaves a file that is known to be dead.
        writer::remove(engine, (*id, *file))?;
        core.deleter.schedule((*id, *file));
        let mut changes = Changes::default();
        changes.delete(engine, &schema::contents_key(*id, *file))?;
        changes.bucket(catalogue, *id).files.remove(file);
        changes.commit(engine, catalogue, false)?;
        if !core.has_waiters() || begun.elapsed() > REMOVE_TURN {
            break;
        }
    }

    let empty = |(id, row): &(&BucketId, &BucketRow)| row.files.is_empty() && catalogue.is_closed(**id, row);
    let empty: Vec<BucketId> = catalogue.buckets.iter().filter(empty).map(|(id, _)| *id).collect();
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

/// The next merge.
struct MergePlan {
    /// All of one class.
    sources: Vec<FileId>,
    /// The minimum time per MiB.
    step: Duration,
    /// Disk space is short.
    urgent: bool,
}

fn plan_merge(catalogue: &Catalogue, options: &StoreOptions, available: u64, spare: u64) -> Option<MergePlan> {
    let usable = |file: &(FileId, FileBytes)| !catalogue.unreadable.contains(&file.0);
    let FileBytes { total, live } = catalogue.bytes();
    // The less space is available, the less may be dead.
    let allowed = (live * DEAD_PERCENT / 100 + DEAD_SEGMENTS * options.write_once_bytes).min(available);

    let mut candidates: Vec<(FileId, FileBytes)> = if total - live > allowed {
        let mut buckets: Vec<_> = catalogue.summaries.iter().map(|(id, summary)| (summary.sparsest, *id)).collect();
        buckets.retain(|(sparsest, _)| *sparsest < DENSE_PER_MILLE);
        buckets.sort_unstable();
        let is_sparse = |(_, size): &(FileId, FileBytes)| size.live_per_mille() < DENSE_PER_MILLE;
        let sparse = buckets.iter().map(|(_, id)| catalogue.files_of(*id).filter(is_sparse).filter(usable).collect());
        sparse.filter(|files: &Vec<_>| !files.is_empty()).take(MERGE_BUCKETS).flatten().collect()
    } else {
        let is_small = |bytes: u64| bytes < options.segment_bytes / SMALL_DIVISOR;
        let small = |id| catalogue.files_of(id).filter(|(_, size)| is_small(size.total)).filter(usable).collect();
        let buckets = catalogue.summaries.iter().filter(|(_, summary)| summary.small_bytes.is_some_and(is_small));
        buckets.map(|(id, _)| small(*id)).find(|files: &Vec<_>| files.len() >= SMALL_FILES).unwrap_or_default()
    };

    // The sparsest files free the most space per byte copied.
    candidates.sort_by_key(|(_, size)| size.live_per_mille());
    let class = candidates.first().map(|((id, _), _)| id.class);
    let mut bytes = 0;
    let mut fits = |size: &FileBytes| {
        let first = bytes == 0;
        bytes += size.live;
        first || bytes <= options.segment_bytes.min(spare)
    };
    let of_class = candidates.iter().filter(|((id, _), _)| Some(id.class) == class);
    let sources: Vec<FileId> = of_class.take_while(|(_, size)| fits(size)).map(|(file, _)| *file).collect();
    let step = if total - live > 2 * allowed { FAST_MERGE_STEP } else { MERGE_STEP };
    (!sources.is_empty()).then_some(MergePlan { sources, step, urgent: total - live > available })
}

/// Copies the live batches of `sources`, all of one class, into a new file. The caller holds the catalogue lock.
fn merge(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    sources: &[FileId],
    step: Duration,
) -> Result<(), StoreError> {
    let mut extents = Vec::new();
    for source in sources {
        live_extents(engine, *source, &mut extents)?;
    }
    extents.sort_unstable_by_key(|(log, last, _)| (*log, *last));

    let bytes: u64 = extents.iter().map(|(_, _, row)| row.bytes()).sum();
    let known: u64 = sources.iter().map(|(id, file)| catalogue.buckets[id].files[file].live).sum();
    if bytes != known {
        let what = format!("{} files hold {bytes} live bytes instead of {known}", sources.len());
        return Err(corrupt(engine.path(), what));
    }

    let _hold = core.pool.files.hold_space(bytes);
    let needed = core.options.reserve_bytes / 2 + bytes;
    if core.free() < needed {
        return Err(core.full(needed));
    }

    let mut changes = Changes::default();
    let Some((class, file)) = sources.first().map(|(id, _)| (id.class, catalogue.next_file())) else {
        return Ok(());
    };

    let bucket = catalogue.active(engine, &mut changes, class, core.options.bucket_bytes)?;
    let path = core.path.join("ingest").join(format!("{file:x}.sst"));
    let pacing = Pacing::per_mib(&core.pool, step);
    let copied = copy(engine, pacing, sources, &extents, file, &path)
        .and_then(|()| writer::ingest(&core.deleter, engine, (bucket, file), &path));
    remove_leftover(&path)?;
    copied?;

    let mut contents = Vec::with_capacity(extents.len());
    for (log, last, row) in extents {
        changes.bucket(catalogue, row.bucket).release(row.file, row.bytes());
        contents.extend(row.batches.first().map(|batch| (log, batch.base_offset)));
        changes.put(engine, &ExtentRow::key(log, last), &ExtentRow { bucket, file, ..row }.encode())?;
    }

    changes.put(engine, &schema::contents_key(bucket, file), &schema::encode_contents(&contents))?;
    changes.bucket(catalogue, bucket).add(file, bytes);
    changes.commit(engine, catalogue, true)?;
    core.stats.merge(bytes);
    Ok(())
}

/// Adds a file's live extents to `out`, as log, last offset and row.
fn live_extents(
    engine: &Engine,
    (bucket, file): FileId,
    out: &mut Vec<(PlogId, i64, ExtentRow)>,
) -> Result<(), StoreError> {
    let contents = engine.get_meta(&schema::contents_key(bucket, file))?.unwrap_or_default();
    for (log, base) in schema::decode_contents(&contents) {
        index::extents(engine, log, base, &mut |last, row| {
            let first = row.batches.first().map(|batch| batch.base_offset);
            if (row.bucket, row.file, first) == (bucket, file, Some(base)) {
                out.push((log, last, row));
            }
            Ok(false)
        })?;
    }
    Ok(())
}

/// Writes the batches of `extents`, which must be in key order, to a new file.
fn copy(
    engine: &Engine,
    pacing: Pacing<'_>,
    sources: &[FileId],
    extents: &[(PlogId, i64, ExtentRow)],
    number: u64,
    path: &Path,
) -> Result<(), StoreError> {
    remove_leftover(path)?;
    let mut readers = BTreeMap::new();
    for (bucket, file) in sources {
        let options = scan_options(data_key(*file, u64::MAX, i64::MAX));
        let family = engine.family(&bucket.name())?;
        readers.insert((*bucket, *file), engine.db.raw_iterator_cf_opt(&family, options));
    }

    let missing = |log| corrupt(engine.path(), format!("a batch of log {log} is missing"));
    SstFile::with(engine, path, pacing, |file| {
        for (log, _, row) in extents {
            let reader = readers.get_mut(&(row.bucket, row.file)).ok_or_else(|| missing(log))?;
            let first = row.batches.first().map_or(0, |batch| batch.last_offset);
            reader.seek(row.data_key(*log, first));
            for batch in &row.batches {
                match reader.item() {
                    Some((key, value)) if key == row.data_key(*log, batch.last_offset) => {
                        file.put(&data_key(number, *log, batch.last_offset), value, false)?;
                    }
                    _ => {
                        reader.status().map_err(|e| read_failed(engine.path(), &e))?;
                        return Err(missing(log));
                    }
                }
                reader.next();
            }
        }

        Ok(())
    })
}
