//! Read, truncation and extent rules. Both stores use them, so that they cannot diverge.

use std::ops::Range;

use millrace_kv::StoreError;

use crate::api::{Batch, BatchMeta, Extent, PlogId, ReadSpec};

/// Maximum batches and bytes per extent row. A larger batch gets its own row.
pub const EXTENT_BATCHES: usize = 1024;
const EXTENT_BYTES: u64 = 4 << 20;
/// Maximum bytes in an extent that describes the in-memory tail to retention.
pub(crate) const TAIL_EXTENT_BYTES: u64 = 1 << 20;
/// Maximum batches in such an extent.
pub(crate) const TAIL_EXTENT_BATCHES: usize = 1024;

impl Batch {
    pub fn meta(&self) -> BatchMeta {
        BatchMeta {
            base_offset: self.base_offset,
            last_offset: self.last_offset,
            leader_epoch: self.leader_epoch,
            max_timestamp: self.max_timestamp,
            size: self.bytes.len() as u32,
        }
    }
}

/// Applies the limits of one read, batch by batch.
pub(crate) struct ReadBudget {
    until: i64,
    left: usize,
    /// The next batch is returned regardless of its size.
    at_least_one: bool,
}

impl ReadBudget {
    pub(crate) fn new(spec: &ReadSpec) -> Self {
        ReadBudget { until: spec.until, left: spec.max_bytes, at_least_one: spec.at_least_one }
    }

    /// Whether the read includes the next batch. The first `false` ends the read.
    pub(crate) fn take(&mut self, last_offset: i64, size: usize) -> bool {
        if last_offset >= self.until || (size > self.left && !self.at_least_one) {
            return false;
        }
        self.at_least_one = false;
        self.left = self.left.saturating_sub(size);
        true
    }
}

/// The log end after truncating to `to`, given the base offset of the first removed batch. A batch that straddles `to`
/// is removed whole, so the end falls back to its base offset and the batch can be fetched again. In a gap left by
/// compaction, the end is `to`.
pub(crate) fn end_after_truncation(to: i64, first_removed: Option<i64>, end: i64, log_start: i64) -> i64 {
    first_removed.unwrap_or(to).min(to).min(end).max(log_start)
}

/// Groups consecutive batches into extents of bounded size.
pub(crate) fn extents_of(metas: impl Iterator<Item = BatchMeta>) -> Vec<Extent> {
    let mut out: Vec<Extent> = Vec::new();
    let mut batches = 0;
    for meta in metas {
        match out.last_mut() {
            Some(e) if e.bytes + u64::from(meta.size) <= TAIL_EXTENT_BYTES && batches < TAIL_EXTENT_BATCHES => {
                e.last_offset = meta.last_offset;
                e.bytes += u64::from(meta.size);
                e.max_timestamp = e.max_timestamp.max(meta.max_timestamp);
                batches += 1;
            }
            _ => {
                out.push(Extent {
                    first_offset: meta.base_offset,
                    last_offset: meta.last_offset,
                    bytes: u64::from(meta.size),
                    max_timestamp: meta.max_timestamp,
                });
                batches = 1;
            }
        }
    }

    out
}

/// The error for an append below the log end, which is a bug in the caller.
pub(crate) fn misplaced(id: PlogId, batch: &Batch, end: i64) -> StoreError {
    let base = batch.base_offset;
    let last = batch.last_offset;
    StoreError::Corrupt {
        path: format!("log {id}"),
        what: format!("batch {base}..={last} is invalid or below the log end offset {end}"),
    }
}

/// Splits batches into runs that each fit an extent row, none empty.
pub(crate) fn runs(batches: &[BatchMeta]) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = batches[start..].iter().take(EXTENT_BATCHES).take_while(|batch| {
            bytes += u64::from(batch.size);
            bytes <= EXTENT_BYTES
        });

        let run = start..(start + fitting.count().max(1)).min(batches.len());
        start = run.end;
        if run.is_empty() { None } else { Some(run) }
    })
}
