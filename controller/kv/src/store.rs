//! A small key-value store with its own RocksDB, for the Raft log.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rocksdb::{Cache, ReadOptions, WriteBatch};

use crate::api::{Kv, KvBatch, KvOp};
use crate::error::{StoreError, corrupt};
use crate::rocks::{Db, base_options, disk_space, open_failed, read_failed, scan_rows, state_options};
use crate::sync_ledger::{LedgerState, SyncLedger};

/// Keys that start with two `0xff` bytes are reserved.
pub struct KvStore {
    db: Db,
    ledger: SyncLedger,
    path: PathBuf,
}

const MARK: &str = "SYNCED";
/// Earlier releases wrote RocksDB's sequence number here on a clean close.
const CLOSED: &str = "CLOSED";

/// A memtable of this size holds the Raft log between two snapshots.
const KV_WRITE_BUFFER: usize = 2 << 20;
const KV_CACHE: usize = 2 << 20;
/// Writes are refused below this many free bytes, because RocksDB recovers badly from a full disk.
const KV_RESERVE: u64 = 8 << 20;

/// The metadata holds password hashes and secrets. Earlier releases left its directory readable by everyone.
fn create_private_dir(path: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(path)?;
    match std::fs::set_permissions(path, Permissions::from_mode(0o700)) {
        // The directory belongs to another user, or the file system has no modes.
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) => {
            tracing::warn!(path = %path.display(), %error, "failed to make the metadata directory private; restrict its volume");
            Ok(())
        }
        result => result,
    }
}

impl KvStore {
    /// Opens or creates the store in directory `path`; refused if another process has it open.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if a synced write is gone. The directory is then unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<KvStore, StoreError> {
        let path = path.as_ref();
        create_private_dir(path)
            .map_err(|e| StoreError::Refused { path: path.display().to_string(), what: e.to_string() })?;
        let o = options();
        let state = inspect(path)?;
        let db = Db::open(&o, path).map_err(|e| open_failed(path, &e))?;
        // A leftover is still a lower bound.
        let _ = std::fs::remove_file(path.join(CLOSED));
        Ok(KvStore { db, ledger: SyncLedger::start(path, &path.join(MARK), &state)?, path: path.to_owned() })
    }

    /// Checks, without changing a file, that the store in `path` has every synced write and valid checksums.
    pub fn verify(path: impl AsRef<Path>) -> Result<(), StoreError> {
        inspect(path.as_ref()).map(drop)
    }
}

fn options() -> rocksdb::Options {
    let mut options = base_options(KV_WRITE_BUFFER);
    state_options(&mut options, KV_WRITE_BUFFER, &Cache::new_lru_cache(KV_CACHE));
    options.set_max_open_files(64);
    options
}

/// Opens the database read-only: a writable open would continue after damage, and a restored file would no longer fit.
fn inspect(path: &Path) -> Result<LedgerState, StoreError> {
    let marked = LedgerState::marked(&path.join(MARK));
    let closed = std::fs::read_to_string(path.join(CLOSED)).ok().and_then(|text| text.parse::<u64>().ok());
    let stored = if path.join("CURRENT").exists() {
        Some(Db::open_for_read_only(&options(), path, false).map_err(|e| open_failed(path, &e))?)
    } else {
        None
    };
    let state = LedgerState::check(stored.as_ref(), marked).map_err(|e| read_failed(path, &e))?;
    if let Some(loss) = state.loss() {
        return Err(corrupt(path, loss));
    }

    let found = stored.as_ref().map_or(0, Db::latest_sequence_number);
    if let Some(last) = closed.filter(|last| found < *last) {
        return Err(corrupt(path, format!("RocksDB has only {found} of {last} writes: a file is damaged or missing")));
    }

    if let Some(db) = stored {
        scan_rows(db.raw_iterator(), &[], &mut |_, _| Ok(true), |e| read_failed(path, e))?;
    }
    Ok(state)
}

impl Drop for KvStore {
    fn drop(&mut self) {
        // Extends the ledger over the unsynced writes. After a failure the next start treats this as a crash.
        let _ = self.write(KvBatch::default(), true);
    }
}

impl Kv for KvStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.db.get(key).map_err(|e| read_failed(&self.path, &e))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        if from >= to {
            return Ok(());
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        scan_rows(self.db.raw_iterator_opt(options), from, &mut |k, v| Ok(visit(k, v)), |e| read_failed(&self.path, e))
    }

    /// [`StoreError::Full`] means that nothing was written, and the write can be retried.
    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
        let (_, free) = disk_space(&self.path).unwrap_or((0, u64::MAX));
        if free < KV_RESERVE {
            return Err(StoreError::Full { path: self.path.display().to_string(), free, needed: KV_RESERVE });
        }

        let mut out = WriteBatch::default();
        for op in batch.ops {
            match op {
                KvOp::Put(key, value) => out.put(key, value),
                KvOp::Delete(key) => out.delete(key),
                KvOp::DeleteRange(from, to) if from < to => out.delete_range(from, to),
                KvOp::DeleteRange(..) => {}
            }
        }

        // After any failure here, even a full disk, the outcome of the write is unknown.
        self.ledger
            .write(&self.db, out, durable)
            .map_err(|e| StoreError::Poisoned { path: self.path.display().to_string(), what: e.to_string() })
    }
}
