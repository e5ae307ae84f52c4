//! The catalogue of buckets (data column families) and the changes of one atomic step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use millrace_kv::{StoreError, corrupt};
use rocksdb::WriteBatch;

use crate::api::RetentionClass;
use crate::db::engine::{Engine, META};
use crate::schema::{
    self, BucketId, BucketRow, CHECKPOINT_KEY, Checkpoint, ExtentRow, FileId, MERGED, Share, UNLISTED,
};

/// What the rows of `meta` say, in memory. Changed only through [`Changes`].
#[derive(Default)]
pub(crate) struct Catalogue {
    pub buckets: BTreeMap<BucketId, BucketRow>,
    pub checkpoint: Checkpoint,
    /// Highest bucket number ever used per class, so that a reader can never meet another bucket under an old name.
    highest: BTreeMap<RetentionClass, u32>,
    /// Number of the file that is made next of what is left of others.
    pub next_merged: u64,
    /// Since when files are to be copied together.
    pub copies_since: Option<Instant>,
    /// Files that could not be copied, to be left alone until the next start.
    pub spoiled: BTreeSet<(BucketId, u64)>,
}

impl Catalogue {
    pub(crate) fn empty() -> Catalogue {
        Catalogue { next_merged: MERGED, ..Catalogue::default() }
    }

    pub(crate) fn load(engine: &Engine) -> Result<Catalogue, StoreError> {
        let mut catalogue = Catalogue::empty();
        let bad = || corrupt(engine.path(), "a bucket or checkpoint row has an unknown shape");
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
            let highest = catalogue.highest.entry(id.class).or_default();
            *highest = id.number.max(*highest);
            let last = row.files.keys().next_back().map_or(0, |file| file + 1);
            catalogue.next_merged = catalogue.next_merged.max(last);
        }
        Ok(catalogue)
    }

    /// All data files.
    pub(crate) fn files(&self) -> impl Iterator<Item = FileId> + '_ {
        self.buckets.iter().flat_map(|(id, row)| row.files.keys().map(|file| (*id, *file)))
    }

    /// Whether the bucket takes no more data.
    pub(crate) fn is_closed(&self, id: BucketId, row: &BucketRow) -> bool {
        row.sealed || self.newest(id.class) != Some(id)
    }

    /// The bucket of `class` that was made last.
    pub(crate) fn newest(&self, class: RetentionClass) -> Option<BucketId> {
        let of_class = BucketId { class, number: 0 }..=BucketId { class, number: u32::MAX };
        self.buckets.range(of_class).next_back().map(|(id, _)| *id)
    }

    /// The bucket of `class` that takes data, with room by the size limit; made if need be.
    pub(crate) fn active(
        &mut self,
        engine: &Engine,
        changes: &mut Changes,
        class: RetentionClass,
        limit: u64,
    ) -> Result<BucketId, StoreError> {
        if let Some(id) = self.newest(class) {
            let row = changes.bucket(self, id);
            if !row.sealed && row.total() < limit {
                return Ok(id);
            }
            row.sealed = true;
        }
        let number = self.highest.get(&class).map_or(0, |n| n + 1);
        let id = BucketId { class, number };
        let made = engine.db.create_cf(id.name(), &engine.data_options);
        made.map_err(|e| millrace_kv::rocks::write_failed(engine.path(), &e))?;
        self.highest.insert(class, number);
        self.buckets.insert(id, BucketRow::default());
        // Even an empty bucket has its row: a column family without one is taken for the trace of a crash.
        changes.bucket(self, id);
        Ok(id)
    }
}

/// Lists the files of buckets whose rows do not: they were written by an earlier version. Looks at every extent.
fn list_files(engine: &Engine, buckets: &mut BTreeMap<BucketId, BucketRow>) -> Result<(), StoreError> {
    let mut unlisted = BTreeMap::new();
    for (id, row) in buckets.iter_mut() {
        if let Some(sums) = row.files.remove(&UNLISTED) {
            row.files = contents(engine, *id)?.into_iter().map(|file| (file, Share::default())).collect();
            unlisted.insert(*id, sums);
        }
    }
    if unlisted.is_empty() {
        return Ok(());
    }
    engine.scan(META, b"X", b"Y", &mut |_, value| {
        let row =
            ExtentRow::decode(value).ok_or_else(|| corrupt(engine.path(), "an extent row has an unknown shape"))?;
        let bucket = unlisted.get(&row.bucket).and_then(|_| buckets.get_mut(&row.bucket));
        if let Some(share) = bucket.and_then(|bucket| bucket.files.get_mut(&row.file)) {
            share.total += row.bytes();
            share.live += row.bytes();
        }
        Ok(true)
    })?;
    for (id, sums) in unlisted {
        let Some(row) = buckets.get_mut(&id) else { continue };
        // Nothing tells which of them holds what can no longer be reached.
        let dead = sums.total.saturating_sub(row.live()) / row.files.len().max(1) as u64;
        row.files.values_mut().for_each(|share| share.total += dead);
    }
    Ok(())
}

/// The files that have a list of their extents.
fn contents(engine: &Engine, id: BucketId) -> Result<Vec<u64>, StoreError> {
    let mut files = Vec::new();
    let from = schema::contents_key(id, 0);
    engine.scan(META, &from, &schema::contents_key(id, UNLISTED), &mut |key, _| {
        files.extend(key.last_chunk::<8>().map(|b| u64::from_be_bytes(*b)));
        Ok(true)
    })?;
    Ok(files)
}

/// Rows to be written together, and what the catalogue says once they are.
#[derive(Default)]
pub(crate) struct Changes {
    pub batch: WriteBatch,
    buckets: BTreeMap<BucketId, BucketRow>,
    checkpoint: Option<Checkpoint>,
}

impl Changes {
    /// The row of a bucket, to be changed.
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

    /// Writes everything in one step, then changes the catalogue.
    pub(crate) fn commit(mut self, engine: &Engine, catalogue: &mut Catalogue, sync: bool) -> Result<(), StoreError> {
        let buckets = std::mem::take(&mut self.buckets);
        for (id, row) in &buckets {
            self.put(engine, &id.key(b'B'), &row.encode())?;
        }
        if let Some(checkpoint) = self.checkpoint {
            self.put(engine, CHECKPOINT_KEY, &checkpoint.encode())?;
        }
        engine.write(self.batch, sync)?;
        catalogue.buckets.extend(buckets);
        catalogue.checkpoint = self.checkpoint.unwrap_or(catalogue.checkpoint);
        Ok(())
    }
}
