//! Moves full journal segments into RocksDB.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_kv::{KvBatch, StoreError};

use crate::api::{Batch, RetentionClass};
use crate::core::Core;
use crate::data_file::writer::{self, Pacing, SstFile, remove_leftover};
use crate::db::catalogue::{Catalogue, Changes};
use crate::db::engine::Engine;
use crate::journal::pool::Next;
use crate::journal::segment::{Segment, Touched};
use crate::log_state::Log;
use crate::maintenance::{pending, reclaim};
use crate::options::{EXTENT_BATCHES, EXTENT_BYTES};
use crate::schema::{self, Checkpoint, ExtentRow, FileId, Head};
use crate::user_rows::Rows;

/// Pause between attempts while the disk is full.
const RETRY: Duration = Duration::from_millis(500);
/// While segments wait, dead data is copied together only after every so many.
const COPY_TURN: u32 = 4;

/// A segment takes at most so long on its way into RocksDB while the next one fills, and at most three quarters of the time
/// that it took to fill: what is written at once keeps the journal waiting.
const LONGEST: Duration = Duration::from_secs(2);

/// Niceness of the ingestion thread.
const NICE: i32 = 5;

/// What a segment holds of one log.
struct Part {
    log: Arc<Log>,
    last_no: Option<u64>,
    end: i64,
    class: RetentionClass,
    /// All of it, for [`crate::api::Derive`] …
    batches: Vec<Batch>,
    /// … of which these are reachable and go into RocksDB.
    live_from: usize,
    /// Whether all of it came as a copy, which nobody is about to read here.
    copied: bool,
}

impl Part {
    fn live(&self) -> &[Batch] {
        &self.batches[self.live_from..]
    }
}

/// The ingestion thread: moves segments into RocksDB, and gives space back in between.
pub(crate) fn run(core: &Arc<Core>) {
    // Linux applies this to the calling thread, so the committer does not wait for a core. A failure is harmless.
    let _ = rustix::process::setpriority_process(None, NICE);
    let known: Vec<FileId> = core.catalogue().files().collect();
    if let Err(error) = core.remains.find(known.into_iter()) {
        tracing::warn!(%error, path = %core.path.display(), "cannot look for removed data files");
    }
    let mut blocked = None;
    let mut turn: u32 = 0;
    let mut rest = Some(Duration::ZERO);
    loop {
        let next = match blocked.take() {
            Some(segment) => Next::Segment(segment),
            None => core.pool.next(rest),
        };
        let done = match next {
            Next::Stop => return,
            Next::Look => Ok(()),
            Next::Segment(segment) => match ingest(core, &segment) {
                Err(StoreError::Full { .. }) => {
                    blocked = Some(segment);
                    Ok(())
                }
                Err(error) => Err(error),
                Ok(()) => {
                    core.pool.ingested(segment.source);
                    Ok(())
                }
            },
        };
        core.pool.set_blocked(blocked.is_some());
        turn = turn.wrapping_add(1);
        // Segments that wait come first, unless it is for lack of space.
        let copying = core.pool.sealed() == 0 || turn.is_multiple_of(COPY_TURN);
        let copy_after = match core.status.is_full() || blocked.is_some() {
            true => Some(Duration::ZERO),
            false => copying.then_some(core.options.copy_after),
        };
        rest = match done.and_then(|()| tidy(core, copy_after)) {
            Ok(rest) => rest,
            // Closed, or failed elsewhere.
            Err(_) if core.status.check().is_err() => return,
            Err(error) => return core.poison(as_poison(core, error)),
        };
        if blocked.is_some() && core.pool.pause(rest.unwrap_or(RETRY)) {
            return;
        }
    }
}

/// Gives space back, and decides whether appends are taken. Returns after which time to come again by itself.
fn tidy(core: &Core, copy_after: Option<Duration>) -> Result<Option<Duration>, StoreError> {
    let more = match reclaim::step(core, copy_after) {
        Err(StoreError::Full { .. }) => None,
        more => more?,
    };
    let hurry = core.is_pressed().then(|| core.pool.hurry());
    let left = core.remains.give_back(&core.pool);
    drop(hurry);
    let full = core.room() < core.options.reserve_bytes / 16 || core.pool.is_blocked();
    if core.status.set_full(full) {
        let path = core.path.display();
        match full {
            true => tracing::error!(%path, free = core.free(), "disk full: appends are refused until there is space"),
            false => tracing::info!(%path, "there is space again: appends are taken"),
        }
    }
    let next = copy_after.is_none().then_some(Duration::ZERO);
    Ok([more, left, full.then_some(RETRY)].into_iter().flatten().min().or(next))
}

