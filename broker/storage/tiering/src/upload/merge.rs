//! Decides which shared blocks of a partition are merged.

use crate::format::{BLOCK, Entry};
use crate::settings::Settings;

/// Small blocks are merged once there are this many of a similar size.
const MERGE_BLOCKS: usize = 8;
/// All shared blocks at the end of a root are merged once there are this many.
const MAX_SHARED_BLOCKS: usize = 64;

fn shared_tail(entries: &[Entry]) -> &[Entry] {
    let count = entries.iter().rev().take_while(|entry| entry.level == BLOCK).count();
    &entries[entries.len() - count..]
}

/// How many of the shared blocks at the end are written again with the new batches. A byte is written a logarithmic
/// number of times until its block is no longer small, and once more when the blocks suffice for a chunk.
pub fn merged_blocks(entries: &[Entry], new_bytes: u64, is_refresh: bool, settings: &Settings) -> usize {
    let tail = shared_tail(entries);
    let tail_bytes: u64 = tail.iter().map(|entry| entry.bytes).sum();
    if is_refresh || tail_bytes + new_bytes >= settings.chunk_bytes as u64 || tail.len() >= MAX_SHARED_BLOCKS {
        return tail.len();
    }

    let mut later_bytes = 0;
    let mut count = 0;
    for entry in tail.iter().rev() {
        let is_similar = count < MERGE_BLOCKS || entry.bytes <= later_bytes;
        if entry.bytes >= settings.small_block_bytes as u64 || !is_similar {
            break;
        }
        later_bytes += entry.bytes;
        count += 1;
    }

    // The oldest of them must not outweigh the others.
    while count >= MERGE_BLOCKS && tail[tail.len() - count].bytes * 2 > later_bytes {
        later_bytes -= tail[tail.len() - count].bytes;
        count -= 1;
    }
    if count >= MERGE_BLOCKS { count } else { 0 }
}
