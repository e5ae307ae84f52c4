//! Checks, without changing a file, that a store still holds everything that it synced.
//!
//! This runs before every writable open. Data files are checked for presence and size only, so that the time does not
//! grow with the stored bytes; their checksums are verified on read.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::path::Path;

use millrace_kv::rocks::read_failed;
use millrace_kv::sync_ledger::LedgerState;
use millrace_kv::{StoreError, corrupt, refused};
use rocksdb::LiveFile;

use crate::db::catalogue::Catalogue;
use crate::db::data_files::file_number;
use crate::db::engine::{Access, Engine, META};
use crate::disk::directory::VERIFY_MARK;
use crate::journal::scan::{self, Scan};
use crate::options::{Expect, StoreOptions};

/// The [`millrace_kv::sync_ledger`]'s mark. It lies outside `db`, so that it outlives that directory.
pub(crate) const DB_MARK: &str = "SYNCED_DB";

/// Up to this size, the SSTs of `meta` and `rows` are verified at every open.
const QUICK_VERIFY_BYTES: usize = 2 << 20;

/// The input of recovery.
pub(crate) struct Inspection {
    pub ledger: LedgerState,
    pub catalogue: Catalogue,
    pub journal: Scan,
}

/// # Errors
/// [`StoreError::Corrupt`] if data is lost.
pub(crate) fn inspect(path: &Path, options: &StoreOptions) -> Result<Inspection, StoreError> {
    let engine = open_existing(path, Access::Read, options.expect)?;
    let ledger = check_ledger(path, engine.as_ref())?;
    // A first start that was interrupted leaves a database without column families.
    let catalogue = match engine.filter(|engine| engine.family(META).is_ok()) {
        Some(engine) => {
            let catalogue = Catalogue::load(&engine)?;
            let files = engine.db.live_files().map_err(|e| read_failed(engine.path(), &e))?;
            for sst in files.iter() {
                check_size(&engine, sst)?;
            }
            check_manifest(&engine, &catalogue, &files)?;
            let index = files.iter().filter(|sst| !sst.column_family_name.starts_with("d."));
            let index_bytes: usize = index.map(|sst| sst.size).sum();
            if (1..=QUICK_VERIFY_BYTES).contains(&index_bytes) || path.join(VERIFY_MARK).exists() {
                engine.verify_index(&[0xff])?;
            }
            catalogue
        }
        None => Catalogue::empty(),
    };

    let mut journal = scan::scan(path, options, catalogue.checkpoint)?;
    if let Some(loss) = journal.loss.take() {
        return Err(loss);
    }
    Ok(Inspection { ledger, catalogue, journal })
}

/// `None` if the store is new.
pub(crate) fn open_existing(path: &Path, access: Access, expect: Expect) -> Result<Option<Engine>, StoreError> {
    let db = path.join("db");
    let current = path.join("db/CURRENT");
    if current.try_exists().map_err(|error| refused(&db, format!("cannot read the database: {error}")))? {
        return Ok(Some(Engine::open(&db, access)?.0));
    }
    if expect == Expect::Intact || LedgerState::marked(&path.join(DB_MARK)) > 0 {
        return Err(corrupt(&current, "the store was used before, but this file is missing"));
    }
    Ok(None)
}

pub(crate) fn check_ledger(path: &Path, engine: Option<&Engine>) -> Result<LedgerState, StoreError> {
    let db = path.join("db");
    let marked = LedgerState::marked(&path.join(DB_MARK));
    let ledger = LedgerState::check(engine.map(|e| &e.db), marked).map_err(|e| read_failed(&db, &e))?;
    if let Some(loss) = ledger.loss() {
        return Err(corrupt(&db, loss));
    }
    Ok(ledger)
}

pub(crate) fn check_size(engine: &Engine, sst: &LiveFile) -> Result<(), StoreError> {
    let path = engine.path().join(sst.name.trim_start_matches('/'));
    match std::fs::metadata(&path).map(|file| file.len()) {
        Ok(size) if size == sst.size as u64 => Ok(()),
        Ok(size) => Err(corrupt(&path, format!("the file has {size} bytes instead of {}", sst.size))),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(corrupt(&path, "the file is missing")),
        Err(error) => Err(refused(&path, error.to_string())),
    }
}

/// Every data file with live batches is in the manifest.
pub(crate) fn check_manifest(engine: &Engine, catalogue: &Catalogue, files: &[LiveFile]) -> Result<(), StoreError> {
    let present: HashSet<_> = files.iter().map(|sst| (sst.column_family_name.as_str(), file_number(sst))).collect();
    for (bucket, row) in &catalogue.buckets {
        let name = bucket.name();
        let mut live = row.files.iter().filter(|(_, size)| size.live > 0).map(|(number, _)| *number);
        if let Some(number) = live.find(|number| !present.contains(&(&name, Some(*number)))) {
            let what = format!("the MANIFEST file is damaged: it lacks data file {number} of {name}");
            return Err(corrupt(engine.path(), what));
        }
    }
    Ok(())
}
