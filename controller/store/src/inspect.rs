//! Checks, without changing a file, that a store still holds everything that it synced.
//!
//! This runs before every writable open. Data files are checked for presence and size only, so that the time does not
//! grow with the stored bytes; their checksums are verified on read.

use std::collections::HashSet;
use std::path::Path;

use crate::api::StoreError;
use crate::buckets::Catalogue;
use crate::directory::refused;
use crate::engine::{Engine, META, corrupt, read_failed};
use crate::journal::scan::{self, Scan};
use crate::options::{Expect, StoreOptions};
use crate::sync_ledger::LedgerState;

/// The [`crate::sync_ledger`]'s mark. It lies outside `db`, so that it outlives that directory.
pub(crate) const DB_MARK: &str = "SYNCED_DB";

/// What recovery continues from.
pub(crate) struct Inspection {
    pub ledger: LedgerState,
    pub catalogue: Catalogue,
    pub journal: Scan,
}

/// # Errors
/// [`StoreError::Corrupt`] if data is lost, unless the options expect that and recovery can continue without it.
pub(crate) fn inspect(path: &Path, options: &StoreOptions) -> Result<Inspection, StoreError> {
    let lost = |error: StoreError| match options.expect {
        Expect::Intact | Expect::IntactOrNew => Err(error),
        Expect::Loss => {
            tracing::error!(%error, "accepting the loss of data");
            Ok(())
        }
    };
    let db = path.join("db");
    let marked = LedgerState::marked(&path.join(DB_MARK));
    let exists =
        db.join("CURRENT").try_exists().map_err(|error| refused(&db, format!("cannot read the database: {error}")))?;
    let engine = exists.then(|| Engine::open(&db, None)).transpose()?.map(|(engine, _)| engine);
    if engine.is_none() && (marked > 0 || options.expect != Expect::IntactOrNew) {
        lost(corrupt(&db.join("CURRENT"), "the store was used before, but this file is missing"))?;
    }
    let ledger = LedgerState::check(engine.as_ref().map(|e| &e.db), marked).map_err(|e| read_failed(&db, &e))?;
    if let Some(loss) = ledger.loss() {
        lost(corrupt(&db, loss))?;
    }
    // A first start that was interrupted leaves a database without column families.
    let catalogue = match engine.filter(|engine| engine.family(META).is_ok()) {
        Some(engine) => Catalogue::load(&engine).and_then(|catalogue| check_files(&engine, catalogue))?,
        None => Catalogue::empty(),
    };
    let mut journal = scan::scan(path, options, catalogue.checkpoint)?;
    journal.loss.take().map_or(Ok(()), lost)?;
    Ok(Inspection { ledger, catalogue, journal })
}

/// Every SST in the manifest has its size, and every data file with live batches is in the manifest.
fn check_files(engine: &Engine, catalogue: Catalogue) -> Result<Catalogue, StoreError> {
    let mut present = HashSet::new();
    for sst in engine.db.live_files().map_err(|e| read_failed(engine.path(), &e))? {
        let path = engine.path().join(sst.name.trim_start_matches('/'));
        let size = std::fs::metadata(&path).map_err(|error| corrupt(&path, error.to_string()))?.len();
        if size != sst.size as u64 {
            return Err(corrupt(&path, format!("the file has {size} bytes instead of {}", sst.size)));
        }
        let number = sst.start_key.as_deref().and_then(<[u8]>::first_chunk).map(|bytes| u64::from_be_bytes(*bytes));
        present.insert((sst.column_family_name, number));
    }
    for (bucket, row) in &catalogue.buckets {
        let mut live = row.files.iter().filter(|(_, share)| share.live > 0).map(|(number, _)| *number);
        if let Some(number) = live.find(|number| !present.contains(&(bucket.name(), Some(*number)))) {
            let what = format!("the MANIFEST file is damaged: it lacks data file {number} of {}", bucket.name());
            return Err(corrupt(engine.path(), what));
        }
    }
    Ok(catalogue)
}
