//! Decides which batches of the data files are live. The files also hold truncated, deleted and compacted ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use millrace_kv::{StoreError, corrupt};

use super::data_files::DataFiles;
use super::database::Database;
use super::stored::{Logs, Source, StoredBatch, StoredLog};
use crate::api::{BatchMeta, PlogId, RetentionClass};
use crate::db::catalogue::Catalogue;
use crate::db::engine::Engine;
use crate::db::index;
use crate::recovery::{inspect, restore};
use crate::rows::{Checkpoint, FileId, Head, MERGED};

/// The logs as of the checkpoint. Fails unless the rows of `meta` are complete.
pub(super) fn from_index(path: &Path, db: &Database, files: &DataFiles) -> Result<(Logs, Checkpoint), StoreError> {
    inspect::check_ledger(path, Some(&db.engine))?;
    let catalogue = Catalogue::load(&db.engine)?;

    let mut logs = heads(&db.engine)?;
    let mut live_bytes = BTreeMap::new();
    for (id, log) in &mut logs {
        index::extents(&db.engine, *id, 0, &mut |_, row| {
            let file = (row.bucket, row.file);
            for (index, meta) in row.batches.iter().enumerate() {
                let place = row.places.as_ref().map(|places| places.of_batches[index]);
                let source = if db.is_rebuilt() { Source::Scanned(row.file) } else { Source::Extent(file, place) };
                log.batches.push(StoredBatch { meta: *meta, source });
            }
            *live_bytes.entry(file).or_default() += row.bytes();
            Ok(true)
        })?;
    }

    if db.is_rebuilt() && !is_consistent(&catalogue, &live_bytes, files) {
        return Err(corrupt(&path.join("db"), "the readable rows do not match the data files"));
    }
    Ok((logs, catalogue.checkpoint))
}

/// Whether the bucket rows agree with the extent rows and with the files. A lost write or SST breaks that.
fn is_consistent(catalogue: &Catalogue, live_bytes: &BTreeMap<FileId, u64>, files: &DataFiles) -> bool {
    let sizes = catalogue.buckets.keys().flat_map(|bucket| catalogue.files_of(*bucket));
    let listed: BTreeMap<_, _> =
        sizes.filter(|(_, size)| size.live > 0).map(|(file, size)| (file, size.live)).collect();

    let known: BTreeSet<u64> = catalogue.files().map(|(_, number)| number).collect();
    let in_journal = catalogue.checkpoint.next_segment..MERGED;
    listed == *live_bytes && files.numbers().difference(&known).all(|number| in_journal.contains(number))
}

/// The newest copy of each batch in the files, unless the remaining rows show that it is dead. Also returns the first
/// journal segment that the files may lack.
pub(super) fn from_files(engine: &Engine, files: &DataFiles) -> (Logs, u64) {
    // Even stale rows give useful log start offsets.
    let mut logs = heads(engine).unwrap_or_default();
    let with_head: BTreeSet<PlogId> = logs.keys().copied().collect();
    for (key, meta) in files.batches() {
        let log = logs.entry(key.log).or_insert_with(|| StoredLog::new(RetentionClass::Forever, 0));
        log.batches.push(StoredBatch { meta, source: Source::Scanned(key.file) });
    }

    for (id, log) in &mut logs {
        if let Some(indexed) = indexed_batches(engine, *id) {
            log.batches.retain(|batch| may_be_live(batch.meta, &indexed));
        }
        log.batches = without_truncated(std::mem::take(&mut log.batches));
        let batches_end = log.batches.last().map_or(0, |batch| batch.meta.last_offset + 1);
        log.end = log.end.max(batches_end);
        if !with_head.contains(id) {
            log.start = log.batches.first().map_or(0, |batch| batch.meta.base_offset);
        }
    }

    let last_ingested = files.numbers().range(..MERGED).next_back().copied().unwrap_or(0);
    let checkpointed = Catalogue::load(engine).map_or(0, |catalogue| catalogue.checkpoint.next_segment);
    (logs, last_ingested.max(checkpointed))
}

fn heads(engine: &Engine) -> Result<Logs, StoreError> {
    let logs = restore::load_heads(engine)?.into_iter().map(|(id, log)| {
        let state = log.state.lock();
        (id, StoredLog { end: state.end, ..StoredLog::new(log.class(), state.log_start) })
    });
    Ok(logs.collect())
}

/// The batches of a log's extent rows, if they add up to the bytes in its head row. The rows may be stale.
fn indexed_batches(engine: &Engine, log: PlogId) -> Option<Vec<BatchMeta>> {
    let head = Head::decode(&engine.get_meta(&Head::key(log)).ok()??)?;
    let mut batches: Vec<BatchMeta> = Vec::new();
    let scanned = index::extents(engine, log, 0, &mut |_, row| {
        batches.extend(row.batches);
        Ok(true)
    });

    let counted = batches.iter().filter(|batch| batch.last_offset >= head.counted_from);
    let bytes: u64 = counted.map(|batch| u64::from(batch.size)).sum();
    if scanned.is_ok() && bytes == head.stored_bytes { Some(batches) } else { None }
}

/// Whether `indexed` has the batch, or predates it.
fn may_be_live(batch: BatchMeta, indexed: &[BatchMeta]) -> bool {
    let Some(last) = indexed.last() else { return true };
    let is_later = last.last_offset < batch.last_offset || last.leader_epoch < batch.leader_epoch;
    is_later || indexed.binary_search_by_key(&batch.last_offset, |b| b.last_offset).is_ok()
}

/// Files still hold truncated batches. Those have a lower leader epoch than the batches that replaced them.
fn without_truncated(mut found: Vec<StoredBatch>) -> Vec<StoredBatch> {
    found.sort_by_key(|batch| (batch.meta.base_offset, Reverse(batch.meta.leader_epoch)));
    let mut kept: Vec<StoredBatch> = Vec::with_capacity(found.len());
    for batch in found {
        let next = batch.meta;
        kept.pop_if(|last| last.meta.last_offset >= next.base_offset && last.meta.leader_epoch < next.leader_epoch);
        if kept.last().is_none_or(|last| can_follow(&last.meta, &next)) {
            kept.push(batch);
        }
    }

    kept
}

fn can_follow(last: &BatchMeta, next: &BatchMeta) -> bool {
    last.last_offset < next.base_offset && last.leader_epoch <= next.leader_epoch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_and_duplicate_batches_are_dropped() {
        let batch = |(base_offset, last_offset, leader_epoch)| StoredBatch {
            meta: BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp: 0, size: 1 },
            source: Source::Scanned(0),
        };
        let found = [(0, 4, 1), (5, 9, 1), (10, 19, 1), (20, 29, 1), (0, 4, 1), (5, 6, 2), (7, 11, 2)];
        let kept = without_truncated(found.map(batch).into());
        let kept: Vec<_> = kept.iter().map(|b| (b.meta.base_offset, b.meta.last_offset, b.meta.leader_epoch)).collect();
        assert_eq!(kept, [(0, 4, 1), (5, 6, 2), (7, 11, 2)]);
    }
}
