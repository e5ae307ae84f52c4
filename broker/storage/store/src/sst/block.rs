//! Blocks of an SST file, without compression or shared key prefixes.
//!
//! ```text
//! block    rows | offset of each row u32 | rows u32 | compression u8 (0) | masked CRC32C of all before it u32
//! row      0 | key bytes varint | value bytes varint | key | value
//! ```

use crc_fast::crc32_iscsi;

use crate::crc;
use crate::rows::put_varint;

/// The bytes after a block's contents, which its handle does not count.
pub(crate) const TRAILER: usize = 5;
/// A data key, and the sequence number and row type that RocksDB appends.
pub(crate) const KEY_BYTES: usize = 32;
/// The bytes after the value in a block with one row.
pub(crate) const SUFFIX: usize = 8 + TRAILER;
/// The most bytes that a block with one row adds to its value.
pub(crate) const MAX_OVERHEAD: usize = prefix_len(u32::MAX) + SUFFIX;
const CRC_MASK: u32 = 0xa282_ead8;

pub(crate) type InternalKey = [u8; KEY_BYTES];

/// Adds row type 1 (a value) and sequence number 0 to a data key.
pub(crate) fn internal_key(key: [u8; 24]) -> InternalKey {
    let mut out = [0; KEY_BYTES];
    out[..24].copy_from_slice(&key);
    out[24] = 1;
    out
}

/// The bytes before a value of `len` bytes in its row.
pub(crate) const fn prefix_len(len: u32) -> usize {
    2 + ((len | 1).ilog2() / 7 + 1) as usize + KEY_BYTES
}

/// Appends the bytes that precede a value in a block of its own to `out`, and returns those that follow it.
pub(crate) fn frame(key: &InternalKey, value_len: u32, value_crc: u32, out: &mut Vec<u8>) -> [u8; SUFFIX] {
    let start = out.len();
    put_row_prefix(out, key, value_len as usize);
    let mut suffix = [0; SUFFIX];
    suffix[4] = 1;
    let (checked, checksum) = suffix.split_at_mut(SUFFIX - 4);
    let row = crc::join(crc32_iscsi(&out[start..]), value_crc, value_len);
    checksum.copy_from_slice(&masked(crc::join(row, crc32_iscsi(checked), checked.len() as u32)));
    suffix
}

fn put_row_prefix(out: &mut Vec<u8>, key: &[u8], value_len: usize) {
    out.push(0);
    put_varint(out, key.len() as u64);
    put_varint(out, value_len as u64);
    out.extend_from_slice(key);
}

/// The form in which RocksDB stores a CRC32C.
pub(crate) fn masked(crc: u32) -> [u8; 4] {
    crc.rotate_right(15).wrapping_add(CRC_MASK).to_le_bytes()
}

pub(crate) fn unmasked(stored: [u8; 4]) -> u32 {
    u32::from_le_bytes(stored).wrapping_sub(CRC_MASK).rotate_left(15)
}

/// A block being built. Rows must arrive in key order.
#[derive(Default)]
pub(crate) struct Block {
    bytes: Vec<u8>,
    rows: Vec<u32>,
}

impl Block {
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        self.rows.push(self.bytes.len() as u32);
        put_row_prefix(&mut self.bytes, key, value.len());
        self.bytes.extend_from_slice(value);
    }

    /// The bytes of the rows so far.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the block with its trailer to `out`, and starts an empty one.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        let start = out.len();
        let count = self.rows.len() as u32;
        out.append(&mut self.bytes);
        out.extend(self.rows.drain(..).chain([count]).flat_map(u32::to_le_bytes));
        out.push(0);
        let checksum = masked(crc32_iscsi(&out[start..]));
        out.extend_from_slice(&checksum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_framed_value_is_a_block_with_one_row() {
        for len in [0, 127, 128, 16_383, 16_384, 2_097_151, 2_097_152] {
            let (key, value) = (internal_key([7; 24]), vec![9; len]);
            let (mut framed, mut built, mut block) = (Vec::new(), Vec::new(), Block::default());
            let suffix = frame(&key, len as u32, crc32_iscsi(&value), &mut framed);
            assert_eq!(framed.len(), prefix_len(len as u32));
            block.put(&key, &value);
            block.finish(&mut built);
            assert!([&framed[..], &value, &suffix].concat() == built, "{len}");
        }
    }
}
