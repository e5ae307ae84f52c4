//! The catalogue of buckets (data column families), and atomic changes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use millrace_kv::rocks::write_failed;
use millrace_kv::{StoreError, corrupt};
use rocksdb::WriteBatch;

use crate::api::RetentionClass;
use crate::db::engine::{Engine, META};
use crate::db::summary::Summary;
use crate::options::BUCKET_FILES;
use crate::schema::{
    self, BucketId, BucketRow, CHECKPOINT_KEY, Checkpoint, ExtentRow, FileBytes, FileId, MERGED, UNLISTED,
};

/// An in-memory copy of the bucket and checkpoint rows. Only [`Changes`] modifies them.
#[derive(Default)]
pub(crate) struct Catalogue {
    pub buckets: BTreeMap<BucketId, BucketRow>,
    /// Of the committed buckets.
    pub summaries: BTreeMap<BucketId, Summary>,
    pub checkpoint: Checkpoint,
    /// The highest bucket number used per class. Numbers are not reused, so a reader never finds another bucket under
    /// an old name.
    highest: BTreeMap<RetentionClass, u32>,
    /// The number of the next merged file.
    next_merged: u64,
    /// When a merge first became due.
    pub merge_due_since: Option<Instant>,
    /// Files that a merge failed to read. They are skipped until one of them loses a live batch, which may be the
    /// damaged one.
    pub unreadable: BTreeSet<(BucketId, u64)>,
}

impl Catalogue {
    pub(crate) fn empty() -> Catalogue {
        Catalogue { next_merged: MERGED, ..Catalogue::default() }
    }

    pub(crate) fn load(engine: &Engine) -> Result<Catalogue, StoreError> {
        let mut catalogue = Catalogue::empty();
        let bad = || corrupt(engine.path(), "malformed bucket or checkpoint row");
        if let Some(row) = engine.get_meta(CHECKPOINT_KEY)? {
            catalogue.checkpoint = Checkpoint::decode(&row).ok_or_else(bad)?;
        }

        engine.scan(META, b"B", b"C", &mut |key, value| {
            let id = BucketId::of_key(key).ok_or_else(bad)?;
            catalogue.buckets.insert(id, BucketRow::decode(value).ok_or_else(bad)?);
            Ok(true)
        })?;
        list_files(engine, &mut catalogue.buckets)?;

        for (id, row) in &catalogue.buckets {
            catalogue.summaries.insert(*id, Summary::of(row));
            let highest = catalogue.highest.entry(id.class).or_default();
            *highest = id.number.max(*highest);
            let last = row.files.keys().next_back().map_or(0, |file| file + 1);
            catalogue.next_merged = catalogue.next_merged.max(last);
        }
        Ok(catalogue)
    }

    /// Reserves the number of a file that does not come from a journal segment.
    pub(crate) fn next_file(&mut self) -> u64 {
        self.next_merged += 1;
        self.next_merged - 1
    }

    /// All data files.
    pub(crate) fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.buckets.iter().flat_map(|(id, row)| row.files.keys().map(|file| (*id, *file)))
    }

    /// The files of one bucket, with their sizes.
    pub(crate) fn files_of(&self, id: BucketId) -> impl Iterator<Item = (FileId, FileBytes)> + '_ {
        self.buckets.get(&id).into_iter().flat_map(move |row| row.files.iter().map(move |(n, size)| ((id, *n), *size)))
    }

    /// The bytes of all files.
    pub(crate) fn bytes(&self) -> FileBytes {
        let sum = |bytes: fn(&Summary) -> u64| self.summaries.values().map(bytes).sum();
        FileBytes { total: sum(|bucket| bucket.bytes.total), live: sum(|bucket| bucket.bytes.live) }
    }

    /// Whether the bucket accepts no more files.
    pub(crate) fn is_closed(&self, id: BucketId, row: &BucketRow) -> bool {
        row.sealed || self.newest(id.class) != Some(id)
    }

    pub(crate) fn newest(&self, class: RetentionClass) -> Option<BucketId> {
        let of_class = BucketId { class, number: 0 }..=BucketId { class, number: u32::MAX };
        self.buckets.range(of_class).next_back().map(|(id, _)| *id)
    }

    /// The bucket of `class` that accepts files. Creates a new one once the newest holds `limit` bytes or
    /// [`BUCKET_FILES`] files.
    pub(crate) fn active(
        &mut self,
        engine: &Engine,
        changes: &mut Changes,
        class: RetentionClass,
        limit: u64,
    ) -> Result<BucketId, StoreError> {
        if let Some(id) = self.newest(class) {
            let row = changes.bucket(self, id);
            if !row.sealed && row.total() < limit && row.files.len() < BUCKET_FILES {
                return Ok(id);
            }
            row.sealed = true;
        }

        let number = self.highest.get(&class).map_or(0, |n| n + 1);
        let id = BucketId { class, number };
        engine.db.create_cf(id.name(), &engine.data_options).map_err(|e| write_failed(engine.path(), &e))?;
        self.highest.insert(class, number);
        self.buckets.insert(id, BucketRow::default());

        // Even an empty bucket needs its row: recovery drops a column family without one as a crash leftover.
        changes.bucket(self, id);
        Ok(id)
    }
}

