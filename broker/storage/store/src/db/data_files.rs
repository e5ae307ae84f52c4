//! Adds data files to RocksDB, removes them, and opens them for reads that bypass it.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use millrace_kv::rocks::{Db, read_failed, write_failed};
use millrace_kv::{StoreError, corrupt};
use parking_lot::Mutex;
use rocksdb::{IngestExternalFileOptions, LiveFile};

use super::{file_system, page_cache};
use crate::rows::{BucketId, FileId, data_key};

/// The most descriptors that stay open between reads.
const MAX_OPEN: usize = 128;

/// Lock `tables` before `open`.
pub(crate) struct DataFiles {
    dir: PathBuf,
    /// The number in the name of each file. Read from the manifest at the first use.
    tables: Mutex<Option<HashMap<FileId, u64>>>,
    open: Mutex<OpenFiles>,
}

#[derive(Default)]
struct OpenFiles {
    /// With the value of `uses` at the last use.
    files: HashMap<FileId, (Arc<File>, u64)>,
    uses: u64,
}

impl DataFiles {
    pub(super) fn new(dir: &Path) -> DataFiles {
        DataFiles { dir: dir.to_owned(), tables: Mutex::default(), open: Mutex::default() }
    }

    /// Moves a finished file into its bucket, replacing any file with that number that a failure left. Durable with
    /// RocksDB's next synced write at the latest.
    pub(crate) fn ingest(&self, db: &Db, id: FileId, path: &Path) -> Result<(), StoreError> {
        self.unlink(db, id)?;
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        options.set_snapshot_consistency(false);

        // Files never overlap, so each fits the last level. RocksDB would otherwise check that by reading the next file,
        // and fail if that one is damaged.
        options.set_ingest_behind(true);

        let before = file_system::last_created_table();
        let family = self.family(db, id.0)?;
        db.ingest_external_file_cf_opts(&family, &options, vec![path]).map_err(|e| write_failed(path, &e))?;

        let created = file_system::last_created_table();
        let mut tables = self.tables.lock();
        match (tables.as_mut(), table_number(&created).filter(|_| created != before)) {
            (Some(tables), Some(number)) => drop(tables.insert(id, number)),
            _ => *tables = None,
        }
        Ok(())
    }

    /// Removes a file from its bucket, if present. Returns a descriptor that keeps its blocks allocated.
    pub(crate) fn remove(&self, db: &Db, id: FileId) -> Result<Option<File>, StoreError> {
        let file = self.path(db, id).ok().and_then(|path| OpenOptions::new().write(true).open(path).ok());
        self.unlink(db, id).map(|()| file)
    }

    /// RocksDB unlinks the file after its last reader finishes.
    fn unlink(&self, db: &Db, id: FileId) -> Result<(), StoreError> {
        let from = data_key(id.1, 0, 0);
        let to = data_key(id.1, u64::MAX, i64::MAX);
        db.delete_file_in_range_cf(&self.family(db, id.0)?, from, to).map_err(|e| write_failed(&self.dir, &e))?;

        let mut tables = self.tables.lock();
        if let Some(tables) = tables.as_mut() {
            tables.remove(&id);
        }
        self.open.lock().files.remove(&id);
        Ok(())
    }

    fn family<'a>(&self, db: &'a Db, bucket: BucketId) -> Result<Arc<rocksdb::BoundColumnFamily<'a>>, StoreError> {
        let name = bucket.name();
        db.cf_handle(&name).ok_or_else(|| corrupt(&self.dir, format!("column family {name} is missing")))
    }

    /// The data files in the manifest.
    pub(crate) fn list(&self, db: &Db) -> Result<Vec<FileId>, StoreError> {
        self.with_tables(db, |tables| tables.keys().copied().collect())
    }

    pub(crate) fn path(&self, db: &Db, id: FileId) -> Result<PathBuf, StoreError> {
        let number = self.with_tables(db, |tables| tables.get(&id).copied())?;
        let Some(number) = number else {
            return Err(corrupt(&self.dir, format!("data file {} of {} is missing", id.1, id.0.name())));
        };
        Ok(self.dir.join(format!("{number:06}.sst")))
    }

    fn with_tables<T>(&self, db: &Db, read: impl FnOnce(&HashMap<FileId, u64>) -> T) -> Result<T, StoreError> {
        let mut tables = self.tables.lock();
        if let Some(tables) = tables.as_ref() {
            return Ok(read(tables));
        }

        let files = db.live_files().map_err(|e| read_failed(&self.dir, &e))?;
        Ok(read(tables.insert(files.iter().filter_map(table_entry).collect())))
    }

    /// The file, if it is open already. Never blocks on disk.
    pub(super) fn get_open(&self, id: FileId) -> Option<Arc<File>> {
        let OpenFiles { files, uses } = &mut *self.open.lock();
        let (file, last_use) = files.get_mut(&id)?;
        *uses += 1;
        *last_use = *uses;
        Some(file.clone())
    }

    pub(super) fn open(&self, db: &Db, id: FileId) -> Result<Arc<File>, StoreError> {
        if let Some(file) = self.get_open(id) {
            return Ok(file);
        }

        let path = self.path(db, id)?;
        let file = Arc::new(File::open(&path).map_err(|error| open_failed(&path, &error))?);
        // The neighbours of a batch belong to other logs.
        page_cache::disable_readahead(&file);

        // The descriptor of a file that was removed meanwhile would keep its space.
        let tables = self.tables.lock();
        if tables.as_ref().is_some_and(|tables| tables.contains_key(&id)) {
            self.open.lock().insert(id, file.clone());
        }
        Ok(file)
    }
}

impl OpenFiles {
    fn insert(&mut self, id: FileId, file: Arc<File>) {
        if self.files.len() >= MAX_OPEN
            && let Some(oldest) = self.files.iter().min_by_key(|(_, (_, last_use))| *last_use).map(|(id, _)| *id)
        {
            self.files.remove(&oldest);
        }
        self.uses += 1;
        self.files.insert(id, (file, self.uses));
        debug_assert!(self.files.len() <= MAX_OPEN, "open data files are bounded");
    }
}

/// The number that the keys of a data file start with.
pub(crate) fn file_number(sst: &LiveFile) -> Option<u64> {
    sst.start_key.as_deref().and_then(<[u8]>::first_chunk).map(|bytes| u64::from_be_bytes(*bytes))
}

/// The number in a path such as `db/000012.sst`.
fn table_number(path: &str) -> Option<u64> {
    path.rsplit('/').next()?.strip_suffix(".sst")?.parse().ok()
}

fn table_entry(sst: &LiveFile) -> Option<(FileId, u64)> {
    Some(((BucketId::of_name(&sst.column_family_name)?, file_number(sst)?), table_number(&sst.name)?))
}

/// A lack of descriptors or memory passes, and must not start a repair.
fn open_failed(path: &Path, error: &std::io::Error) -> StoreError {
    let what = format!("cannot read: {error}");
    match error.raw_os_error() {
        Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM) => {
            StoreError::Refused { path: path.display().to_string(), what }
        }
        _ => corrupt(path, what),
    }
}
