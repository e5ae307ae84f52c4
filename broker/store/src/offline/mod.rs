//! Reads a stopped store, damaged or not, without changing it.
//!
//! If RocksDB's rows are intact they say which batches exist. Otherwise the data files are scanned. The journal is
//! replayed on top, past any damage. Memory: about 64 bytes per batch, plus the journal.

mod data_files;
mod journal;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::rocks::read_failed;
use millrace_kv::{Kv, KvBatch, StoreError, corrupt};

use crate::api::{BatchMeta, PlogId, RetentionClass};
use crate::db::catalogue::Catalogue;
use crate::db::damage::read_batch;
use crate::db::engine::{Access, Engine, ROWS};
use crate::db::index;
use crate::disk::directory;
use crate::disk::io::ReadOnlyIo;
use crate::journal::scan;
use crate::options::{Expect, StoreOptions};
use crate::recovery::{inspect, restore};
use crate::schema::{Checkpoint, ExtentRow, FileId};
use data_files::DataFiles;
#[doc(hidden)]
pub use journal::fuzz_segment;

/// A batch that the store holds or should hold.
#[derive(Debug, Clone)]
pub struct StoredBatch {
    pub meta: BatchMeta,
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    /// Referenced by an extent row.
    Extent(FileId),
    /// Found by scanning the data file with this number.
    Scanned(u64),
    Journal(Box<Result<Bytes, StoreError>>),
}

#[derive(Debug, Clone)]
pub struct StoredLog {
    pub class: RetentionClass,
    pub start: i64,
    /// The highest end that is known.
    pub end: i64,
    /// In offset order.
    pub batches: Vec<StoredBatch>,
}

impl StoredLog {
    fn new(class: RetentionClass, start: i64) -> StoredLog {
        StoredLog { class, start, end: start, batches: Vec::new() }
    }
}

type Logs = BTreeMap<PlogId, StoredLog>;

pub struct OfflineStore {
    pub logs: BTreeMap<PlogId, StoredLog>,
    /// Damage found without reading the batches. If there is any, a gap between offsets is a loss.
    pub problems: Vec<StoreError>,
    engine: Option<Engine>,
    data_files: Option<DataFiles>,
    _lock: Option<File>,
}

impl OfflineStore {
    /// # Errors
    /// The store is in use, has a newer format, or cannot be accessed. Damage is listed in `problems` instead.
    pub fn open(path: &Path) -> Result<OfflineStore, StoreError> {
        let _lock = directory::claim_read_only(path)?;
        let options = StoreOptions { expect: Expect::Intact, io: Arc::new(ReadOnlyIo), ..StoreOptions::default() };
        let mut store = OfflineStore { logs: Logs::new(), problems: Vec::new(), engine: None, data_files: None, _lock };
        store.record_damage(directory::check_format(path))?;
        store.record_damage(inspect::inspect(path, &options))?;
        store.engine = store.record_damage(inspect::open_existing(path, Access::Salvage, Expect::Intact))?.flatten();
        let indexed = store.engine.as_ref().map(|engine| read_index(path, engine)).transpose();
        let (first_segment, end_group) = match store.record_damage(indexed)?.flatten() {
            Some((logs, checkpoint)) => {
                store.logs = logs;
                let scan = scan::scan(path, &options, checkpoint)?;
                let intact = store.record_damage(scan.loss.map_or(Ok(()), Err))?.is_some();
                (checkpoint.next_segment, if intact { scan.next_group } else { u64::MAX })
            }
            None => {
                // Even stale rows give useful log start offsets.
                store.logs = store.engine.as_ref().and_then(|engine| heads(engine).ok()).unwrap_or_default();
                let files = store.data_files.insert(DataFiles::open(&path.join("db"))?);
                (files.scan(&mut store.logs), u64::MAX)
            }
        };
        journal::replay(&path.join("journal"), (first_segment, end_group), &mut store.logs)?;
        for log in store.logs.values_mut() {
            log.batches.retain(|batch| batch.meta.last_offset >= log.start);
        }
        Ok(store)
    }

    /// Records damage, and passes other errors on.
    fn record_damage<T>(&mut self, result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
        match result {
            Err(error @ StoreError::Corrupt { .. }) => {
                if self.problems.iter().all(|known| known.to_string() != error.to_string()) {
                    self.problems.push(error);
                }
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// Reads a batch and verifies its checksum.
    pub fn read(&self, log: PlogId, batch: &StoredBatch) -> Result<Bytes, StoreError> {
        match (&batch.source, &self.engine, &self.data_files) {
            (Source::Journal(body), ..) => (**body).clone(),
            (Source::Extent((bucket, file)), Some(engine), _) => {
                let row = ExtentRow { bucket: *bucket, file: *file, batches: Vec::new() };
                read_batch(engine, log, &row, &batch.meta).map(Bytes::from).map_err(|error| match error {
                    StoreError::Corrupt { what, .. } => corrupt(&engine.path_of((*bucket, *file)), what),
                    other => other,
                })
            }
            (Source::Scanned(file), _, Some(files)) => files.read(*file, log, batch.meta.last_offset),
            (Source::Extent(_) | Source::Scanned(_), ..) => Err(StoreError::Closed),
        }
    }
}

/// The logs' rows, as far as they are readable.
impl Kv for OfflineStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine.as_ref().ok_or(StoreError::Closed)?.get(ROWS, key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        self.engine.as_ref().ok_or(StoreError::Closed)?.scan(ROWS, from, to, &mut |k, v| Ok(visit(k, v)))
    }

    fn write(&self, _: KvBatch, _: bool) -> Result<(), StoreError> {
        Err(StoreError::Closed)
    }
}

fn heads(engine: &Engine) -> Result<Logs, StoreError> {
    let logs = restore::load_heads(engine)?.into_iter().map(|(id, log)| {
        let state = log.state.lock();
        (id, StoredLog { end: state.end, ..StoredLog::new(log.class(), state.log_start) })
    });
    Ok(logs.collect())
}

/// The logs as of the checkpoint. Fails unless the rows are complete.
fn read_index(path: &Path, engine: &Engine) -> Result<(Logs, Checkpoint), StoreError> {
    inspect::check_ledger(path, Some(engine))?;
    engine.verify_index(&[0xff])?;
    let catalogue = Catalogue::load(engine)?;
    let files = engine.db.live_files().map_err(|e| read_failed(engine.path(), &e))?;
    inspect::check_manifest(engine, &catalogue, &files)?;
    let mut logs = heads(engine)?;
    for (id, log) in &mut logs {
        index::extents(engine, *id, log.start, &mut |_, row| {
            let source = Source::Extent((row.bucket, row.file));
            log.batches.extend(row.batches.iter().map(|meta| StoredBatch { meta: *meta, source: source.clone() }));
            Ok(true)
        })?;
    }
    Ok((logs, catalogue.checkpoint))
}
