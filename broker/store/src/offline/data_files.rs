//! Reads data files without their database, by ingesting symbolic links to them into a temporary one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use millrace_kv::rocks::{Db, MAX_OPEN_FILES, read_failed};
use millrace_kv::{StoreError, corrupt, refused};
use rocksdb::{Cache, DBRawIteratorWithThreadMode, IngestExternalFileOptions};
use tempfile::TempDir;

use super::{Logs, Source, StoredBatch, StoredLog};
use crate::api::{PlogId, RetentionClass};
use crate::db::engine::{data_options, file_number, scan_options};
use crate::journal::frame::batch_meta;
use crate::schema::{MERGED, data_key};

const CACHE_BYTES: usize = 4 << 20;

/// The log and last offset of a data key, as one number.
type Position = u128;

pub(super) struct DataFiles {
    db: Db,
    dir: TempDir,
}

impl DataFiles {
    pub(super) fn open(source: &Path) -> Result<DataFiles, StoreError> {
        let failed = |error: &dyn std::fmt::Display| refused(source, format!("failed to open the data files: {error}"));
        let dir = tempfile::tempdir().map_err(|e| failed(&e))?;
        let mut options = data_options(&Cache::new_lru_cache(CACHE_BYTES));
        options.create_if_missing(true);
        options.set_max_open_files(MAX_OPEN_FILES);
        let db = Db::open(&options, dir.path().join("db")).map_err(|e| failed(&e))?;
        let mut ingest = IngestExternalFileOptions::default();
        ingest.set_move_files(true);
        for entry in std::fs::read_dir(source).into_iter().flatten().flatten() {
            let Some(file) = entry.path().canonicalize().ok().filter(|f| f.extension().is_some_and(|e| e == "sst"))
            else {
                continue;
            };
            let link = dir.path().join(entry.file_name());
            std::os::unix::fs::symlink(file, &link).map_err(|e| failed(&e))?;
            match db.ingest_external_file_opts(&ingest, vec![link]) {
                Err(error) if ["Permission denied", "Read-only"].iter().any(|text| error.as_ref().contains(text)) => {
                    return Err(failed(&error));
                }
                // Files of `meta` and `rows`, and data files without a readable index, are rejected.
                Ok(()) | Err(_) => {}
            }
        }
        Ok(DataFiles { db, dir })
    }

    pub(super) fn read(&self, file: u64, log: PlogId, last_offset: i64) -> Result<Bytes, StoreError> {
        let value = self.db.get(data_key(file, log, last_offset)).map_err(|e| read_failed(self.dir.path(), &e))?;
        value.map(Bytes::from).ok_or_else(|| corrupt(self.dir.path(), "the batch is missing"))
    }

    /// Adds every readable batch to `logs`. Returns the number of the last journal segment that has a file.
    pub(super) fn scan(&self, logs: &mut Logs) -> u64 {
        let files: BTreeSet<u64> = self.db.live_files().unwrap_or_default().iter().filter_map(file_number).collect();
        let with_head: BTreeSet<PlogId> = logs.keys().copied().collect();
        for file in &files {
            self.scan_file(*file, &mut |id, batch| {
                logs.entry(id).or_insert_with(|| StoredLog::new(RetentionClass::Forever, 0)).batches.push(batch);
            });
        }
        for (id, log) in logs {
            log.batches = without_truncated(std::mem::take(&mut log.batches));
            log.end = log.batches.last().map_or(0, |batch| batch.meta.last_offset + 1).max(log.end);
            if !with_head.contains(id) {
                log.start = log.batches.first().map_or(0, |batch| batch.meta.base_offset);
            }
        }
        files.range(..MERGED).next_back().copied().unwrap_or(0)
    }

    /// Reads each range of keys from both ends up to a damaged block, then splits the rest at a readable row.
    fn scan_file(&self, file: u64, found: &mut dyn FnMut(PlogId, StoredBatch)) {
        let mut ranges = vec![Range { start: 0, end: Position::MAX }];
        while let Some(mut range) = ranges.pop() {
            let is_done = [true, false].into_iter().any(|forward| self.scan_range(file, &mut range, forward, found));
            if let Some(split) = if is_done { None } else { self.readable_position(file, &range) } {
                ranges.extend([range.start..split, split..range.end]);
            }
        }
    }

    /// Removes the rows that it reads from one end of `range`. Returns whether it read all.
    fn scan_range(
        &self,
        file: u64,
        range: &mut Range<Position>,
        forward: bool,
        found: &mut dyn FnMut(PlogId, StoredBatch),
    ) -> bool {
        let mut rows = self.rows(file, range);
        if forward {
            rows.seek_to_first()
        } else {
            rows.seek_to_last()
        }
        while let Some((key, value)) = rows.item() {
            let Some(position) = key.last_chunk().map(|bytes| Position::from_be_bytes(*bytes)) else { break };
            if let Some(meta) = batch_meta(value) {
                found((position >> u64::BITS) as PlogId, StoredBatch { meta, source: Source::Scanned(file) });
            }
            if forward {
                range.start = position + 1;
                rows.next();
            } else {
                range.end = position;
                rows.prev();
            }
        }
        rows.status().is_ok()
    }

    /// Seeks at growing distances from both ends of `range`, and to the starts of later logs.
    fn readable_position(&self, file: u64, range: &Range<Position>) -> Option<Position> {
        let log_start = range.start >> u64::BITS << u64::BITS;
        let probes = |step| [range.start.checked_add(step), range.end.checked_sub(step), log_start.checked_add(step)];
        let probes = (0..Position::BITS).flat_map(|bit| probes(1 << bit)).flatten();
        probes.filter(|probe| *probe > range.start && *probe < range.end).find(|probe| {
            let mut rows = self.rows(file, &(*probe..range.end));
            rows.seek_to_first();
            rows.valid()
        })
    }

    fn rows(&self, file: u64, range: &Range<Position>) -> DBRawIteratorWithThreadMode<'_, Db> {
        let key = |position: Position| data_key(file, (position >> u64::BITS) as PlogId, position as i64);
        let mut options = scan_options(key(range.end));
        options.set_iterate_lower_bound(key(range.start));
        self.db.raw_iterator_opt(options)
    }
}

/// Files still hold truncated batches. Those have a lower leader epoch than the batches that replaced them.
fn without_truncated(mut found: Vec<StoredBatch>) -> Vec<StoredBatch> {
    found.sort_by_key(|batch| (batch.meta.base_offset, Reverse(batch.meta.leader_epoch)));
    let mut kept: Vec<StoredBatch> = Vec::with_capacity(found.len());
    for batch in found {
        let next = batch.meta;
        kept.pop_if(|last| last.meta.last_offset >= next.base_offset && last.meta.leader_epoch < next.leader_epoch);
        let follows = |last: &StoredBatch| {
            last.meta.last_offset < next.base_offset && last.meta.leader_epoch <= next.leader_epoch
        };
        if kept.last().is_none_or(follows) {
            kept.push(batch);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::BatchMeta;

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
