//! An SST file, or the end of one whose large rows are already written as blocks, in any order and with other bytes
//! between them.
//!
//! ```text
//! blocks of copied rows | index | properties | meta index | footer
//! ```
//! The index has one row per block, with the block's last key and its full handle (offset varint | bytes varint).

use std::ops::Range;

use super::block::{Block, InternalKey, KEY_BYTES, SUFFIX, TRAILER, prefix_len};
use crate::options::DATA_BLOCK;
use crate::rows::{Slot, put_varint};

const CRC32C: u8 = 1;
const FORMAT_VERSION: u32 = 5;
const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
/// The footer's two handles are padded to this many bytes.
const HANDLE_BYTES: usize = 40;
/// Checksum type u8, handles, format version u32 and magic u64.
pub(crate) const FOOTER_BYTES: usize = 1 + HANDLE_BYTES + 4 + 8;
/// Lets any column family ingest the file.
const ANY_FAMILY: u64 = i32::MAX as u64;

/// Rows must arrive in key order.
#[derive(Default)]
pub(crate) struct Table {
    /// Where `bytes` start in the file.
    start: u64,
    bytes: Vec<u8>,
    /// Where the last copied value ends in the file.
    value_end: u64,
    small: Block,
    last_small: InternalKey,
    index: Block,
    blocks: u64,
    rows: u64,
    value_bytes: u64,
}

impl Table {
    pub(crate) fn at(start: u64) -> Table {
        Table { start, value_end: start, ..Table::default() }
    }

    /// Adds a row whose own block is in the file at `position`. Returns the block's range.
    pub(crate) fn link(&mut self, key: &InternalKey, value_len: u32, position: u64) -> Range<u64> {
        self.finish_small();
        let block = position..position + (prefix_len(value_len) + SUFFIX) as u64 + u64::from(value_len);
        self.add_to_index(key, &block);
        self.count(value_len.into());
        block
    }

    /// Adds a row by copying it. Returns the slot of its value.
    pub(crate) fn put(&mut self, key: &InternalKey, value: &[u8]) -> Slot {
        if self.small.len() + value.len() > DATA_BLOCK {
            self.finish_small();
        }
        self.small.put(key, value);
        self.last_small = *key;
        self.count(value.len() as u64);

        let end = self.start + (self.bytes.len() + self.small.len()) as u64;
        Slot::new(std::mem::replace(&mut self.value_end, end), end - value.len() as u64)
    }

    /// Passes the finished blocks and their position to `write`, once they have `min_bytes`.
    pub(crate) fn flush<E>(
        &mut self,
        min_bytes: usize,
        write: impl FnOnce(&[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.bytes.len() >= min_bytes {
            write(&self.bytes, self.start)?;
            self.start += self.bytes.len() as u64;
            self.bytes.clear();
        }
        Ok(())
    }

    /// Returns the bytes that complete the file, and their position. It must have at least one row.
    pub(crate) fn finish(mut self) -> (Vec<u8>, u64) {
        self.finish_small();
        let mut index = std::mem::take(&mut self.index);
        let index = self.append(&mut index);
        let properties = self.append(&mut self.properties(&index));
        let mut meta_index = Block::default();
        meta_index.put(b"rocksdb.properties", &handle(&properties));
        let meta_index = self.append(&mut meta_index);
        let mut handles = [handle(&meta_index), handle(&index)].concat();
        handles.resize(HANDLE_BYTES, 0);
        self.bytes.extend([&[CRC32C][..], &handles, &FORMAT_VERSION.to_le_bytes(), &MAGIC.to_le_bytes()].concat());
        (self.bytes, self.start)
    }

    fn count(&mut self, value_bytes: u64) {
        self.rows += 1;
        self.value_bytes += value_bytes;
    }

    fn finish_small(&mut self) {
        if self.small.len() > 0 {
            let mut small = std::mem::take(&mut self.small);
            let key = self.last_small;
            let block = self.append(&mut small);
            self.add_to_index(&key, &block);
            self.small = small;
        }
    }

    fn add_to_index(&mut self, last_key: &InternalKey, block: &Range<u64>) {
        self.index.put(last_key, &handle(block));
        self.blocks += 1;
    }

    fn append(&mut self, block: &mut Block) -> Range<u64> {
        let from = self.start + self.bytes.len() as u64;
        block.finish(&mut self.bytes);
        from..self.start + self.bytes.len() as u64
    }

    /// Ingestion divides by the raw sizes, so they must be present.
    fn properties(&self, index: &Range<u64>) -> Block {
        let sorted = [
            ("block.based.table.index.type", 0u32.to_le_bytes().to_vec()),
            ("column.family.id", varint(ANY_FAMILY)),
            ("comparator", b"leveldb.BytewiseComparator".to_vec()),
            ("compression", b"NoCompression".to_vec()),
            ("data.size", varint(index.start)),
            ("external_sst_file.global_seqno", 0u64.to_le_bytes().to_vec()),
            ("external_sst_file.version", 2u32.to_le_bytes().to_vec()),
            ("format.version", varint(FORMAT_VERSION.into())),
            ("index.size", varint(index.end - index.start)),
            ("num.data.blocks", varint(self.blocks)),
            ("num.entries", varint(self.rows)),
            ("raw.key.size", varint(self.rows * KEY_BYTES as u64)),
            ("raw.value.size", varint(self.value_bytes)),
            ("tail.start.offset", varint(index.start)),
        ];

        let mut block = Block::default();
        for (name, value) in sorted.iter() {
            block.put(format!("rocksdb.{name}").as_bytes(), value);
        }
        block
    }
}

fn varint(n: u64) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, n);
    out
}

fn handle(block: &Range<u64>) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, block.start);
    put_varint(&mut out, block.end - block.start - TRAILER as u64);
    out
}
