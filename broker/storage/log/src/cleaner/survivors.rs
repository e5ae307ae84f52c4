//! The offset of each key's latest record, for a log with more keys than the key map holds. One sort by key finds these
//! offsets, and a second one puts them into the order of the log, so that a single pass rewrites it.

use std::io;

use millrace_store::LogStore;

use super::key_map::KeyHash;
use super::sorter::{Sorted, Sorter};

/// Collects the key and offset of every committed record.
pub struct AllKeys<'a> {
    store: &'a dyn LogStore,
    max_bytes: usize,
    /// Two words of key hash, then the offset.
    records: Sorter<'a, 3>,
}

impl<'a> AllKeys<'a> {
    /// Takes about `max_bytes` of memory, and at most 32 bytes of the store's disk per record.
    pub fn new(store: &'a dyn LogStore, max_bytes: usize) -> io::Result<Self> {
        Ok(AllKeys { store, max_bytes, records: Sorter::new(store, max_bytes)? })
    }

    pub fn insert(&mut self, [a, b, c, d]: KeyHash, offset: i64) -> io::Result<()> {
        self.records.push([word(a, b), word(c, d), offset as u64])
    }

    pub fn finish(self) -> io::Result<Survivors> {
        let mut records = self.records.finish()?;
        let mut latest = Sorter::new(self.store, self.max_bytes)?;
        while let Some([high, low, offset]) = records.pop()? {
            if records.peek().is_none_or(|next| next[..2] != [high, low]) {
                latest.push([offset])?;
            }
        }
        Ok(Survivors { offsets: latest.finish()?, of_batch: Vec::new() })
    }
}

fn word(high: u32, low: u32) -> u64 {
    u64::from(high) << 32 | u64::from(low)
}

pub struct Survivors {
    offsets: Sorted<1>,
    of_batch: Vec<i64>,
}

impl Survivors {
    /// Moves on to the batch that ends at `last_offset`. Batches must ascend.
    pub fn advance(&mut self, last_offset: i64) -> io::Result<()> {
        self.of_batch.clear();
        while let Some([offset]) = self.offsets.peek().filter(|[offset]| *offset as i64 <= last_offset) {
            self.of_batch.push(offset as i64);
            self.offsets.pop()?;
        }
        Ok(())
    }

    /// Whether the record at `offset`, in the current batch, is the latest of its key.
    pub fn contains(&self, offset: i64) -> bool {
        self.of_batch.binary_search(&offset).is_ok()
    }
}