fn as_poison(core: &Core, error: StoreError) -> StoreError {
    match error {
        StoreError::Poisoned { .. } => error,
        StoreError::Full { .. } | StoreError::Corrupt { .. } | StoreError::Refused { .. } | StoreError::Closed => {
            StoreError::Poisoned { path: core.path.display().to_string(), what: format!("ingestion: {error}") }
        }
    }
}

/// Moves one segment into RocksDB; on an error it can be called again.
fn ingest(core: &Arc<Core>, segment: &Segment) -> Result<(), StoreError> {
    let started = Instant::now();
    let engine = core.engine()?;
    let mut parts = parts(core, segment);
    // It was taken when there was room for it. RocksDB's own rows and whoever else uses the disk may have taken a little of
    // that since.
    let bytes: u64 = parts.iter().flat_map(|part| part.live()).map(|batch| batch.bytes.len() as u64).sum();
    let needed = core.options.reserve_bytes / 4 * 3 + bytes;
    if core.free() < needed {
        return Err(core.full(needed));
    }
    let pacing = Pacing::over(&core.pool, (core.pool.fill() * 3 / 4).min(LONGEST), segment.position);
    // Before the catalogue is taken, as it takes its time.
    let mut files = Vec::new();
    for (class, of_class) in by_class(&parts) {
        files.push(file_name(core, segment.number, class));
        write_file(&engine, &files[files.len() - 1], pacing, (segment.number, &of_class))?;
    }
    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    // What was cut off meanwhile is in the files, and no row names it.
    parts.retain_mut(|part| part.look(core));
    let mut changes = Changes::default();
    let mut bytes = 0;
    for (class, of_class) in by_class(&parts) {
        bytes += take_in(core, &engine, catalogue, &mut changes, (segment.number, class, &of_class))?;
    }
    let mut rows = KvBatch::default();
    for part in &parts {
        if !part.batches.is_empty() {
            let batches: Vec<Bytes> = part.batches.iter().map(|b| b.bytes.clone()).collect();
            core.derive.derive(part.log.id, &batches, &Rows(core), &mut rows)?;
        }
        let head = part.head(core);
        changes.put(&engine, &Head::key(part.log.id), &head.encode())?;
    }
    engine.add_ops(&mut changes.batch, rows)?;
    changes.set_checkpoint(Checkpoint {
        next_group: segment.next_group,
        next_segment: segment.number + 1,
        incarnation: catalogue.checkpoint.incarnation,
    });
    changes.commit(&engine, catalogue, true)?;
    // Of those, too, that nothing is left of.
    files.iter().try_for_each(|path| remove_leftover(path))?;
    let mut freed = 0;
    for part in parts {
        part.finish(&mut freed);
    }
    core.pool.lower_ceiling(freed);
    core.stats.tail.fetch_sub(freed, Ordering::Relaxed);
    core.stats.ingest(bytes, started.elapsed());
    Ok(())
}

/// What the segment holds, by log, in key order; logs deleted meanwhile are left out.
fn parts(core: &Core, segment: &Segment) -> Vec<Part> {
    let part = |t: &Touched| Part {
        log: t.log.clone(),
        last_no: t.last_no,
        end: t.end,
        class: t.log.class(),
        batches: Vec::new(),
        live_from: 0,
        copied: false,
    };
    let mut parts: Vec<Part> = segment.touched.values().map(part).collect();
    parts.sort_unstable_by_key(|part| part.log.id);
    parts.retain_mut(|part| part.look(core));
    parts
}

/// The parts that have something for RocksDB.
fn by_class(parts: &[Part]) -> Vec<(RetentionClass, Vec<&Part>)> {
    let mut classes = Vec::new();
    for class in RetentionClass::ALL {
        let of_class: Vec<&Part> = parts.iter().filter(|p| p.class == class && !p.live().is_empty()).collect();
        if !of_class.is_empty() {
            classes.push((class, of_class));
        }
    }
    classes
}

