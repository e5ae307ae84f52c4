//! Reads an extent without places, which a format below 3 wrote, through RocksDB.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_kv::rocks::read_failed;
use millrace_kv::{StoreError, corrupt};
use rocksdb::{BoundColumnFamily, DBPinnableSlice, ReadOptions};

use super::engine::Engine;
use super::file_system;
use crate::api::{BatchMeta, PlogId, ReadChunk};
use crate::options::LARGE_BATCH;
use crate::rows::{ExtentRow, data_key};

/// Large batches are looked up one by one and returned in RocksDB's own buffer. Smaller ones share their block with others,
/// so pinning it would hold too much memory. They are copied, from an iterator if there are this many.
const ITERATE_FROM: usize = 4;

fn missing(engine: &Engine) -> StoreError {
    corrupt(engine.path(), "the batch is missing")
}

/// Adds the batches of `row` to `chunk`, up to the first that fails.
pub(super) fn read(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    chunk: &mut ReadChunk,
) -> Result<(), StoreError> {
    let family = engine.family(&row.bucket.name())?;
    let batches = &row.batches;

    // Fills the block cache, because only cached values can be pinned.
    let options = ReadOptions::default();
    let mut at = 0;
    while at < batches.len() {
        let small = batches[at..].iter().take_while(|b| (b.size as usize) < LARGE_BATCH).count();
        if small >= ITERATE_FROM {
            iterate(engine, &family, log, row, &batches[at..at + small], chunk)?;
            at += small;
            continue;
        }

        let key = row.data_key(log, batches[at].last_offset);
        let value = engine.db.get_pinned_cf_opt(&family, key, &options).map_err(|e| read_failed(engine.path(), &e))?;
        let value = value.ok_or_else(|| missing(engine))?;

        chunk.bytes += value.len();
        chunk.batches.push(if value.len() < LARGE_BATCH {
            Bytes::copy_from_slice(&value)
        } else {
            Bytes::from_owner(Pinned::new(value, engine))
        });
        at += 1;
    }

    Ok(())
}

/// Reads consecutive batches of an extent with one iterator.
fn iterate(
    engine: &Engine,
    family: &Arc<BoundColumnFamily<'_>>,
    log: PlogId,
    row: &ExtentRow,
    batches: &[BatchMeta],
    chunk: &mut ReadChunk,
) -> Result<(), StoreError> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_iterate_upper_bound(data_key(row.file, log, batches[batches.len() - 1].last_offset + 1));
    // This tuning assumes that a file's blocks are in key order.
    options.set_auto_readahead_size(false);

    let bytes = batches.iter().map(|b| b.size as usize).sum();
    if file_system::is_uncached() {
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
                return Err(missing(engine));
            }
        }

        rows.next();
    }

    Ok(())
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
