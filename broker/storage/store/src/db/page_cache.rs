//! Loads, evicts and inspects ranges of a file in the page cache. A failure affects only caching, and is ignored.

use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};

use rustix::fs::{Advice, fadvise};

const PAGE: u64 = 4096;
/// The kernel reads at most one device request or one readahead window per `POSIX_FADV_WILLNEED`.
const LOAD_STEP: u64 = 256 << 10;

/// Starts to read a range from the disk, without waiting for it.
pub(crate) fn load(file: impl AsFd, bytes: Range<u64>) {
    for at in bytes.clone().step_by(LOAD_STEP as usize) {
        advise(&file, at..(at + LOAD_STEP).min(bytes.end), Advice::WillNeed);
    }
}

/// Evicts the whole pages of a range. Dirty pages stay.
pub(crate) fn evict(file: impl AsFd, bytes: Range<u64>) {
    advise(file, bytes, Advice::DontNeed);
}

/// Also evicts the first and last page, although they hold neighbouring data.
pub(crate) fn evict_with_edges(file: impl AsFd, bytes: Range<u64>) {
    evict(file, bytes.start / PAGE * PAGE..bytes.end.next_multiple_of(PAGE));
}

/// Makes reads through this descriptor load only the bytes that they ask for.
pub(crate) fn disable_readahead(file: impl AsFd) {
    let _ = fadvise(file, 0, None, Advice::Random);
}

fn advise(file: impl AsFd, bytes: Range<u64>, advice: Advice) {
    // A length of 0 would mean the rest of the file.
    if let Some(len) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
        let _ = fadvise(file, bytes.start, Some(len), advice);
    }
}

/// Whether byte `at` of the file is in the page cache. True if that cannot be determined.
pub(crate) fn is_cached(file: impl AsFd, at: u64) -> bool {
    let fd = file.as_fd().as_raw_fd();
    let len = PAGE as usize;
    let start = (at / PAGE * PAGE) as libc::off_t;
    let mut page = 1u8;
    // SAFETY: maps one page of an open file, never reads it, and unmaps it before returning. The kernel writes one byte
    // per page.
    unsafe {
        let map = libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, fd, start);
        if map == libc::MAP_FAILED {
            return true;
        }
        let known = libc::mincore(map, len, &mut page) == 0;
        libc::munmap(map, len);
        !known || page & 1 == 1
    }
}
