//! An atomic write to `meta`, and the catalogue entries that result from it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use millrace_kv::{StoreError, corrupt};
use rocksdb::WriteBatch;

use super::catalogue::Catalogue;
use super::dead_bytes::Deadline;
use super::engine::{Engine, META};
use super::summary::Summary;
use crate::api::{PlogId, RetentionClass};
use crate::options::BUCKET_FILES;
use crate::rows::{
    self, BucketId, BucketRow, CHECKPOINT_KEY, Checkpoint, ErasureRow, ExtentRow, FileBytes, FileId,
    JOURNAL_ERASURE_KEY,
};

#[derive(Default)]
pub(crate) struct Changes {
    pub batch: WriteBatch,
    buckets: BTreeMap<BucketId, BucketRow>,
    checkpoint: Option<Checkpoint>,
    /// The bytes that die with this change.
    dead: BTreeMap<FileId, (ErasureRow, Deadline)>,
    dead_ranges: usize,
    journal: Option<Deadline>,
    /// Files that have no more bytes to erase.
    erased: Vec<FileId>,
}

impl Changes {
    pub(crate) fn bucket(&mut self, catalogue: &Catalogue, id: BucketId) -> &mut BucketRow {
        self.buckets.entry(id).or_insert_with(|| catalogue.buckets.get(&id).cloned().unwrap_or_default())
    }

    /// The bucket of `class` that accepts files. Creates a new one once the newest holds `limit` bytes or
    /// [`BUCKET_FILES`] files.
    pub(crate) fn active_bucket(
        &mut self,
        engine: &Engine,
        catalogue: &mut Catalogue,
        class: RetentionClass,
        limit: u64,
    ) -> Result<BucketId, StoreError> {
        if let Some(id) = catalogue.newest(class) {
            let row = self.bucket(catalogue, id);
            if !row.sealed && row.total() < limit && row.files.len() < BUCKET_FILES {
                return Ok(id);
            }
            row.sealed = true;
        }

        // Even an empty bucket needs its row: recovery drops a column family without one as a crash leftover.
        let id = catalogue.create_bucket(engine, class)?;
        self.bucket(catalogue, id);
        Ok(id)
    }

    pub(crate) fn put(&mut self, engine: &Engine, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.batch.put_cf(&engine.family(META)?, key, value);
        Ok(())
    }

    pub(crate) fn delete(&mut self, engine: &Engine, key: &[u8]) -> Result<(), StoreError> {
        self.batch.delete_cf(&engine.family(META)?, key);
        Ok(())
    }

    /// Writes the row of an extent, unless it has no batches.
    pub(crate) fn put_extent(&mut self, engine: &Engine, log: PlogId, row: &ExtentRow) -> Result<(), StoreError> {
        let Some(last) = row.batches.last() else { return Ok(()) };
        self.put(engine, &ExtentRow::key(log, last.last_offset), &row.encode())
    }

    /// Writes the extent rows and the contents row of a new file.
    pub(crate) fn put_contents(
        &mut self,
        engine: &Engine,
        (bucket, file): FileId,
        extents: &[(PlogId, ExtentRow)],
    ) -> Result<(), StoreError> {
        let mut contents = Vec::with_capacity(extents.len());
        for (log, row) in extents {
            self.put_extent(engine, *log, row)?;
            contents.extend(row.batches.first().map(|first| (*log, first.base_offset)));
        }
        self.put(engine, &rows::contents_key(bucket, file), &rows::encode_contents(&contents))
    }

    /// Marks the batches of `row` as dead, to be erased after at most `delay`. The caller removes them from the extent
    /// rows in this change.
    pub(crate) fn release(&mut self, catalogue: &Catalogue, row: &ExtentRow, delay: Duration) {
        if row.batches.is_empty() {
            return;
        }
        self.bucket(catalogue, row.bucket).release(row.file, row.bytes());

        let Some(places) = &row.places else { return self.erase(row.file_id(), row.bytes(), None, delay) };
        debug_assert_eq!(places.of_batches.len(), row.batches.len(), "each released batch has a range to erase");
        let batches = places.of_batches.iter().zip(&row.batches);
        let ranges = batches.clone().map(|(place, batch)| place.slot.range(batch.size));
        self.erase(row.file_id(), row.bytes(), Some(ranges.collect()), delay);

        if let Some(bucket) = places.journal_bucket {
            let copies = batches.filter_map(|(place, batch)| Some(place.journal_copy?.range(batch.size)));
            self.erase((bucket, row.file), 0, Some(copies.collect()), delay);
        }
    }

    /// Schedules the erasure of `bytes` that no extent row references. Without `ranges`, the file is merged.
    pub(crate) fn erase(&mut self, file: FileId, bytes: u64, ranges: Option<Vec<Range<u64>>>, delay: Duration) {
        if ranges.as_ref().is_some_and(Vec::is_empty) {
            return;
        }

        let new = Deadline::after(delay);
        let (row, deadline) = self.dead.entry(file).or_insert_with(|| (ErasureRow::default(), new));
        *deadline = deadline.earliest(new);
        row.bytes += bytes;
        row.has_unknown_places |= ranges.is_none();

        let before = row.ranges.len();
        ranges.into_iter().flatten().for_each(|range| row.add_range(range));
        self.dead_ranges += row.ranges.len() - before;
    }