/// Rebuilds the file list of buckets that an earlier release wrote without one. Scans every extent row.
fn list_files(engine: &Engine, buckets: &mut BTreeMap<BucketId, BucketRow>) -> Result<(), StoreError> {
    let mut unlisted = BTreeMap::new();
    for (id, row) in buckets.iter_mut() {
        if let Some(sums) = row.files.remove(&UNLISTED) {
            row.files = contents(engine, *id)?.into_iter().map(|file| (file, FileBytes::default())).collect();
            unlisted.insert(*id, sums);
        }
    }

    if unlisted.is_empty() {
        return Ok(());
    }

    engine.scan(META, b"X", b"Y", &mut |_, value| {
        let row = ExtentRow::decode(value).ok_or_else(|| corrupt(engine.path(), "malformed extent row"))?;
        let bucket = unlisted.get(&row.bucket).and_then(|_| buckets.get_mut(&row.bucket));
        if let Some(size) = bucket.and_then(|bucket| bucket.files.get_mut(&row.file)) {
            size.total += row.bytes();
            size.live += row.bytes();
        }
        Ok(true)
    })?;

    for (id, sums) in unlisted {
        let Some(row) = buckets.get_mut(&id) else { continue };
        // The row does not say which file holds the dead bytes, so they are spread evenly.
        let dead = sums.total.saturating_sub(row.live()) / row.files.len().max(1) as u64;
        for size in row.files.values_mut() {
            size.total += dead;
        }
    }

    Ok(())
}

/// The bucket's files that have a contents row.
fn contents(engine: &Engine, id: BucketId) -> Result<Vec<u64>, StoreError> {
    let mut files = Vec::new();
    let from = schema::contents_key(id, 0);
    engine.scan(META, &from, &schema::contents_key(id, UNLISTED), &mut |key, _| {
        files.extend(key.last_chunk::<8>().map(|b| u64::from_be_bytes(*b)));
        Ok(true)
    })?;
    Ok(files)
}

/// An atomic write to `meta`, and the catalogue entries that result from it.
#[derive(Default)]
pub(crate) struct Changes {
    pub batch: WriteBatch,
    buckets: BTreeMap<BucketId, BucketRow>,
    checkpoint: Option<Checkpoint>,
}

impl Changes {
    pub(crate) fn bucket(&mut self, catalogue: &Catalogue, id: BucketId) -> &mut BucketRow {
        self.buckets.entry(id).or_insert_with(|| catalogue.buckets.get(&id).cloned().unwrap_or_default())
    }

    pub(crate) fn put(&mut self, engine: &Engine, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.batch.put_cf(&engine.family(META)?, key, value);
        Ok(())
    }

    pub(crate) fn delete(&mut self, engine: &Engine, key: &[u8]) -> Result<(), StoreError> {
        self.batch.delete_cf(&engine.family(META)?, key);
        Ok(())
    }

    pub(crate) fn set_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.checkpoint = Some(checkpoint);
    }

    /// Commits the write batch, then updates the catalogue.
    pub(crate) fn commit(mut self, engine: &Engine, catalogue: &mut Catalogue, sync: bool) -> Result<(), StoreError> {
        let buckets = std::mem::take(&mut self.buckets);
        for (id, row) in &buckets {
            self.put(engine, &id.key(b'B'), &row.encode())?;
        }
        if let Some(checkpoint) = self.checkpoint {
            self.put(engine, CHECKPOINT_KEY, &checkpoint.encode())?;
        }
        engine.write(self.batch, sync)?;

        let has_shrunk = |(id, file): &FileId| {
            let before = catalogue.buckets.get(id).and_then(|row| row.files.get(file));
            buckets.get(id).is_some_and(|row| row.files.get(file) != before)
        };
        if catalogue.unreadable.iter().any(has_shrunk) {
            catalogue.unreadable.clear();
        }

        catalogue.summaries.extend(buckets.iter().map(|(id, row)| (*id, Summary::of(row))));
        catalogue.buckets.extend(buckets);
        catalogue.checkpoint = self.checkpoint.unwrap_or(catalogue.checkpoint);
        Ok(())
    }
}