impl Part {
    /// Finds the batches that are still there; false if the log is gone.
    fn look(&mut self, core: &Core) -> bool {
        let state = &*self.log.state.lock();
        let in_segment = state.tail.iter().take_while(|e| self.last_no.is_some_and(|last| e.no <= last));
        self.copied = in_segment.clone().all(|e| e.copied);
        self.batches = in_segment.map(|e| e.batch.clone()).collect();
        self.live_from = self.batches.partition_point(|b| b.last_offset < state.durable_start);
        // A crash may undo the cut, but bring back only what RocksDB has: the log must end there.
        self.end = core.cut_of(self.log.id).map_or(self.end, |cut| self.end.min(cut.end.max(cut.stored)));
        !state.durably_deleted
    }

    /// Bounds with this part ingested.
    fn head(&self, core: &Core) -> Head {
        let state = self.log.state.lock();
        let before = state.head(self.class, core.cut_of(self.log.id));
        Head {
            end: self.end,
            stored_end: self.stored_end(before.stored_end),
            stored_bytes: before.stored_bytes + self.bytes_from(state.log_start),
            ..before
        }
    }

    fn stored_end(&self, before: i64) -> i64 {
        self.batches.last().map_or(before, |b| b.last_offset + 1)
    }

    fn bytes_from(&self, offset: i64) -> u64 {
        self.live().iter().filter(|b| b.last_offset >= offset).map(|b| b.bytes.len() as u64).sum()
    }

    /// Takes the part out of the tail once its rows are durable. The log may have been truncated or its start raised
    /// since the part was taken: a truncation corrects the rows itself afterwards, as it waits for the catalogue.
    fn finish(self, freed: &mut u64) {
        let state = &mut *self.log.state.lock();
        if let Some(last_no) = self.last_no {
            let before = state.tail.len();
            state.pop_stored(last_no);
            let popped = before - state.tail.len();
            *freed += self.batches.iter().take(popped).map(|b| b.bytes.len() as u64).sum::<u64>();
        }
        state.stored_bytes += self.bytes_from(state.log_start);
        state.stored_end = self.stored_end(state.stored_end).min(state.end);
        state.head_end = self.end;
    }
}

fn file_name(core: &Core, segment: u64, class: RetentionClass) -> PathBuf {
    core.path.join("ingest").join(format!("{segment}-{}.sst", class as u8))
}

/// Writes one class of a segment into a file.
fn write_file(
    engine: &Engine,
    path: &Path,
    pacing: Pacing<'_>,
    (segment, parts): (u64, &[&Part]),
) -> Result<(), StoreError> {
    remove_leftover(path)?;
    let written = SstFile::with(engine, path, pacing, |file| {
        for part in parts {
            for batch in part.live() {
                file.put(&schema::data_key(segment, part.log.id, batch.last_offset), &batch.bytes, part.copied)?;
            }
        }
        Ok(())
    });
    if written.is_err() {
        remove_leftover(path)?;
    }
    written
}

/// Ingests the file of one class and adds the extent rows. Returns the bytes of the batches.
fn take_in(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    changes: &mut Changes,
    (segment, class, parts): (u64, RetentionClass, &[&Part]),
) -> Result<u64, StoreError> {
    let bucket = catalogue.active(engine, changes, class, core.options.bucket_bytes)?;
    let path = file_name(core, segment, class);
    if let Err(error) = writer::ingest(&core.remains, engine, (bucket, segment), &path) {
        remove_leftover(&path)?;
        return Err(error);
    }
    let mut contents = Vec::new();
    let mut bytes = 0;
    for part in parts {
        for run in runs(part.live()) {
            let batches = run.iter().map(Batch::meta).collect();
            let row = ExtentRow { bucket, file: segment, batches };
            let last = run[run.len() - 1].last_offset;
            changes.put(engine, &ExtentRow::key(part.log.id, last), &row.encode())?;
            contents.push((part.log.id, run[0].base_offset));
            bytes += row.bytes();
        }
    }
    changes.put(engine, &schema::contents_key(bucket, segment), &schema::encode_contents(&contents))?;
    changes.bucket(catalogue, bucket).add(segment, bytes);
    Ok(bytes)
}

/// Splits batches into runs of bounded size, none empty.
fn runs(batches: &[Batch]) -> impl Iterator<Item = &[Batch]> {
    let mut rest = batches;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = rest.iter().take(EXTENT_BATCHES).take_while(|b| {
            bytes += b.bytes.len() as u64;
            bytes <= EXTENT_BYTES
        });
        let n = fitting.count().max(1).min(rest.len());
        let (run, after) = rest.split_at(n);
        rest = after;
        (!run.is_empty()).then_some(run)
    })
}
