//! Reads the batches to upload from the leader's log. Everything here blocks on disk.

use std::ops::Range;

use bytes::Bytes;
use millrace_log::{CompletedTxn, PartitionLog};
use millrace_store::ReadSpec;

use crate::error::TieringError;
use crate::format::{Block, Entry, locate};

pub struct LocalBatches {
    pub batches: Vec<Bytes>,
    /// Those that overlap the offsets that were read.
    pub aborted: Vec<CompletedTxn>,
}

/// Reads about `max_bytes` from the start of `offsets`, which are below the last stable offset.
pub fn read(log: &PartitionLog, offsets: Range<i64>, max_bytes: usize) -> Result<LocalBatches, TieringError> {
    let spec = ReadSpec { from: offsets.start, until: offsets.end, max_bytes, at_least_one: true, copy: true };
    let batches = log.read(spec)?.batches;

    let last = batches.last().and_then(|bytes| millrace_records::BatchView::new(bytes));
    let end = last.map_or(offsets.start, |last| last.last_offset() + 1);
    let aborted = log.aborted_txns(offsets.start, end).ok_or(TieringError::Interrupted)?;

    // After a deletion, the store may have skipped batches, and the log forgets their transactions.
    log.check_offset(offsets.start)?;
    Ok(LocalBatches { batches, aborted })
}

/// The uploaded block `entry`, if the log still has exactly its contents. That saves a GET.
pub fn uploaded_block(log: &PartitionLog, entry: Entry) -> Option<Block> {
    let local = read(log, entry.start..entry.end, entry.bytes as usize).ok()?;
    let bytes = Block::encode(&local.batches, local.aborted.into_iter());

    let location = entry.location;
    if locate(location.object, location.offset as usize, &bytes) != location {
        return None;
    }
    Block::decode(bytes)
}
