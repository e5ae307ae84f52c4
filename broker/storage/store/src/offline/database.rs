//! Opens the rows of a stopped store: in place, or else from a temporary database that needs no MANIFEST.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use millrace_kv::rocks::{Db, read_failed};
use millrace_kv::{StoreError, refused};
use rocksdb::Options;
use tempfile::TempDir;

use super::wal;
use crate::db::catalogue::Catalogue;
use crate::db::engine::{Access, Engine, META, ROWS};
use crate::options::Expect;
use crate::recovery::inspect;

/// Added to the numbers of the store's files, to keep them apart from those of the new database.
const FILE_NUMBER_SHIFT: u64 = 1000;

pub(super) struct Database {
    /// Dropped before its directory.
    pub engine: Arc<Engine>,
    rebuilt_in: Option<TempDir>,
}

impl Database {
    /// # Errors
    /// [`StoreError::Corrupt`] if RocksDB lacks a synced write or a file.
    pub(super) fn open(store: &Path) -> Result<Database, StoreError> {
        let engine = inspect::open_existing(store, Access::Read, Expect::Intact)?.ok_or(StoreError::Closed)?;
        inspect::check_ledger(store, Some(&engine))?;
        engine.family(META)?;
        engine.family(ROWS)?;

        let files = engine.db.live_files().map_err(|e| read_failed(engine.path(), &e))?;
        for sst in files.iter() {
            inspect::check_size(&engine, sst)?;
        }
        // If a block of `meta` is damaged, a rebuild would drop its whole file.
        if let Ok(catalogue) = Catalogue::load(&engine) {
            inspect::check_manifest(&engine, &catalogue, &files)?;
        }
        Ok(Database { engine: Arc::new(engine), rebuilt_in: None })
    }

    /// Collects the rows of all readable SSTs and WALs. The result has no buckets, and may lack rows.
    pub(super) fn rebuild(store: &Path) -> Result<Database, StoreError> {
        let dir = repair_copy(&store.join("db")).map_err(|error| {
            refused(
                store,
                format!("failed to rebuild the index: {error}; check the permissions, and the space in TMPDIR"),
            )
        })?;
        let (engine, _) = Engine::open(dir.path(), Access::Read)?;
        Ok(Database { engine: Arc::new(engine), rebuilt_in: Some(dir) })
    }

    pub(super) fn is_rebuilt(&self) -> bool {
        self.rebuilt_in.is_some()
    }
}

fn repair_copy(source: &Path) -> Result<TempDir, Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let mut options = Options::default();
    options.create_if_missing(true);

    // RocksDB's repair replays the WAL only into column families that have an SST. Their ids follow from this order.
    let db = Db::open(&options, dir.path())?;
    for name in [META, ROWS] {
        db.create_cf(name, &options)?;
        let family = db.cf_handle(name).ok_or("a new column family is missing")?;
        db.put_cf(&family, b"", b"")?;
        db.flush_cf(&family)?;
    }
    drop(db);

    for entry in fs::read_dir(source).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some((number, extension)) = name.to_str().and_then(|name| name.split_once('.')) else { continue };
        let Ok(number) = number.parse::<u64>() else { continue };

        let target = dir.path().join(format!("{:06}.{extension}", number.saturating_add(FILE_NUMBER_SHIFT)));
        match extension {
            // The repair skips data files, because they name no column family.
            "sst" => std::os::unix::fs::symlink(std::path::absolute(entry.path())?, target)?,
            "log" => fs::write(target, wal::corrected(fs::read(entry.path())?))?,
            _ => {}
        }
    }

    Db::repair(&options, dir.path())?;
    Ok(dir)
}
