//! Gives disk space back: removes files of which nothing can be reached any more, and copies together what is left of
//! others. Works in small steps, between ingestions.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use millrace_kv::rocks::{read_failed, write_failed};
use millrace_kv::{StoreError, corrupt};
use rocksdb::ReadOptions;

use crate::api::PlogId;
use crate::core::Core;
use crate::data_file::writer::{self, Pacing, SstFile, remove_leftover};
use crate::db::catalogue::{Catalogue, Changes};
use crate::db::engine::Engine;
use crate::db::index;
use crate::maintenance::pending;
use crate::options::StoreOptions;
use crate::schema::{self, BucketId, BucketRow, ExtentRow, FileId, Share, data_key};

/// For each 100 bytes that can be reached, files may hold this many that cannot …
const DEAD_PERCENT: u64 = 30;
/// … and as much as this many journal segments on top: what expires in the order in which it came is never copied.
const DEAD_SEGMENTS: u64 = 4;
/// A file of which at least this much can be reached (percent) is not worth a copy.
const DENSE_PERCENT: u64 = 90;
/// A bucket with this many small files gets them copied together …
const SMALL_FILES: usize = 128;
/// … which are those below this share (1/n) of a segment: a class that gets little has one for every segment.
const SMALL_SHARE: u64 = 32;

/// A MiB is copied in this time at least, so that the disk is there for others as well …
const COPY_STEP: Duration = Duration::from_millis(25);
/// … or in this one, when copying does not keep pace with what dies.
const PRESSED_STEP: Duration = Duration::from_millis(5);
/// Whoever needs the space, or this thread, waits for as many files as are removed in this time.
const REMOVE_TURN: Duration = Duration::from_millis(50);

/// Removes a dead file; if there is none, copies one file's worth together if that has been due for `copy_after`, if at all.
/// Returns after which time more may be due, if so.
pub(crate) fn step(core: &Core, copy_after: Option<Duration>) -> Result<Option<Duration>, StoreError> {
    core.status.check()?;
    let engine = core.engine()?;
    // To give space back takes some rows. Copies need more, and look for themselves.
    let rows = core.options.reserve_bytes / 16;
    if core.free() < rows {
        return Err(core.full(rows));
    }
    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    if remove_dead(core, &engine, catalogue)? {
        return Ok(Some(Duration::ZERO));
    }
    // A copy may use half of the reserve: more than that comes back at once.
    let spare = core.free().saturating_sub(core.options.reserve_bytes / 2);
    let Some(copy_after) = copy_after else {
        return Ok(None);
    };
    let Some(Due { sources, step, urgent }) = due(catalogue, &core.options, (core.room(), spare)) else {
        catalogue.copies_since = None;
        return Ok(None);
    };
    let waited = catalogue.copies_since.get_or_insert_with(Instant::now).elapsed();
    if !urgent && waited < copy_after {
        return Ok(Some(copy_after - waited));
    }
    match merge(core, &engine, catalogue, (&sources, step)) {
        Ok(()) => {}
        Err(error @ StoreError::Corrupt { .. }) => {
            // Readers meet it as well. Trying again would hold up everything else.
            tracing::error!(%error, "some data cannot be copied; its space is not given back");
            catalogue.spoiled.extend(sources);
        }
        Err(error) => return Err(error),
    }
    Ok(Some(Duration::ZERO))
}

/// Removes a file of which nothing can be reached, or several if somebody waits, and closed buckets that have none left.
/// Returns whether there was one.
fn remove_dead(core: &Core, engine: &Engine, catalogue: &mut Catalogue) -> Result<bool, StoreError> {
    let files =
        catalogue.buckets.iter().flat_map(|(id, row)| row.files.iter().map(|(file, share)| (*id, *file, share)));
    let dead: Vec<FileId> = files.filter(|(.., share)| share.live == 0).map(|(id, file, _)| (id, file)).collect();
    let begun = Instant::now();
    for (id, file) in &dead {
        // The rows go after the file, so that a crash in between leaves a file that is known to be dead.
        writer::remove(engine, (*id, *file))?;
        core.remains.add((*id, *file));
        let mut changes = Changes::default();
        changes.delete(engine, &schema::contents_key(*id, *file))?;
        changes.bucket(catalogue, *id).files.remove(file);
        changes.commit(engine, catalogue, false)?;
        if !core.is_pressed() || begun.elapsed() > REMOVE_TURN {
            break;
        }
    }
    let empty = |(id, row): &(&BucketId, &BucketRow)| row.files.is_empty() && catalogue.is_closed(**id, row);
    let empty: Vec<BucketId> = catalogue.buckets.iter().filter(empty).map(|(id, _)| *id).collect();
    for id in empty {
        let mut changes = Changes::default();
        changes.delete(engine, &id.key(b'B'))?;
        // Synced before the family goes: a row without its family would be taken for lost data.
        changes.commit(engine, catalogue, true)?;
        catalogue.buckets.remove(&id);
        engine.db.drop_cf(&id.name()).map_err(|e| write_failed(engine.path(), &e))?;
        core.stats.drop_bucket();
    }
    Ok(!dead.is_empty())
}