    /// Schedules the erasure of everything that the journal has now.
    pub(crate) fn erase_journal(&mut self, delay: Duration) {
        let new = Deadline::after(delay);
        self.journal = Some(self.journal.map_or(new, |known| known.earliest(new)));
    }

    /// Replaces the erasure rows of a file with `rest`, the dead bytes that remain in it.
    pub(crate) fn set_erased(
        &mut self,
        engine: &Engine,
        catalogue: &mut Catalogue,
        file: FileId,
        rest: Option<&ErasureRow>,
    ) -> Result<(), StoreError> {
        if catalogue.dead.contains(file) {
            scan_erasure_rows(engine, file, |key, _| self.delete(engine, key))?;
        }
        match rest {
            Some(rest) => self.put(engine, &catalogue.dead.next_key(file), &rest.encode())?,
            None => self.erased.push(file),
        }
        Ok(())
    }

    pub(crate) fn set_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.checkpoint = Some(checkpoint);
    }

    /// The approximate memory of the change.
    pub(crate) fn size_in_bytes(&self) -> usize {
        self.batch.size_in_bytes() + self.dead_ranges * size_of::<Range<u64>>()
    }

    /// Commits the write batch, then updates the catalogue. A change that releases batches must be synced, because
    /// their erasure cannot be undone.
    pub(crate) fn commit(mut self, engine: &Engine, catalogue: &mut Catalogue, sync: bool) -> Result<(), StoreError> {
        debug_assert!(sync || self.dead.is_empty(), "bytes are erased only after their rows are durably gone");
        debug_assert!(sync || self.checkpoint.is_none(), "the checkpoint and the incarnation are synced");

        let deadlines = self.put_erasure_rows(engine, catalogue)?;
        let buckets = std::mem::take(&mut self.buckets);
        for (id, row) in &buckets {
            self.put(engine, &id.key(b'B'), &row.encode())?;
        }
        if let Some(checkpoint) = self.checkpoint {
            self.put(engine, CHECKPOINT_KEY, &checkpoint.encode())?;
        }
        engine.write(self.batch, sync)?;

        catalogue.unreadable.retain(|(id, file)| {
            !buckets.contains_key(id)
                || live_bytes(buckets.get(id), *file) == live_bytes(catalogue.buckets.get(id), *file)
        });

        for file in self.erased {
            catalogue.dead.remove(file);
        }
        for (file, deadline) in deadlines {
            catalogue.dead.add(file, deadline);
        }
        catalogue.dead.journal = catalogue.dead.journal.into_iter().chain(self.journal).reduce(Deadline::earliest);

        catalogue.summaries.extend(buckets.iter().map(|(id, row)| (*id, Summary::of(row))));
        catalogue.buckets.extend(buckets);
        catalogue.checkpoint = self.checkpoint.unwrap_or(catalogue.checkpoint);
        Ok(())
    }

    /// Returns the files that have new dead bytes.
    fn put_erasure_rows(
        &mut self,
        engine: &Engine,
        catalogue: &mut Catalogue,
    ) -> Result<Vec<(FileId, Deadline)>, StoreError> {
        let has_journal_row = catalogue.dead.journal.is_some() || catalogue.dead.erasing_journal.is_some();
        if let Some(Deadline { since_ms, .. }) = self.journal.filter(|_| !has_journal_row) {
            self.put(engine, JOURNAL_ERASURE_KEY, &ErasureRow { since_ms, ..ErasureRow::default() }.encode())?;
        }

        let mut deadlines = Vec::with_capacity(self.dead.len());
        for (file, (row, deadline)) in std::mem::take(&mut self.dead) {
            // The file with the journal copies may be gone.
            let Some(size) = self.size_of(catalogue, file) else { continue };
            if size.live > 0 {
                let row = ErasureRow { since_ms: deadline.since_ms, ..row };
                self.put(engine, &catalogue.dead.next_key(file), &row.encode())?;
            }
            deadlines.push((file, deadline));
        }
        Ok(deadlines)
    }

    /// The size of a file after this change.
    fn size_of(&self, catalogue: &Catalogue, file: FileId) -> Option<FileBytes> {
        match self.buckets.get(&file.0) {
            Some(row) => row.files.get(&file.1).copied(),
            None => catalogue.size_of(file),
        }
    }
}

fn live_bytes(row: Option<&BucketRow>, file: u64) -> Option<u64> {
    Some(row?.files.get(&file)?.live)
}

/// Visits the key and value of each erasure row of a file.
pub(crate) fn scan_erasure_rows(
    engine: &Engine,
    file: FileId,
    mut visit: impl FnMut(&[u8], ErasureRow) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    engine.scan(META, &ErasureRow::key(file, 0), &ErasureRow::key(file, u64::MAX), &mut |key, value| {
        let row = ErasureRow::decode(value).ok_or_else(|| corrupt(engine.path(), "malformed erasure row"))?;
        visit(key, row).map(|()| true)
    })
}
