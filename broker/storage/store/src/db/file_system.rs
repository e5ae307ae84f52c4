//! Runs RocksDB on the file system wrapper in `file_system.cc`, which reports two things that the C API does not:
//!
//! - the name that RocksDB gives to an ingested file;
//! - which bytes of which file a lookup reads, so that replica copies and scrubs can leave the page cache unchanged.

use std::cell::Cell;
use std::ffi::{CStr, c_char};
use std::os::fd::{FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::sync::LazyLock;

use librocksdb_sys::rocksdb_env_t;
use rocksdb::Env;
use rustix::fs::{Mode, OFlags};

use super::page_cache;

#[repr(C)]
struct ReadHooks {
    begin: unsafe extern "C" fn(*const c_char, u64, u64) -> RawFd,
    end: unsafe extern "C" fn(RawFd, u64, u64),
}

unsafe extern "C" {
    safe fn millrace_store_env(hooks: ReadHooks) -> *mut rocksdb_env_t;
    safe fn millrace_last_created_table() -> *const c_char;
}

/// The environment of every log store. It shares the thread pools of RocksDB's default one.
pub(super) static ENV: LazyLock<Env> = LazyLock::new(|| {
    // SAFETY: the pointer is a new environment with no other owner.
    unsafe { Env::from_raw(millrace_store_env(ReadHooks { begin: begin_read, end: end_read })) }
});

/// The path of the last SST file that RocksDB has linked or created on this thread; empty if there is none.
pub(super) fn last_created_table() -> String {
    // SAFETY: the pointer is a C string that only this thread changes.
    unsafe { CStr::from_ptr(millrace_last_created_table()) }.to_string_lossy().into_owned()
}

thread_local! {
    static UNCACHED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read` and evicts the pages that RocksDB loads from the disk for it. Pages that were cached before stay.
pub(super) fn uncached<T>(read: impl FnOnce() -> T) -> T {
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
pub(super) fn is_uncached() -> bool {
    UNCACHED.get()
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
    let Some(file) = opened.ok().filter(|file| !page_cache::is_cached(file, offset + len / 2)) else { return -1 };

    // Loading exactly this range keeps the read from triggering readahead, which can load megabytes.
    page_cache::load(&file, offset..offset + len);
    file.into_raw_fd()
}

/// # Safety
/// `fd` comes from [`begin_read`] and is not used again.
unsafe extern "C" fn end_read(fd: RawFd, offset: u64, len: u64) {
    // SAFETY: the caller guarantees it.
    let file = unsafe { OwnedFd::from_raw_fd(fd) };
    page_cache::evict_with_edges(file, offset..offset + len);
}
