//! Reads batches that are in RocksDB.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_kv::StoreError;
use millrace_kv::rocks::read_failed;
use rocksdb::{BoundColumnFamily, DBPinnableSlice, ReadOptions};

use crate::api::{BatchMeta, PlogId, ReadChunk};
use crate::batch_rules::ReadBudget;
use crate::db::engine::{Engine, scan_options};
use crate::db::index::extents;
use crate::db::page_cache;
use crate::options::LARGE_BATCH;
use crate::schema::{ExtentRow, data_key};

/// Large batches are looked up one by one and returned in RocksDB's own buffer. Smaller ones share their block with others,
/// so pinning it would hold too much memory. They are copied, from an iterator if there are this many.
const ITERATE_FROM: usize = 4;

/// How a read of stored batches ended.
pub(crate) enum Stored {
    /// The read reached its limit.
    Full,
    /// The read returned every stored batch, and may continue in the tail.
    Exhausted,
    /// A merge removed the file during the read. Retry.
    Moved,
    /// The batch that contains this offset, or a later one of its extent, is unreadable. Earlier batches were read.
    Failed(i64, StoreError),
}

/// Adds the stored batches of `log` from offset `from` on, below `until`, to `chunk`.
pub(crate) fn read(
    engine: &Arc<Engine>,
    log: PlogId,
    from: i64,
    until: i64,
    budget: &mut ReadBudget,
    chunk: &mut ReadChunk,
) -> Result<Stored, StoreError> {
    let mut wanted: Vec<(ExtentRow, usize, usize)> = Vec::new();
    let mut end = Stored::Exhausted;
    extents(engine, log, from, &mut |_, row| {
        let first = row.batches.partition_point(|b| b.last_offset < from);
        let mut next = first;
        for batch in &row.batches[first..] {
            if batch.last_offset >= until {
                break;
            }
            if !budget.take(batch.last_offset, batch.size as usize) {
                end = Stored::Full;
                break;
            }
            next += 1;
        }

        let complete = next == row.batches.len();
        if next > first {
            wanted.push((row, first, next));
        }
        Ok(complete)
    })?;

    for (row, first, next) in &wanted {
        match fetch(engine, log, row, &row.batches[*first..*next], chunk) {
            Ok(true) => {}
            Ok(false) => return Ok(Stored::Moved),
            Err(error) => return Ok(Stored::Failed(row.batches[*first].last_offset, error)),
        }
    }
    Ok(end)
}

/// Reads `batches` of one extent. Returns false if they no longer exist there.
pub(crate) fn fetch(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    batches: &[BatchMeta],
    chunk: &mut ReadChunk,
) -> Result<bool, StoreError> {
    let Some(family) = engine.db.cf_handle(&row.bucket.name()) else {
        return Ok(false);
    };

    // Fills the block cache, because only cached values can be pinned.
    let options = ReadOptions::default();
    let mut at = 0;
    while at < batches.len() {
        let small = batches[at..].iter().take_while(|b| (b.size as usize) < LARGE_BATCH).count();
        if small >= ITERATE_FROM {
            if !iterate(engine, &family, log, row, &batches[at..at + small], chunk)? {
                return Ok(false);
            }
            at += small;
            continue;
        }

        let key = row.data_key(log, batches[at].last_offset);
        let value = engine.db.get_pinned_cf_opt(&family, key, &options).map_err(|e| read_failed(engine.path(), &e))?;
        let Some(value) = value else { return Ok(false) };

        chunk.bytes += value.len();
        chunk.batches.push(if value.len() < LARGE_BATCH {
            Bytes::copy_from_slice(&value)
        } else {
            Bytes::from_owner(Pinned::new(value, engine))
        });
        at += 1;
    }

    Ok(true)
}

/// Reads consecutive batches of an extent with one iterator. Returns false if they no longer exist there.
fn iterate(
    engine: &Engine,
    family: &Arc<BoundColumnFamily<'_>>,
    log: PlogId,
    row: &ExtentRow,
    batches: &[BatchMeta],
    chunk: &mut ReadChunk,
) -> Result<bool, StoreError> {
    let mut options = scan_options(data_key(row.file, log, batches[batches.len() - 1].last_offset + 1));
    let bytes = batches.iter().map(|b| b.size as usize).sum();
    if page_cache::is_uncached() {
        // Otherwise RocksDB asks the kernel to read ahead, and those pages stay cached.
        options.set_readahead_size(bytes);
    }

    let mut rows = engine.db.raw_iterator_cf_opt(family, options);
    let mut buffer = BytesMut::with_capacity(bytes);
    rows.seek(row.data_key(log, batches[0].last_offset));
    for batch in batches {
        let key = row.data_key(log, batch.last_offset);
        match rows.item() {
            Some((found, value)) if found == key => {
                buffer.extend_from_slice(value);
                chunk.bytes += value.len();
                chunk.batches.push(buffer.split().freeze());
            }
            _ => {
                rows.status().map_err(|e| read_failed(engine.path(), &e))?;
                return Ok(false);
            }
        }

        rows.next();
    }

    Ok(true)
}

/// A value in RocksDB's memory, which outlives the read.
struct Pinned {
    /// Dropped before `_engine`.
    slice: DBPinnableSlice<'static>,
    _engine: Arc<Engine>,
}

impl Pinned {
    fn new(slice: DBPinnableSlice<'_>, engine: &Arc<Engine>) -> Self {
        // SAFETY: the lifetime only ties the slice to the database that made it. `_engine` keeps that database open
        // and its block cache for as long as the slice exists, and the field order drops the slice first. The bytes
        // themselves are in a cached block that the slice pins, or in memory of its own.
        let slice = unsafe { std::mem::transmute::<DBPinnableSlice<'_>, DBPinnableSlice<'static>>(slice) };
        Pinned { slice, _engine: engine.clone() }
    }
}

impl AsRef<[u8]> for Pinned {
    fn as_ref(&self) -> &[u8] {
        &self.slice
    }
}
