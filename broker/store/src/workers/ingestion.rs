//! Moves one sealed journal segment into RocksDB.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_kv::{KvBatch, StoreError};

use crate::api::{Batch, RetentionClass};
use crate::batch_rules::runs;
use crate::core::Core;
use crate::data_file::in_place::{self, Row};
use crate::data_file::writer::{self, Pacing, SstFile, remove_leftover};
use crate::db::catalogue::{Catalogue, Changes};
use crate::db::engine::Engine;
use crate::journal::segment::{FileUsage, Segment, SegmentLog};
use crate::log_state::Log;
use crate::maintenance::pending;
use crate::schema::{self, BucketId, Checkpoint, ExtentRow, FileBytes, Head};
use crate::user_rows::Rows;

/// Writing a segment's files is spread over three quarters of the time it took to fill, but at most this long. A burst
/// would delay journal syncs.
const MAX_WRITE_TIME: Duration = Duration::from_secs(2);

/// One log's batches in a segment.
struct Part {
    log: Arc<Log>,
    last_seq: Option<u64>,
    end: i64,
    class: RetentionClass,
    /// All of them, for [`crate::api::Derive`].
    batches: Vec<Batch>,
    /// For each batch, the position of its SST block in the segment.
    blocks: Vec<Option<u64>>,
    /// The index of the first live batch. Only live batches go into RocksDB.
    live_from: usize,
    /// All batches are copies, which no consumer is about to read from this broker.
    copied: bool,
}

impl Part {
    fn live(&self) -> &[Batch] {
        &self.batches[self.live_from..]
    }

    /// The live batches, for a file that is finished in place.
    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        let live = self.live().iter().zip(&self.blocks[self.live_from..]);
        live.map(|(batch, block)| Row { log: self.log.id, batch, block: *block, evict: self.copied })
    }
}

