//! Erases ranges of a data file in place. The file system frees the whole blocks of a range, and zeroes the rest.
//!
//! Zeroing rewrites blocks that also hold live batches. That is safe: a power cut leaves each sector old or new, and
//! both have the same live bytes.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};

use super::pacing::{FREE_STEP, Pacing};
use crate::disk::aligned::ALIGN;

/// For pacing, a hole counts as at least this many bytes.
const MIN_HOLE_COST: u64 = 32 << 10;

/// Sorts `ranges`, and joins those that are at most `gap` bytes apart.
pub(crate) fn joined(mut ranges: Vec<Range<u64>>, gap: u64) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let is_adjacent = next.start <= last.end + gap;
        if is_adjacent {
            last.end = last.end.max(next.end);
        }
        is_adjacent
    });
    ranges
}

/// The disk space that [`punch`] frees.
pub(crate) fn freed_bytes(ranges: &[Range<u64>]) -> u64 {
    let block = ALIGN as u64;
    ranges.iter().map(|range| (range.end / block).saturating_sub(range.start.div_ceil(block)) * block).sum()
}

/// Returns the file, which the caller must sync.
///
/// # Errors
/// The file system has no holes, or the file has another hard link, whose contents must not change.
pub(crate) fn punch(path: &Path, ranges: &[Range<u64>], pacing: Pacing<'_>) -> io::Result<File> {
    let file = OpenOptions::new().write(true).open(path)?;
    if file.metadata()?.nlink() > 1 {
        return Err(io::Error::other("the file has another hard link"));
    }

    let mut cost = 0;
    for range in ranges {
        let mut start = range.start;
        while start < range.end {
            let end = range.end.min((start + FREE_STEP) / ALIGN as u64 * ALIGN as u64);
            fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, start, end - start)?;
            cost += MIN_HOLE_COST.max(end - start);
            start = end;

            if cost >= FREE_STEP {
                cost -= FREE_STEP;
                pacing.pause();
            }
        }
    }
    Ok(file)
}
