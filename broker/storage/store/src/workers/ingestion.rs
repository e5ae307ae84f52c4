//! Moves one sealed journal segment into RocksDB.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_kv::{KvBatch, StoreError};

use super::segment_files::{self, ClassFile};
use super::segment_part::Part;
use crate::batch_rules::runs;
use crate::core::Core;
use crate::data_file::writer::remove_leftover;
use crate::db::catalogue::Catalogue;
use crate::db::changes::Changes;
use crate::db::engine::Engine;
use crate::journal::segment::{FileUsage, Segment};
use crate::maintenance::pending;
use crate::rows::{BucketId, Checkpoint, ExtentRow, FileBytes, Head};
use crate::user_rows::Rows;

/// After an error it can be retried, once a write-once segment is marked [`crate::journal::segment::FileUsage::ReadOnly`].
pub(super) fn ingest(core: &Arc<Core>, segment: &Segment, is_retry: bool) -> Result<(), StoreError> {
    let started = Instant::now();
    let engine = core.engine()?;
    if is_retry {
        debug_assert!(segment.source.usage != FileUsage::WriteOnce, "a retry copies the batches from memory");
        remove_failed_attempt(core, &engine, segment)?;
    }

    let mut parts = Part::all(core, segment);
    // The batches fitted when they were accepted, but RocksDB's own rows or another process may have used some of that
    // space since.
    let needed = core.options.reserve_bytes / 4 * 3 + live_bytes(&parts);
    if core.free() < needed {
        return Err(core.full(needed));
    }

    // Writing is slow, so it happens before taking the catalogue lock.
    let files = segment_files::write(core, segment, &mut parts)?;
    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    for part in &mut parts {
        part.refresh(core, segment);
    }

    let mut ingestion = Ingestion { core, engine: &engine, segment, changes: Changes::default(), journal_bucket: None };
    for file in files {
        let added = ingestion.add_file(catalogue, &file, &parts);
        remove_leftover(&file.path)?;
        added?;
    }

    parts.retain(|part| !part.is_deleted);
    ingestion.commit(catalogue, &parts)?;

    let bytes = live_bytes(&parts);
    let mut freed = 0;
    for part in parts {
        part.finish(&mut freed);
    }
    core.pool.files.lower_tail_limit(freed);
    core.stats.tail.fetch_sub(freed, Ordering::Relaxed);
    core.stats.ingest(bytes, started.elapsed());
    Ok(())
}

/// Frees the space of the files that a failed attempt has written or ingested.
fn remove_failed_attempt(core: &Core, engine: &Engine, segment: &Segment) -> Result<(), StoreError> {
    segment_files::remove_all(core, segment)?;

    let catalogue = &mut *core.catalogue();
    let mut ingested = engine.files.list(&engine.db)?;
    ingested.retain(|(_, number)| *number == segment.number);
    if ingested.is_empty() {
        return Ok(());
    }

    // The failed commit may be in RocksDB's WAL, with rows for these files. RocksDB accepts a write only after it has
    // discarded that WAL.
    let mut changes = Changes::default();
    changes.set_checkpoint(catalogue.checkpoint);
    changes.commit(engine, catalogue, true)?;

    for file in ingested {
        engine.files.remove(&engine.db, file)?;
    }
    Ok(())
}

fn live_bytes(parts: &[Part]) -> u64 {
    parts.iter().flat_map(Part::live).map(|batch| batch.bytes.len() as u64).sum()
}

/// The change that replaces a segment with rows.
struct Ingestion<'a> {
    core: &'a Arc<Core>,
    engine: &'a Engine,
    segment: &'a Segment,
    changes: Changes,
    /// The bucket of the segment itself, if it becomes a data file.
    journal_bucket: Option<BucketId>,
}

impl Ingestion<'_> {
    /// Ingests the file and adds its extent rows. Batches that died after it was written are scheduled for erasure.
    fn add_file(&mut self, catalogue: &mut Catalogue, file: &ClassFile, parts: &[Part]) -> Result<(), StoreError> {
        let Ingestion { core, engine, segment, changes, journal_bucket } = self;
        let bucket = changes.active_bucket(engine, catalogue, file.class, core.options.bucket_bytes)?;
        let id = (bucket, segment.number);
        engine.files.ingest(&engine.db, id, &file.path)?;

        if let Some(dead) = &file.dead_slots {
            *journal_bucket = Some(bucket);
            let bytes = dead.iter().map(|range| range.end - range.start).sum();
            if !dead.is_empty() {
                // Their delays may have passed, and their logs may be gone.
                changes.erase(id, bytes, core.has_places().then(|| dead.clone()), Duration::ZERO);
            }
        }

        let of_class = parts.iter().filter(|part| part.file_class == file.class);
        let written = of_class.clone().flat_map(|part| &part.written).map(|(batch, _)| u64::from(batch.size)).sum();
        changes.bucket(catalogue, bucket).files.insert(segment.number, FileBytes { total: file.bytes, live: written });

        let mut extents = Vec::new();
        for part in of_class {
            let (batches, places): (Vec<_>, Vec<_>) = part.written.iter().copied().unzip();
            let with_copies = journal_bucket.filter(|_| places.iter().any(|place| place.journal_copy.is_some()));
            let all = ExtentRow { bucket, file: segment.number, batches, places: core.places(places, with_copies) };

            let live = part.still_live();
            for dead in [0..live.start, live.end..all.batches.len()] {
                changes.release(catalogue, &all.slice(dead), part.log.delete_delay());
            }

            let live = all.slice(live);
            extents.extend(runs(&live.batches).map(|run| (part.log.id, live.slice(run))));
        }
        changes.put_contents(engine, id, &extents)
    }

    /// Adds the head rows, the derived rows and the checkpoint, and commits.
    fn commit(self, catalogue: &mut Catalogue, parts: &[Part]) -> Result<(), StoreError> {
        let Ingestion { core, engine, segment, mut changes, .. } = self;
        let mut rows = KvBatch::default();
        for part in parts {
            if !part.batches.is_empty() {
                let batches: Vec<Bytes> = part.batches.iter().map(|b| b.bytes.clone()).collect();
                core.derive.derive(part.log.id, &batches, &Rows(core), &mut rows)?;
            }
            changes.put(engine, &Head::key(part.log.id), &part.head(core).encode())?;
        }

        engine.add_ops(&mut changes.batch, rows)?;
        debug_assert!(segment.number >= catalogue.checkpoint.next_segment, "segments are ingested once, in order");
        debug_assert!(segment.next_group >= catalogue.checkpoint.next_group, "the checkpoint never moves back");
        changes.set_checkpoint(Checkpoint {
            next_group: segment.next_group,
            next_segment: segment.number + 1,
            incarnation: catalogue.checkpoint.incarnation,
        });
        changes.commit(engine, catalogue, true)
    }
}