/// After an error it can be retried, once a write-once segment is marked [`FileUsage::ReadOnly`].
pub(super) fn ingest(core: &Arc<Core>, segment: &Segment) -> Result<(), StoreError> {
    let started = Instant::now();
    let engine = core.engine()?;
    let mut parts = parts(core, segment);
    // The batches fitted when they were accepted, but RocksDB's own rows or another process may have used some of that
    // space since.
    let bytes: u64 = parts.iter().flat_map(|part| part.live()).map(|batch| batch.bytes.len() as u64).sum();
    let needed = core.options.reserve_bytes / 4 * 3 + bytes;
    if core.free() < needed {
        return Err(core.full(needed));
    }

    let pacing = Pacing::over(&core.pool, (core.pool.fill_time() * 3 / 4).min(MAX_WRITE_TIME), segment.position);
    // Writing is slow, so it happens before taking the catalogue lock.
    let mut files = Vec::new();
    let mut kept = None;

    for (class, of_class) in by_class(&parts) {
        let path = file_name(core, segment.number, class);
        remove_leftover(&path)?;
        match keep_segment(core, segment, &of_class, &path)? {
            Some(bytes) => kept = Some((class, bytes)),
            None => write_file(&engine, &path, pacing, segment.number, &of_class)?,
        }
        files.push(path);
    }

    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    // Batches truncated meanwhile stay in the files, but no extent row references them.
    parts.retain_mut(|part| part.refresh(core, segment));

    let mut changes = Changes::default();
    let mut bytes = 0;
    for (class, of_class) in by_class(&parts) {
        let file = ClassFile { segment: segment.number, class, parts: &of_class };
        let (bucket, live) = ingest_file(core, &engine, catalogue, &mut changes, file)?;
        let total = kept.filter(|(kept, _)| *kept == class).map_or(live, |(_, total)| total);
        changes.bucket(catalogue, bucket).files.insert(segment.number, FileBytes { total, live });
        bytes += live;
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

    // Includes the files that had no live batches left to ingest.
    for path in files.iter() {
        remove_leftover(path)?;
    }
    let mut freed = 0;
    for part in parts {
        part.finish(&mut freed);
    }
    core.pool.files.lower_tail_limit(freed);
    core.stats.tail.fetch_sub(freed, Ordering::Relaxed);
    core.stats.ingest(bytes, started.elapsed());
    Ok(())
}

/// The segment's batches by log, in key order, without logs that have been deleted since.
fn parts(core: &Core, segment: &Segment) -> Vec<Part> {
    let part = |t: &SegmentLog| Part {
        log: t.log.clone(),
        last_seq: t.last_seq,
        end: t.end,
        class: t.log.class(),
        batches: Vec::new(),
        blocks: Vec::new(),
        live_from: 0,
        copied: false,
    };

    let mut parts: Vec<Part> = segment.touched.values().map(part).collect();
    parts.sort_unstable_by_key(|part| part.log.id);
    parts.retain_mut(|part| part.refresh(core, segment));
    parts
}

/// Groups the parts that have live batches by retention class.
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
    /// Collects the segment's batches that are still in the tail. Returns false if the log is deleted.
    fn refresh(&mut self, core: &Core, segment: &Segment) -> bool {
        let state = &*self.log.state.lock();
        let in_segment = state.tail.iter().take_while(|e| self.last_seq.is_some_and(|last| e.seq <= last));
        self.copied = in_segment.clone().all(|e| e.copied);

        let blocks = segment.touched.get(&self.log.id).map_or(&[][..], |touched| &touched.blocks);
        let block = |seq| blocks.binary_search_by_key(&seq, |(seq, _)| *seq).ok().map(|at| blocks[at].1);
        self.blocks = in_segment.clone().map(|e| block(e.seq)).collect();
        self.batches = in_segment.map(|e| e.batch.clone()).collect();
        self.live_from = self.batches.partition_point(|b| b.last_offset < state.durable_start);

        // A crash may undo the truncation, but can restore only what RocksDB has, so the log must end there.
        self.end = core
            .truncation_of(self.log.id)
            .map_or(self.end, |truncation| self.end.min(truncation.end.max(truncation.stored)));
        !state.durably_deleted
    }

    /// The log's head row after this part is ingested.
    fn head(&self, core: &Core) -> Head {
        let state = self.log.state.lock();
        let before = state.head(self.class, core.truncation_of(self.log.id));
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

    /// Removes the part from the tail once its rows are durable. The log may have been truncated or its start offset
    /// advanced since. A truncation corrects the rows itself afterwards, because it waits for the catalogue lock.
    fn finish(self, freed: &mut u64) {
        let state = &mut *self.log.state.lock();
        if let Some(last_seq) = self.last_seq {
            let before = state.tail.len();
            state.pop_stored(last_seq);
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

/// Makes the segment itself the file at `path`, if `parts` hold most of it. Returns the bytes of all batches in that file.
fn keep_segment(core: &Core, segment: &Segment, parts: &[&Part], path: &Path) -> Result<Option<u64>, StoreError> {
    let rows = || parts.iter().flat_map(|part| part.rows());
    let in_blocks = rows().filter(|row| row.block.is_some()).map(|row| row.batch.bytes.len() as u64).sum();
    if segment.source.usage != FileUsage::WriteOnce || !segment.is_worth_keeping(in_blocks) {
        return Ok(None);
    }

    // The journal needs its own link until the checkpoint has passed the segment.
    if let Err(error) = std::fs::hard_link(&segment.source.path, path) {
        if error.kind() != ErrorKind::StorageFull {
            core.pool.disable_write_once(&error);
        }
        return Ok(None);
    }

    let bytes = in_place::finish(segment, rows())?;
    core.stats.written_once(in_blocks);
    Ok(Some(bytes))
}

/// Writes one class of a segment into a file.
fn write_file(
    engine: &Engine,
    path: &Path,
    pacing: Pacing<'_>,
    segment: u64,
    parts: &[&Part],
) -> Result<(), StoreError> {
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

/// The data file with a segment's batches of one retention class.
struct ClassFile<'a> {
    segment: u64,
    class: RetentionClass,
    parts: &'a [&'a Part],
}

/// Ingests the file of one class and adds the extent rows. Returns its bucket and the bytes of the batches.
fn ingest_file(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    changes: &mut Changes,
    file: ClassFile<'_>,
) -> Result<(BucketId, u64), StoreError> {
    let ClassFile { segment, class, parts } = file;
    let bucket = catalogue.active(engine, changes, class, core.options.bucket_bytes)?;
    let path = file_name(core, segment, class);
    if let Err(error) = writer::ingest(&core.deleter, engine, (bucket, segment), &path) {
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
    Ok((bucket, bytes))
}
