//! Reads batches that are in data files: selects the extents, and decides what the disk reads ahead.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::{StoreError, corrupt};
use rocksdb::ReadTier;

use super::engine::Engine;
use super::read_by_place::{self, Span, Wait};
use super::{file_system, index, page_cache, read_by_key};
use crate::api::{PlogId, ReadChunk, ReadSpec};
use crate::batch_rules::ReadBudget;
use crate::rows::ExtentRow;

/// A read that misses the page cache also starts to load this many times its bytes, for the reads that follow.
const PREFETCH_FACTOR: usize = 2;
const MAX_PREFETCH_BYTES: usize = 8 << 20;
/// A read of up to this many bytes is never deferred.
const MAX_IMMEDIATE_BYTES: u64 = 256 << 10;

/// How a read uses the page cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    /// Never waits for the disk.
    CachedOnly,
    /// The same, but a large read that reaches its byte limit only selects its batches.
    CachedOrDeferred,
    /// Loads what is missing, and reads ahead.
    Load,
    /// Evicts what it had to load.
    Unchanged,
}

/// How a read of stored batches ended.
pub(crate) enum Stored {
    /// The read reached its limit.
    Full,
    /// The read returned every stored batch, and may continue in the tail.
    Exhausted,
    /// The batches of these rows reach the limit, and are not read yet.
    Deferred(Vec<ExtentRow>),
    /// The extent changed during the read, so its bytes may be erased. Retry.
    Moved,
    /// The batch that ends at this offset is unreadable. Earlier batches were read.
    Failed(i64, StoreError),
}

/// The batches of `log` that end in `offsets`.
#[derive(Clone)]
pub(crate) struct Selection {
    pub log: PlogId,
    pub offsets: Range<i64>,
}

impl Selection {
    /// The parts of the extents that fit `budget`, and whether that was the limit.
    fn extents(
        &self,
        engine: &Engine,
        tier: ReadTier,
        budget: &mut ReadBudget,
    ) -> Result<(Vec<ExtentRow>, bool), StoreError> {
        let mut rows = Vec::new();
        let mut is_full = false;
        index::extents_in(engine, tier, self.log, self.offsets.start, &mut |_, row| {
            let first = row.index_of(self.offsets.start);
            let wanted = &row.batches[first..row.index_of(self.offsets.end).max(first)];
            let count = wanted.iter().take_while(|batch| budget.take(batch.last_offset, batch.size as usize)).count();
            is_full = count < wanted.len();

            let is_complete = first + count == row.batches.len();
            if count == row.batches.len() {
                rows.push(row);
            } else if count > 0 {
                rows.push(row.slice(first..first + count));
            }
            Ok(is_complete)
        })?;
        Ok((rows, is_full))
    }

    /// Starts to load the batches that follow `rows`.
    fn prefetch_after(&self, engine: &Engine, rows: &[ExtentRow]) {
        let Some(last) = rows.last().and_then(|row| row.batches.last()) else { return };
        let bytes: u64 = rows.iter().map(ExtentRow::bytes).sum();
        let max_bytes = (bytes as usize * PREFETCH_FACTOR).min(MAX_PREFETCH_BYTES);

        let from = last.last_offset + 1;
        let until = self.offsets.end;
        let mut budget = ReadBudget::new(&ReadSpec { from, until, max_bytes, at_least_one: false, copy: false });
        // The read of these batches reports any error.
        if let Ok((next, _)) =
            (Selection { log: self.log, offsets: from..until }).extents(engine, ReadTier::All, &mut budget)
        {
            prefetch(engine, &next);
        }
    }
}

/// Adds the selected batches to `chunk`. If the read must not wait, any error only means that a blocking read is needed.
pub(crate) fn read(
    engine: &Arc<Engine>,
    selection: &Selection,
    caching: Caching,
    budget: &mut ReadBudget,
    chunk: &mut ReadChunk,
) -> Result<Stored, StoreError> {
    let may_wait = matches!(caching, Caching::Load | Caching::Unchanged);
    let tier = if may_wait { ReadTier::All } else { ReadTier::BlockCache };
    let (rows, is_full) = selection.extents(engine, tier, budget)?;

    let may_defer = caching == Caching::CachedOrDeferred && is_full && chunk.batches.is_empty();
    if may_defer && rows.iter().map(ExtentRow::bytes).sum::<u64>() > MAX_IMMEDIATE_BYTES {
        return if seem_cached(engine, &rows) { Ok(Stored::Deferred(rows)) } else { Err(cache_miss(engine)) };
    }

    let mut wait = Wait::No;
    for (at, row) in rows.iter().enumerate() {
        let before = chunk.batches.len();
        let read = engine.shared.read(row, chunk, |chunk| match caching {
            Caching::CachedOnly | Caching::CachedOrDeferred => read_cached(engine, row, chunk),
            Caching::Load => load(
                engine,
                selection.log,
                row,
                &mut wait,
                &mut || on_miss(engine, selection, &rows, at, is_full),
                chunk,
            ),
            Caching::Unchanged => read_uncached(engine, selection.log, row, chunk),
        });

        if let Err(error) = read {
            let failed = chunk.batches.len() - before;
            let failed = row.slice(failed..failed + 1);
            return if !may_wait {
                Err(error)
            } else if is_current(engine, selection.log, &failed)? {
                Ok(Stored::Failed(failed.batches[0].last_offset, error))
            } else {
                Ok(Stored::Moved)
            };
        }
    }

    Ok(if is_full { Stored::Full } else { Stored::Exhausted })
}

