//! Reads a stopped store, damaged or not, without changing it.
//!
//! The extent rows say which batches are live; see `live_batches.rs`. The journal is replayed on top, past any damage.
//! Memory: about 100 bytes per batch, 200 more per batch of a scanned data file, and the journal.

mod batch;
mod data_files;
mod database;
mod group;
mod journal;
mod live_batches;
mod sst_index;
mod stored;
mod wal;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::{Kv, KvBatch, StoreError, corrupt};
use parking_lot::Mutex;

use crate::api::{PlogId, RetentionClass};
use crate::db::engine::ROWS;
use crate::db::read::read_batch;
use crate::disk::io::ReadOnlyIo;
use crate::disk::{directory, format};
use crate::journal::scan;
use crate::options::{Expect, StoreOptions};
use crate::recovery::inspect;
use crate::rows::{ErasureRow, ExtentRow, Places};
use data_files::{BatchKey, DataFiles};
use database::Database;
use journal::Replay;
use stored::Source;
pub use stored::{StoredBatch, StoredLog};

/// The result of reading a batch.
#[derive(Debug)]
pub enum Salvaged {
    Intact(Bytes),
    /// A running store cannot read the batch, but these bytes match its CRC.
    Recovered {
        bytes: Bytes,
        damage: StoreError,
    },
    /// One byte was changed to match the CRC. If the damage was larger, the result can be wrong.
    Corrected {
        bytes: Bytes,
        damage: StoreError,
    },
    /// `remains` are the damaged bytes; empty if none were found.
    Lost {
        remains: Bytes,
        damage: StoreError,
    },
}

pub struct OfflineStore {
    pub logs: BTreeMap<PlogId, StoredLog>,
    /// Damage found without reading the batches.
    pub problems: Vec<StoreError>,
    /// The end of each log at the checkpoint. `None` if the index is incomplete.
    indexed_ends: Option<BTreeMap<PlogId, i64>>,
    has_whole_journal: bool,
    path: PathBuf,
    db: Database,
    data_files: Mutex<DataFiles>,
    _lock: Option<File>,
}

impl OfflineStore {
    /// # Errors
    /// The store is in use, has a newer format, or cannot be accessed. Damage is listed in `problems` instead.
    pub fn open(path: &Path) -> Result<OfflineStore, StoreError> {
        let _lock = directory::claim_read_only(path)?;
        let options = StoreOptions { expect: Expect::Intact, io: Arc::new(ReadOnlyIo), ..StoreOptions::default() };
        let mut problems = Vec::new();
        record_damage(&mut problems, format::read(path))?;
        record_damage(&mut problems, inspect::inspect(path, &options))?;

        let mut files = DataFiles::default();
        let db = match record_damage(&mut problems, Database::open(path))? {
            Some(db) => db,
            None => {
                files.add_all(path)?;
                Database::rebuild(path)?
            }
        };
        record_damage(&mut problems, db.engine.verify_index(&[0xff]))?;

        let indexed = record_damage(&mut problems, live_batches::from_index(path, &db, &files))?;
        let indexed_ends = indexed.as_ref().map(|(logs, _)| logs.iter().map(|(id, log)| (*id, log.end)).collect());
        let (mut logs, replay) = match indexed {
            Some((logs, checkpoint)) => {
                let scan = scan::scan(path, &options, checkpoint)?;
                let end_group = match scan.loss {
                    Some(loss) => Err(loss),
                    None => Ok(scan.next_group),
                };
                let end_group = record_damage(&mut problems, end_group)?;
                let first_group = Some(checkpoint.next_group);
                (logs, Replay { first_segment: checkpoint.next_segment, first_group, end_group })
            }
            None => {
                let what = "part of the index is lost, so records that compaction had removed may return";
                problems.push(corrupt(&path.join("db"), what));
                files.add_all(path)?;
                let (logs, first_segment) = live_batches::from_files(&db.engine, &files);
                (logs, Replay { first_segment, first_group: None, end_group: None })
            }
        };

        let has_whole_journal = replay.apply(path, &mut logs)?;
        for log in logs.values_mut() {
            log.batches.retain(|batch| batch.meta.last_offset >= log.start);
        }

        let data_files = Mutex::new(files);
        Ok(OfflineStore { logs, problems, indexed_ends, has_whole_journal, path: path.into(), db, data_files, _lock })
    }

    /// Whether the rows are current. Otherwise `logs` may have dead batches.
    pub fn has_whole_index(&self) -> bool {
        self.indexed_ends.is_some()
    }

    /// Whether every synced journal frame is known. Otherwise any log may have had batches after its `end`.
    pub fn has_whole_journal(&self) -> bool {
        self.has_whole_journal
    }