/// What is to be copied together next.
struct Due {
    /// All of one class.
    sources: Vec<FileId>,
    /// How long a MiB of them takes at least.
    step: Duration,
    /// Whether space is short.
    urgent: bool,
}

fn due(catalogue: &Catalogue, options: &StoreOptions, (room, spare): (u64, u64)) -> Option<Due> {
    let usable = |file: &(FileId, Share)| !catalogue.spoiled.contains(&file.0);
    let files =
        || catalogue.buckets.iter().flat_map(|(id, row)| row.files.iter().map(|(n, share)| ((*id, *n), *share)));
    let (total, live) = files().fold((0, 0), |sum, (_, share)| (sum.0 + share.total, sum.1 + share.live));
    // The less room is left, the less of it may be wasted.
    let allowed = (live * DEAD_PERCENT / 100 + DEAD_SEGMENTS * options.segment_bytes).min(room);
    let mut candidates: Vec<(FileId, Share)> = if total - live > allowed {
        files().filter(|(_, share)| share.live * 100 < share.total * DENSE_PERCENT).filter(usable).collect()
    } else {
        let small = |(id, row): (&BucketId, &BucketRow)| {
            let small = row.files.iter().filter(|(_, share)| share.total < options.segment_bytes / SMALL_SHARE);
            let small: Vec<_> = small.map(|(n, share)| ((*id, *n), *share)).filter(usable).collect();
            (small.len() >= SMALL_FILES).then_some(small)
        };
        catalogue.buckets.iter().find_map(small).unwrap_or_default()
    };
    // Those that free the most for what they cost come first.
    candidates.sort_by_key(|(_, share)| share.live * 1000 / share.total.max(1));
    let class = candidates.first().map(|((id, _), _)| id.class);
    let mut bytes = 0;
    let mut fits = |share: &Share| {
        let first = bytes == 0;
        bytes += share.live;
        first || bytes <= options.segment_bytes.min(spare)
    };
    let of_class = candidates.iter().filter(|((id, _), _)| Some(id.class) == class);
    let sources: Vec<FileId> = of_class.take_while(|(_, share)| fits(share)).map(|(file, _)| *file).collect();
    let step = if total - live > 2 * allowed { PRESSED_STEP } else { COPY_STEP };
    (!sources.is_empty()).then_some(Due { sources, step, urgent: total - live > room })
}

/// Copies what can be reached of the files, all of one class, into a new one. The caller holds the catalogue.
fn merge(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    (sources, step): (&[FileId], Duration),
) -> Result<(), StoreError> {
    let mut extents = Vec::new();
    for source in sources {
        reachable(engine, *source, &mut extents)?;
    }
    extents.sort_unstable_by_key(|(log, last, _)| (*log, *last));
    let bytes: u64 = extents.iter().map(|(_, _, row)| row.bytes()).sum();
    let known: u64 = sources.iter().map(|(id, file)| catalogue.buckets[id].files[file].live).sum();
    if bytes != known {
        let what = format!("{} files hold {bytes} bytes that can be reached instead of {known}", sources.len());
        return Err(corrupt(engine.path(), what));
    }
    let _promise = core.pool.promise(bytes);
    let needed = core.options.reserve_bytes / 2 + bytes;
    if core.free() < needed {
        return Err(core.full(needed));
    }
    let mut changes = Changes::default();
    let Some((class, file)) = sources.first().map(|(id, _)| (id.class, catalogue.next_merged)) else {
        return Ok(());
    };
    catalogue.next_merged += 1;
    let bucket = catalogue.active(engine, &mut changes, class, core.options.bucket_bytes)?;
    let path = core.path.join("ingest").join(format!("{file:x}.sst"));
    let pacing = Pacing::per_mib(&core.pool, step);
    let copied = copy(engine, pacing, sources, &extents, (file, &path))
        .and_then(|()| writer::ingest(&core.remains, engine, (bucket, file), &path));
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
    core.stats.evacuate(bytes);
    Ok(())
}

/// Adds the extents of a file that can still be reached: log, last offset, row.
fn reachable(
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

/// Writes the batches of the extents, which are in key order, into a new file under its number.
fn copy(
    engine: &Engine,
    pacing: Pacing<'_>,
    sources: &[FileId],
    extents: &[(PlogId, i64, ExtentRow)],
    (number, path): (u64, &Path),
) -> Result<(), StoreError> {
    remove_leftover(path)?;
    let mut readers = BTreeMap::new();
    for (bucket, file) in sources {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_upper_bound(data_key(*file, u64::MAX, i64::MAX));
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
