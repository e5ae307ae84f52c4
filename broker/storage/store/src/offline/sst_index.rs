//! Reads the index of a data file that `sst/table.rs` wrote.

use std::ops::Range;

use crc_fast::crc32_iscsi;

use crate::rows::Reader;
use crate::sst::block::{KEY_BYTES, TRAILER, masked};
use crate::sst::table::FOOTER_BYTES;

/// The blocks that belong to an SST file, without the other bytes of a write-once segment. Sorted by position.
pub(super) struct IndexedBlocks(Vec<Range<usize>>);

impl IndexedBlocks {
    /// `None` if the index is damaged, or RocksDB wrote it.
    pub(super) fn read(file: &[u8]) -> Option<IndexedBlocks> {
        let (_, footer) = file.split_last_chunk::<FOOTER_BYTES>()?;
        let mut handles = Reader(&footer[1..]);
        let _meta_index = handle(&mut handles)?;
        let index = handle(&mut handles)?;

        let block = file.get(index.start..index.end.checked_add(TRAILER)?)?;
        let (checked, checksum) = block.split_last_chunk()?;
        if masked(crc32_iscsi(checked)) != *checksum {
            return None;
        }

        let (rows, count) = file[index].split_last_chunk()?;
        let mut rows = Reader(rows);
        let blocks = (0..u32::from_le_bytes(*count)).map(|_| row(&mut rows));
        let mut blocks = blocks.collect::<Option<Vec<_>>>()?;
        blocks.sort_unstable_by_key(|block| block.start);
        Some(IndexedBlocks(blocks))
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        let after = self.0.partition_point(|block| block.start <= position);
        self.0[..after].last().is_some_and(|block| block.contains(&position))
    }
}

fn row(reader: &mut Reader<'_>) -> Option<Range<usize>> {
    let [shared, key_bytes, value_bytes] = reader.take()?;
    let _key: [u8; KEY_BYTES] = reader.take()?;
    let (value, rest) = reader.0.split_at_checked(value_bytes.into())?;
    reader.0 = rest;

    let mut value = Reader(value);
    let block = handle(&mut value)?;
    if shared == 0 && usize::from(key_bytes) == KEY_BYTES && value.0.is_empty() { Some(block) } else { None }
}

fn handle(reader: &mut Reader<'_>) -> Option<Range<usize>> {
    let start = usize::try_from(reader.varint()?).ok()?;
    let len = usize::try_from(reader.varint()?).ok()?;
    Some(start..start.checked_add(len)?)
}
