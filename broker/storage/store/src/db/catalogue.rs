//! The catalogue of buckets (data column families) and their files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use millrace_kv::rocks::write_failed;
use millrace_kv::{StoreError, corrupt};

use crate::api::RetentionClass;
use crate::db::copy_budget::CopyBudget;
use crate::db::dead_bytes::DeadBytes;
use crate::db::engine::{Engine, META};
use crate::db::summary::Summary;
use crate::rows::{
    self, BucketId, BucketRow, CHECKPOINT_KEY, Checkpoint, ExtentRow, FileBytes, FileId, MERGED, UNLISTED,
};

/// An in-memory copy of the bucket and checkpoint rows. Only [`crate::db::changes::Changes`] modifies them.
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
    pub unreadable: BTreeSet<FileId>,
    /// Loaded separately, and only by a writable store.
    pub dead: DeadBytes,
    pub copy_budget: CopyBudget,
}

impl Catalogue {
    pub(crate) fn empty() -> Catalogue {
        Catalogue { next_merged: MERGED, ..Catalogue::default() }
    }

    pub(crate) fn load(engine: &Engine) -> Result<Catalogue, StoreError> {
        let mut catalogue = Catalogue::empty();
        if let Some(row) = engine.get_meta(CHECKPOINT_KEY)? {
            catalogue.checkpoint = Checkpoint::decode(&row).ok_or_else(|| malformed_row(engine))?;
        }

        engine.scan(META, b"B", b"C", &mut |key, value| {
            let id = BucketId::of_key(key).ok_or_else(|| malformed_row(engine))?;
            catalogue.buckets.insert(id, BucketRow::decode(value).ok_or_else(|| malformed_row(engine))?);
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

    pub(crate) fn size_of(&self, (bucket, file): FileId) -> Option<FileBytes> {
        self.buckets.get(&bucket)?.files.get(&file).copied()
    }

    /// The bytes of all files.
    pub(crate) fn bytes(&self) -> FileBytes {
        FileBytes {
            total: self.summaries.values().map(|bucket| bucket.bytes.total).sum(),
            live: self.summaries.values().map(|bucket| bucket.bytes.live).sum(),
        }
    }

    /// Whether the bucket accepts no more files.
    pub(crate) fn is_closed(&self, id: BucketId, row: &BucketRow) -> bool {
        row.sealed || self.newest(id.class) != Some(id)
    }

    pub(crate) fn newest(&self, class: RetentionClass) -> Option<BucketId> {
        let of_class = BucketId { class, number: 0 }..=BucketId { class, number: u32::MAX };
        self.buckets.range(of_class).next_back().map(|(id, _)| *id)
    }

    /// Creates the next bucket of `class`, without its row.
    pub(super) fn create_bucket(&mut self, engine: &Engine, class: RetentionClass) -> Result<BucketId, StoreError> {
        let number = self.highest.get(&class).map_or(0, |n| n + 1);
        let id = BucketId { class, number };
        engine.db.create_cf(id.name(), &engine.data_options).map_err(|e| write_failed(engine.path(), &e))?;

        self.highest.insert(class, number);
        self.buckets.insert(id, BucketRow::default());
        Ok(id)
    }
}

fn malformed_row(engine: &Engine) -> StoreError {
    corrupt(engine.path(), "malformed bucket or checkpoint row")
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
    let from = rows::contents_key(id, 0);
    engine.scan(META, &from, &rows::contents_key(id, UNLISTED), &mut |key, _| {
        files.extend(key.last_chunk::<8>().map(|b| u64::from_be_bytes(*b)));
        Ok(true)
    })?;
    Ok(files)
}
