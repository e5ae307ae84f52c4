//! A page of a partition's manifest. Pages form a tree, whose leaves are blocks.
//!
//! ```text
//! page    version:u8 count:u32 entry* count:u32 location* state
//! entry   level:u8 location start:i64 end:i64 bytes:u64 max timestamp:i64 first time:i64 newest time:i64
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use millrace_metadata::tiering::Location;

use super::location::{get_location, put_location};

const VERSION: u8 = 1;

/// The level of a block. In a root, it is in an object that partitions share.
pub const BLOCK: u8 = 0;
/// The level of a page that lists the blocks of its own object. A page of a higher level lists the level below.
pub const CHUNK: u8 = 1;

/// A block or a page, and a summary of its batches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Entry {
    pub level: u8,
    pub location: Location,
    /// The base offset of the first batch.
    pub start: i64,
    /// One past the last offset of the last batch.
    pub end: i64,
    pub bytes: u64,
    /// −1 if no record has a timestamp.
    pub max_timestamp: i64,
    /// The times by which the first and the newest batch age: their timestamps, or else when they were uploaded.
    pub first_ms: i64,
    pub newest_ms: i64,
}

impl Entry {
    /// Adds the batches that follow.
    pub fn extend(&mut self, later: &Entry) {
        self.end = later.end;
        self.bytes += later.bytes;
        self.max_timestamp = self.max_timestamp.max(later.max_timestamp);
        self.newest_ms = self.newest_ms.max(later.newest_ms);
    }

    /// An estimate of the size of the batches at `offsets`.
    pub fn bytes_in(&self, offsets: Range<i64>) -> u64 {
        let overlap = (offsets.end.min(self.end) - offsets.start.max(self.start)).max(0);
        (u128::from(self.bytes) * overlap as u128).div_ceil((self.end - self.start).max(1) as u128) as u64
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(self.level);
        put_location(out, self.location);
        out.put_i64(self.start);
        out.put_i64(self.end);
        out.put_u64(self.bytes);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.first_ms);
        out.put_i64(self.newest_ms);
    }

    fn get(input: &mut &[u8]) -> Option<Entry> {
        Some(Entry {
            level: input.try_get_u8().ok()?,
            location: get_location(input)?,
            start: input.try_get_i64().ok()?,
            end: input.try_get_i64().ok()?,
            bytes: input.try_get_u64().ok()?,
            max_timestamp: input.try_get_i64().ok()?,
            first_ms: input.try_get_i64().ok()?,
            newest_ms: input.try_get_i64().ok()?,
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// In offset order.
    pub entries: Vec<Entry>,
    /// Only in a root: the producer states that precede `state`, oldest first.
    pub older_states: Vec<Location>,
    /// Only in a root: a [`millrace_log::RemoteState`].
    pub state: Bytes,
}

impl Page {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        out.put_u32(self.entries.len() as u32);
        for entry in &self.entries {
            entry.put(&mut out);
        }

        out.put_u32(self.older_states.len() as u32);
        for location in &self.older_states {
            put_location(&mut out, *location);
        }
        out.put_slice(&self.state);
        out.into()
    }

    /// `None` if the bytes are malformed.
    pub fn decode(mut input: &[u8]) -> Option<Page> {
        if input.try_get_u8().ok()? != VERSION {
            return None;
        }

        let entries = (0..input.try_get_u32().ok()?).map(|_| Entry::get(&mut input)).collect::<Option<Vec<_>>>()?;
        let older_states = (0..input.try_get_u32().ok()?).map(|_| get_location(&mut input)).collect::<Option<_>>()?;
        let is_ordered = entries.iter().flat_map(|entry| [entry.start, entry.end]).is_sorted();
        if !is_ordered {
            return None;
        }
        Some(Page { entries, older_states, state: Bytes::copy_from_slice(input) })
    }
}
