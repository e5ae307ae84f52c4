//! Detects synced writes that RocksDB lost.
//!
//! RocksDB takes a damaged WAL record for the torn end of a crash and drops everything after it, and it ignores a missing
//! WAL. Its sequence number does not reveal either, because the manifest also advances it. So synced writes are
//! numbered. Each one updates the row of the current run and then a [`SyncMark`]. The rows must cover every number from
//! 1 to the mark.
//!
//! ```text
//! default column family:  ff ff ‖ first number of the run u64  →  last number of the run u64     big endian
//! ```

use std::ops::RangeInclusive;
use std::path::Path;

use parking_lot::Mutex;
use rocksdb::{Direction, IteratorMode, WriteBatch, WriteOptions};

use crate::error::StoreError;
use crate::rocks::Db;
use crate::sync_mark::SyncMark;

const PREFIX: [u8; 2] = [0xff, 0xff];

/// Which synced writes a database still has.
#[derive(Debug, Default)]
pub struct LedgerState {
    last: u64,
    /// The first range of lost writes.
    missing: Option<RangeInclusive<u64>>,
}

impl LedgerState {
    /// The highest number in the mark at `path`. Read it before opening the database.
    pub fn marked(path: &Path) -> u64 {
        SyncMark::read(path).map_or(0, |[last, ..]| last)
    }

    /// Compares the rows of `db`, or of a missing database, with the mark.
    pub fn check(db: Option<&Db>, marked: u64) -> Result<LedgerState, rocksdb::Error> {
        let mut state = LedgerState::default();
        for row in db.into_iter().flat_map(|db| db.iterator(IteratorMode::From(&PREFIX, Direction::Forward))) {
            let (key, value) = row?;
            let (Some(first), Some(last)) = (key.last_chunk(), value.last_chunk()) else { continue };
            state.expect(u64::from_be_bytes(*first).saturating_sub(1));
            state.last = state.last.max(u64::from_be_bytes(*last));
        }
        state.expect(marked);
        Ok(state)
    }

    fn expect(&mut self, last: u64) {
        if self.last < last {
            self.missing.get_or_insert(self.last + 1..=last);
            self.last = last;
        }
    }

    /// Describes the loss, if there is one.
    pub fn loss(&self) -> Option<String> {
        let (first, last) = self.missing.clone()?.into_inner();
        Some(format!(
            "RocksDB lost synced writes {first} to {last} of {}: a *.log or MANIFEST file is damaged or missing",
            self.last
        ))
    }
}

/// Numbers the synced writes of one run.
pub struct SyncLedger {
    mark: SyncMark,
    first: u64,
    /// Held across the write, so that the WAL has the numbers in order.
    last: Mutex<u64>,
}

impl SyncLedger {
    /// `db` is the database's directory. Its WAL is synced first, because after a process crash `state` may include
    /// writes that are only in the page cache.
    pub fn start(db: &Path, mark: &Path, state: &LedgerState) -> Result<SyncLedger, StoreError> {
        let files = std::fs::read_dir(db).into_iter().flatten().flatten().map(|entry| entry.path());
        for wal in files.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
            match std::fs::File::open(&wal).and_then(|file| file.sync_data()) {
                // RocksDB deletes obsolete files in the background.
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(StoreError::Poisoned { path: wal.display().to_string(), what: error.to_string() });
                }
                _ => {}
            }
        }

        let first = state.last + 1;
        Ok(SyncLedger { mark: SyncMark::create(mark, [state.last, 0, 0])?, first, last: Mutex::new(state.last) })
    }

    pub fn write(&self, db: &Db, mut batch: WriteBatch, sync: bool) -> Result<(), rocksdb::Error> {
        if !sync {
            return db.write(batch);
        }
        let mut last = self.last.lock();
        batch.put([&PREFIX[..], &self.first.to_be_bytes()].concat(), (*last + 1).to_be_bytes());
        let mut options = WriteOptions::default();
        options.set_sync(true);
        db.write_opt(batch, &options)?;
        *last += 1;
        self.mark.set([*last, 0, 0]);
        Ok(())
    }
}
