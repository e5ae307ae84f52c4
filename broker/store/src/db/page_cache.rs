//! Keeps data that consumers are about to read in the page cache, and keeps replica copies and scrubs out of it.
//!
//! RocksDB's C API controls neither, so the store runs RocksDB on the file system wrapper in `page_cache.cc`:
//!
//! - `SstFileWriter` evicts its output after every MiB, which would send consumers to the disk. The wrapper ignores
//!   that, and the writer calls [`evict`] for the ranges that should go.
//! - Only RocksDB knows which bytes of which file a lookup reads. The wrapper reports each read to the hooks below.

use std::cell::Cell;
use std::ffi::{CStr, c_char};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::sync::LazyLock;

use librocksdb_sys::rocksdb_env_t;
use rocksdb::Env;
use rustix::fs::{Advice, Mode, OFlags, fadvise};

const PAGE: u64 = 4096;
/// The most bytes that the kernel reads for one `POSIX_FADV_WILLNEED`.
const PREFETCH_STEP: u64 = 128 << 10;

#[repr(C)]
struct ReadHooks {
    begin: unsafe extern "C" fn(*const c_char, u64, u64) -> RawFd,
    end: unsafe extern "C" fn(RawFd, u64, u64),
}

unsafe extern "C" {
    safe fn millrace_page_cache_env(hooks: ReadHooks) -> *mut rocksdb_env_t;
}

/// The environment of every log store. It shares the thread pools of RocksDB's default one.
pub(crate) static ENV: LazyLock<Env> = LazyLock::new(|| {
    // SAFETY: the pointer is a new environment with no other owner.
    unsafe { Env::from_raw(millrace_page_cache_env(ReadHooks { begin: begin_read, end: end_read })) }
});

thread_local! {
    static UNCACHED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read` and evicts the pages that it loads from the disk. Pages that were cached before stay.
pub(crate) fn uncached<T>(read: impl FnOnce() -> T) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            UNCACHED.set(false);
        }
    }
    UNCACHED.set(true);
    let _reset = Reset;
    read()
}

/// Whether this thread is inside [`uncached`].
pub(crate) fn is_uncached() -> bool {
    UNCACHED.get()
}

/// Evicts a range of a file from the page cache. Dirty pages stay.
pub(crate) fn evict(file: impl AsFd, bytes: Range<u64>) {
    advise(file, bytes, Advice::DontNeed);
}

fn advise(file: impl AsFd, bytes: Range<u64>, advice: Advice) {
    // A length of 0 would mean the rest of the file.
    if let Some(len) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
        // A failure affects only caching.
        let _ = fadvise(file, bytes.start, Some(len), advice);
    }
}

/// Returns a descriptor for [`end_read`] if the range must be evicted after the read, and -1 otherwise.
///
/// # Safety
/// `path` is a C string.
unsafe extern "C" fn begin_read(path: *const c_char, offset: u64, len: u64) -> RawFd {
    if !is_uncached() || len == 0 {
        return -1;
    }

    // RocksDB does not expose its own descriptor.
    // SAFETY: the caller guarantees it.
    let opened = rustix::fs::open(unsafe { CStr::from_ptr(path) }, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let Some(file) = opened.ok().filter(|file| !is_cached(file, offset + len / 2)) else { return -1 };

    // Loading exactly this range keeps the read from triggering readahead, which can load megabytes.
    for at in (offset..offset + len).step_by(PREFETCH_STEP as usize) {
        advise(&file, at..(at + PREFETCH_STEP).min(offset + len), Advice::WillNeed);
    }
    file.into_raw_fd()
}

/// # Safety
/// `fd` comes from [`begin_read`] and is not used again.
unsafe extern "C" fn end_read(fd: RawFd, offset: u64, len: u64) {
    // SAFETY: the caller guarantees it.
    let file = unsafe { OwnedFd::from_raw_fd(fd) };
    // Includes the first and last page, although they also hold neighbouring data.
    evict(file, offset / PAGE * PAGE..(offset + len).next_multiple_of(PAGE));
}

/// Whether byte `at` of the file is in the page cache. True if that cannot be determined.
fn is_cached(file: &OwnedFd, at: u64) -> bool {
    let len = PAGE as usize;
    let start = (at / PAGE * PAGE) as libc::off_t;
    let mut page = 1u8;
    // SAFETY: maps one page of an open file, never reads it, and unmaps it before returning. The kernel writes one byte
    // per page.
    unsafe {
        let map = libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), start);
        if map == libc::MAP_FAILED {
            return true;
        }
        let known = libc::mincore(map, len, &mut page) == 0;
        libc::munmap(map, len);
        !known || page & 1 == 1
    }
}
