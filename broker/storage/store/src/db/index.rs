//! Lookups in the extent rows, the index from offsets to stored batches.

use millrace_kv::{StoreError, corrupt};
use rocksdb::ReadTier;

use super::engine::{Engine, META};
use crate::api::PlogId;
use crate::rows::{ExtentRow, FileId, contents_key, decode_contents, log_key};

/// Receives the last offset of an extent and its row, and returns whether to continue.
type Visit<'a> = dyn FnMut(i64, ExtentRow) -> Result<bool, StoreError> + 'a;

/// Visits the extent rows of `log`, starting with the one that contains or follows `from`.
pub(crate) fn extents(engine: &Engine, log: PlogId, from: i64, visit: &mut Visit<'_>) -> Result<(), StoreError> {
    extents_in(engine, ReadTier::All, log, from, visit)
}

/// As [`extents`]; see [`Engine::scan_tier`].
pub(super) fn extents_in(
    engine: &Engine,
    tier: ReadTier,
    log: PlogId,
    from: i64,
    visit: &mut Visit<'_>,
) -> Result<(), StoreError> {
    let start = log_key(b'X', log, from);
    let end = log_key(b'X', log, i64::MAX);
    engine.scan_tier(META, &start..&end, tier, &mut |key, value| {
        let last = key.last_chunk::<8>().map(|b| i64::from_be_bytes(*b));
        match (last, ExtentRow::decode(value)) {
            (Some(last), Some(row)) => visit(last, row),
            _ => Err(corrupt(engine.path(), format!("malformed extent row in log {log}"))),
        }
    })
}

/// The extent that contains or follows `offset`, with its last offset.
pub(crate) fn extent_at(engine: &Engine, log: PlogId, offset: i64) -> Result<Option<(i64, ExtentRow)>, StoreError> {
    let mut found = None;
    extents(engine, log, offset, &mut |last, row| {
        found = Some((last, row));
        Ok(false)
    })?;
    Ok(found)
}

/// Bytes of the stored batches of a log whose last offset is in `[from, to)`.
pub(crate) fn stored_bytes(engine: &Engine, log: PlogId, from: i64, to: i64) -> Result<u64, StoreError> {
    let mut bytes = 0;
    if from < to {
        extents(engine, log, from, &mut |_, row| {
            let within = row.batches.iter().filter(|b| b.last_offset >= from && b.last_offset < to);
            bytes += within.map(|b| u64::from(b.size)).sum::<u64>();
            Ok(row.batches.last().is_some_and(|b| b.last_offset < to))
        })?;
    }
    Ok(bytes)
}

/// Visits each extent that was written to a file, with its log: its last offset and row, or `None` if it is dead or moved.
/// A row may be visited twice.
pub(crate) fn extents_of_file(
    engine: &Engine,
    file: FileId,
    mut visit: impl FnMut(PlogId, Option<(i64, ExtentRow)>),
) -> Result<(), StoreError> {
    let contents = engine.get_meta(&contents_key(file.0, file.1))?.unwrap_or_default();
    for (log, base) in decode_contents(&contents) {
        visit(log, extent_at(engine, log, base)?.filter(|(_, row)| row.file_id() == file));
    }
    Ok(())
}