    /// The offset below which every batch of the log is listed, so that a gap between offsets is no loss.
    pub fn listed_until(&self, log: PlogId) -> i64 {
        match &self.indexed_ends {
            Some(_) if self.has_whole_journal => i64::MAX,
            Some(ends) => ends.get(&log).copied().unwrap_or(0),
            None => 0,
        }
    }

    /// Reads a batch and verifies its checksum. Fails if it cannot be recovered.
    pub fn read(&self, log: PlogId, batch: &StoredBatch) -> Result<Bytes, StoreError> {
        match self.salvage(log, batch)? {
            Salvaged::Intact(bytes) | Salvaged::Recovered { bytes, .. } | Salvaged::Corrected { bytes, .. } => {
                Ok(bytes)
            }
            Salvaged::Lost { damage, .. } => Err(damage),
        }
    }

    /// Reads a batch, and recovers it if it is damaged.
    ///
    /// # Errors
    /// A file cannot be accessed.
    pub fn salvage(&self, log: PlogId, batch: &StoredBatch) -> Result<Salvaged, StoreError> {
        let last_offset = batch.meta.last_offset;
        let mut files = self.data_files.lock();
        let (copies, damage) = match &batch.source {
            Source::Journal(frame) if frame.is_intact => return Ok(Salvaged::Intact(frame.body.clone())),
            Source::Journal(frame) => {
                (vec![frame.body.clone()], corrupt(&frame.segment, "the batch fails its checksum"))
            }
            Source::Scanned(file) => {
                let key = BatchKey { file: *file, log, last_offset };
                (files.copies(key)?, corrupt(&self.path.join("db"), "no data file has an intact copy"))
            }
            &Source::Extent((bucket, file), place) => {
                let places = place.map(|place| Places { of_batches: vec![place], journal_bucket: None });
                let row = ExtentRow { bucket, file, batches: vec![batch.meta], places };
                let what = match read_batch(&self.db.engine, log, &row, 0) {
                    Err(StoreError::Corrupt { what, .. }) => what,
                    read => return Ok(Salvaged::Intact(read?)),
                };
                let path = self.db.engine.path_of((bucket, file));
                files.add(&path)?;
                (files.copies(BatchKey { file, log, last_offset })?, corrupt(&path, what))
            }
        };

        let class = self.logs.get(&log).map_or(RetentionClass::Forever, |log| log.class);
        Ok(match batch::recover(batch.meta, class, &copies) {
            Some(bytes) if matches!(batch.source, Source::Scanned(_)) && copies.contains(&bytes) => {
                Salvaged::Intact(bytes)
            }
            Some(bytes) if batch::is_corrected(&bytes, &copies) => Salvaged::Corrected { bytes, damage },
            Some(bytes) => Salvaged::Recovered { bytes, damage },
            None => Salvaged::Lost { remains: copies.into_iter().next().unwrap_or_default(), damage },
        })
    }
}

/// Adds damage to `problems`, and passes other errors on.
fn record_damage<T>(problems: &mut Vec<StoreError>, result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error @ StoreError::Corrupt { .. }) => {
            if problems.iter().all(|known| known.to_string() != error.to_string()) {
                problems.push(error);
            }
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// The logs' rows, as far as they are readable.
impl Kv for OfflineStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        // A rebuilt database has lost the order of its files, so only an iterator finds the newest value for certain.
        let mut found = None;
        self.scan(key, &[key, &[0]].concat(), &mut |_, value| {
            found = Some(value.to_vec());
            false
        })?;
        Ok(found)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        self.db.engine.scan(ROWS, from, to, &mut |k, v| Ok(visit(k, v)))
    }

    fn write(&self, _: KvBatch, _: bool) -> Result<(), StoreError> {
        Err(StoreError::Closed)
    }
}

/// Parses arbitrary bytes as a journal segment, a data file, a WAL and a row.
#[doc(hidden)]
pub fn fuzz_segment(bytes: &[u8]) {
    for segment in [Bytes::copy_from_slice(bytes), journal::with_valid_header(bytes)] {
        std::hint::black_box(journal::replay_bytes(&segment));
        std::hint::black_box(data_files::find_batches(&segment));
    }
    if let Some(meta) = crate::journal::frame::batch_meta(bytes) {
        std::hint::black_box(batch::recover(meta, RetentionClass::Compact, &[Bytes::copy_from_slice(bytes)]));
    }
    std::hint::black_box((ExtentRow::decode(bytes), ErasureRow::decode(bytes)));
    std::hint::black_box((wal::corrected(bytes.to_vec()), millrace_kv::sync_mark::decode(bytes)));
}