/// Submits all ranges from row `at` on together, so that the read waits for the disk's latency only once.
fn on_miss(engine: &Arc<Engine>, selection: &Selection, rows: &[ExtentRow], at: usize, is_full: bool) -> Wait {
    prefetch(engine, &rows[at..]);
    if is_full {
        selection.prefetch_after(engine, rows);
    }
    Wait::Yes
}

/// Whether the extent rows still reference `batch`, a row of one batch.
fn is_current(engine: &Engine, log: PlogId, batch: &ExtentRow) -> Result<bool, StoreError> {
    let offset = batch.batches[0].last_offset;
    let Some((_, row)) = index::extent_at(engine, log, offset)? else { return Ok(false) };
    let at = row.index_of(offset);
    Ok(at < row.batches.len() && row.slice(at..at + 1) == *batch)
}

/// Starts to load the batches of `rows` into the page cache.
pub(crate) fn prefetch<'a>(engine: &Engine, rows: impl IntoIterator<Item = &'a ExtentRow>) {
    for row in rows {
        // The read of these batches reports any error.
        if let Some(spans) = spans(row)
            && let Ok(file) = engine.files.open(&engine.db, row.file_id())
        {
            for span in spans {
                page_cache::load(&file, span.bytes);
            }
        }
    }
}

/// Adds the batches of `row` to `chunk`, up to the first that fails.
pub(crate) fn read_extent(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    chunk: &mut ReadChunk,
) -> Result<(), StoreError> {
    load(engine, log, row, &mut Wait::Yes, &mut || Wait::Yes, chunk)
}

/// Reads batch `index` of `row`.
pub(crate) fn read_batch(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    index: usize,
) -> Result<Bytes, StoreError> {
    let mut chunk = ReadChunk::default();
    read_extent(engine, log, &row.slice(index..index + 1), &mut chunk)?;
    // A buffer of RocksDB would keep the database open.
    Ok(Bytes::copy_from_slice(&chunk.batches[0]))
}

/// As [`read_extent`], but evicts what it had to load.
pub(crate) fn read_uncached(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    chunk: &mut ReadChunk,
) -> Result<(), StoreError> {
    let Some(spans) = spans(row) else { return file_system::uncached(|| read_by_key::read(engine, log, row, chunk)) };
    let file = engine.files.open(&engine.db, row.file_id())?;

    let missing: Vec<_> =
        spans.iter().filter(|span| !page_cache::is_cached(&file, span.bytes.start.midpoint(span.bytes.end))).collect();
    for span in &missing {
        page_cache::load(&file, span.bytes.clone());
    }

    let read = read_by_place::read(&file, &spans, &mut Wait::Yes, &mut || Wait::Yes, chunk);
    for span in &missing {
        page_cache::evict_with_edges(&file, span.bytes.clone());
    }
    read.map_err(|error| unreadable(engine, row, &error))
}

fn load(
    engine: &Arc<Engine>,
    log: PlogId,
    row: &ExtentRow,
    wait: &mut Wait,
    on_miss: &mut dyn FnMut() -> Wait,
    chunk: &mut ReadChunk,
) -> Result<(), StoreError> {
    let Some(spans) = spans(row) else { return read_by_key::read(engine, log, row, chunk) };
    let file = engine.files.open(&engine.db, row.file_id())?;
    read_by_place::read(&file, &spans, wait, on_miss, chunk).map_err(|error| unreadable(engine, row, &error))
}

/// Whether all rows have places, and the first and the last batch are in the page cache. A cold read must not take steps,
/// because each would wait for the disk.
fn seem_cached(engine: &Engine, rows: &[ExtentRow]) -> bool {
    let is_cached = |row: &ExtentRow, index: usize| {
        let found = engine.files.get_open(row.file_id()).zip(row.places.as_ref());
        found.is_some_and(|(file, places)| read_by_place::is_cached(&file, places.of_batches[index].slot.position()))
    };

    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return false };
    rows.iter().all(|row| row.places.is_some()) && is_cached(first, 0) && is_cached(last, last.batches.len() - 1)
}

/// Adds the batches of `row` to `chunk` without waiting for the disk.
pub(crate) fn read_shared_or_cached(engine: &Engine, row: &ExtentRow, chunk: &mut ReadChunk) -> Result<(), StoreError> {
    engine.shared.read(row, chunk, |chunk| read_cached(engine, row, chunk))
}

fn read_cached(engine: &Engine, row: &ExtentRow, chunk: &mut ReadChunk) -> Result<(), StoreError> {
    let file = engine.files.get_open(row.file_id()).ok_or_else(|| cache_miss(engine))?;
    let spans = spans(row).ok_or_else(|| cache_miss(engine))?;
    read_by_place::read(&file, &spans, &mut Wait::No, &mut || Wait::No, chunk).map_err(|_| cache_miss(engine))
}

fn cache_miss(engine: &Engine) -> StoreError {
    corrupt(engine.path(), "not in the page cache")
}

fn spans(row: &ExtentRow) -> Option<Vec<Span<'_>>> {
    Some(read_by_place::spans(&row.batches, &row.places.as_ref()?.of_batches))
}

fn unreadable(engine: &Engine, row: &ExtentRow, error: &io::Error) -> StoreError {
    corrupt(&engine.path_of(row.file_id()), format!("cannot read: {error}"))
}
