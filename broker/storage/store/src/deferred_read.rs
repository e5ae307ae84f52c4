//! Divides a large read into steps, each of which is read and verified just before it is sent.
//!
//! A step holds no file and no lock, so a stalled reader delays no erasure.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use crc_fast::crc32_iscsi;
use millrace_kv::{StoreError, corrupt};

use crate::api::{BatchMeta, DeferredBatches, Plog, ReadChunk, ReadSpec};
use crate::db::engine::Engine;
use crate::db::read;
use crate::rows::{ExtentRow, Place};

/// A larger step leaves the CPU cache before it is sent. Smaller ones cost more, because each write wakes the reader.
const STEP_BYTES: u64 = 1 << 20;

struct Step {
    log: Arc<dyn Plog>,
    /// Weak, so that the store can close.
    engine: Weak<Engine>,
    /// Each has places. Never empty.
    rows: Vec<ExtentRow>,
}

/// `rows` are consecutive parts of the extents of `log`.
pub(crate) fn steps(log: &Arc<dyn Plog>, engine: &Arc<Engine>, rows: &[ExtentRow]) -> Vec<Box<dyn DeferredBatches>> {
    let step = |rows| Box::new(Step { log: log.clone(), engine: Arc::downgrade(engine), rows }) as Box<_>;
    divide(rows).into_iter().map(step).collect()
}

/// Each part has at most [`STEP_BYTES`], or one batch.
fn divide(rows: &[ExtentRow]) -> Vec<Vec<ExtentRow>> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut bytes = 0;

    for row in rows {
        let mut first = 0;
        for (index, batch) in row.batches.iter().enumerate() {
            if bytes > 0 && bytes + u64::from(batch.size) > STEP_BYTES {
                if first < index {
                    part.push(row.slice(first..index));
                }
                parts.push(std::mem::take(&mut part));
                first = index;
                bytes = 0;
            }
            bytes += u64::from(batch.size);
        }
        part.push(row.slice(first..row.batches.len()));
    }

    parts.push(part);
    parts
}

impl DeferredBatches for Step {
    fn bytes(&self) -> usize {
        self.rows.iter().map(ExtentRow::bytes).sum::<u64>() as usize
    }

    fn memory(&self) -> usize {
        let batches: usize = self.rows.iter().map(|row| row.batches.len()).sum();
        self.rows.capacity() * size_of::<ExtentRow>() + batches * (size_of::<BatchMeta>() + size_of::<Place>())
    }

    fn last_offset(&self) -> i64 {
        self.rows.last().and_then(|row| row.batches.last()).map_or(-1, |batch| batch.last_offset)
    }

    fn read_cached(&self) -> Option<Vec<Bytes>> {
        let engine = self.engine.upgrade()?;
        let mut chunk = ReadChunk::default();
        for row in &self.rows {
            read::read_shared_or_cached(&engine, row, &mut chunk).ok()?;
        }
        Some(chunk.batches)
    }

    /// Reads by offset, which finds batches that a merge has moved, reads ahead, and records damage.
    fn read(&self) -> Result<Vec<Bytes>, StoreError> {
        let from = self.rows[0].batches[0].last_offset;
        let spec = ReadSpec { from, until: i64::MAX, max_bytes: self.bytes(), at_least_one: false, copy: false };
        let batches = self.log.read(spec)?.batches;

        let planned = self.rows.iter().flat_map(|row| {
            let places = row.places.iter().flat_map(|places| &places.of_batches);
            row.batches.iter().zip(places).map(|(batch, place)| (batch.size as usize, place.checksum))
        });
        if batches.iter().map(|batch| (batch.len(), crc32_iscsi(batch))).eq(planned) {
            return Ok(batches);
        }

        let engine = self.engine.upgrade().ok_or(StoreError::Closed)?;
        let log = self.log.id();
        let what = format!("log {log} no longer returns the batches from offset {from} that the fetch selected");
        Err(corrupt(engine.path(), what))
    }
}
