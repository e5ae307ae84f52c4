//! Packs records into batches until the writer appends them.

use bytes::BytesMut;

use crate::batch::{BatchBuilder, RECORD_OVERHEAD};
use crate::effects::Records;

/// Writes are rejected while this much is queued, because the log is not keeping up.
const MAX_QUEUED_BYTES: usize = 64 << 20;

/// Bytes reserved for the batch header.
const HEADER_RESERVE: usize = 64;

/// Batches in append order. The last one is open for more records.
#[derive(Debug, Default)]
pub struct Queue {
    sealed: Vec<BytesMut>,
    open: BatchBuilder,
    bytes: usize,
}

impl Queue {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.sealed.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= MAX_QUEUED_BYTES
    }

    /// Adds records, starting a new batch when the open one would exceed `max_batch` bytes.
    pub fn push(&mut self, records: &Records, now_ms: i64, max_batch: usize) {
        for (key, value) in records.iter() {
            let size = key.len() + value.map_or(0, <[u8]>::len) + RECORD_OVERHEAD;
            if !self.open.is_empty() && self.open.len() + size + HEADER_RESERVE > max_batch {
                self.seal();
            }
            self.open.add(now_ms, key, value);
            self.bytes += size;
        }
    }

    fn seal(&mut self) {
        self.sealed.extend(std::mem::take(&mut self.open).finish());
    }

    /// Removes and returns all batches, in order.
    pub fn take(&mut self) -> Vec<BytesMut> {
        self.seal();
        self.bytes = 0;
        self.sealed.drain(..).collect()
    }
}
