//! Corrects one damaged byte in each record of a RocksDB WAL. RocksDB would drop the rest of the record's block.
//!
//! ```text
//! block    32 KiB of records
//! record   masked CRC32C of type and payload u32 | payload bytes u16 | type u8 | payload
//! ```

use crc_fast::crc32_iscsi;

use crate::crc;
use crate::sst::block::{masked, unmasked};

const BLOCK_BYTES: usize = 32 << 10;
const LENGTH_AT: usize = 4;
const TYPE_AT: usize = 6;

pub(super) fn corrected(mut wal: Vec<u8>) -> Vec<u8> {
    for mut block in wal.chunks_mut(BLOCK_BYTES) {
        while let Some(len) = correct_contents(block).or_else(|| correct_length(block)) {
            block = &mut block[len..];
        }
    }
    wal
}

/// Corrects the checksum, type or payload of the first record. Returns the record's bytes.
fn correct_contents(block: &mut [u8]) -> Option<usize> {
    let (checksum, rest) = block.split_first_chunk_mut::<LENGTH_AT>()?;
    let (length, rest) = rest.split_first_chunk_mut()?;
    let checked = rest.get_mut(..=usize::from(u16::from_le_bytes(*length)))?;

    let computed = masked(crc32_iscsi(checked));
    let is_intact = crc::differing_bytes(&computed, checksum) <= 1;
    *checksum = if is_intact { computed } else { masked(crc::correct(checked, unmasked(*checksum))?) };
    Some(TYPE_AT + checked.len())
}

/// Corrects the length of the first record. Returns the record's bytes.
fn correct_length(block: &mut [u8]) -> Option<usize> {
    let (checksum, rest) = block.split_first_chunk_mut::<LENGTH_AT>()?;
    let (length, rest) = rest.split_first_chunk_mut()?;

    let [low, high] = *length;
    for candidate in (0..=u8::MAX).flat_map(|byte| [[byte, high], [low, byte]]) {
        let Some(checked) = rest.get(..=usize::from(u16::from_le_bytes(candidate))) else { continue };
        if masked(crc32_iscsi(checked)) == *checksum {
            *length = candidate;
            return Some(TYPE_AT + checked.len());
        }
    }
    None
}
