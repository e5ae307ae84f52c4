//! What stays in the page cache: data that consumers are about to read does, copies for other places do not.
//!
//! RocksDB has no way to say either for a single file or read, so this crate takes the place of two functions of the C library.
//!
//! RocksDB's `SstFileWriter` asks the kernel after every MiB to forget the file that it writes
//! (`POSIX_FADV_DONTNEED`), and its C interface has no way to turn that off. The consumers that read these batches a
//! moment later would then read them from the disk: measured, a warm scan falls from 3,500 to 450–1,200 MB/s and
//! costs 0.5–1.6 instead of 0.2 CPU s/GB. So this crate defines `posix_fadvise` itself: the one advice is dropped,
//! all others go on to the kernel.

use std::cell::Cell;
use std::fs::File;
use std::ops::Range;
use std::os::fd::AsRawFd;

use libc::{c_int, c_void, off_t, size_t, ssize_t};

const PAGE: off_t = 4096;

/// Takes the place of the C library's function for everything that is linked into the program.
///
/// # Safety
/// As the C library's: none of the arguments is a pointer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn posix_fadvise(fd: c_int, offset: off_t, len: off_t, advice: c_int) -> c_int {
    if advice == libc::POSIX_FADV_DONTNEED { 0 } else { advise(fd, offset, len, advice) }
}

/// Gives the kernel an advice; whoever does not pass the answer on can do without.
fn advise(fd: c_int, offset: off_t, len: off_t, advice: c_int) -> c_int {
    // SAFETY: the system call takes four integers and touches no memory.
    let failed = unsafe { libc::syscall(libc::SYS_fadvise64, fd, offset, len, advice) } != 0;
    if failed { std::io::Error::last_os_error().raw_os_error().unwrap_or(libc::EINVAL) } else { 0 }
}

/// As [`posix_fadvise`], under the name that programs with 64-bit offsets use.
///
/// # Safety
/// As [`posix_fadvise`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn posix_fadvise64(fd: c_int, offset: off_t, len: off_t, advice: c_int) -> c_int {
    // SAFETY: as above.
    unsafe { posix_fadvise(fd, offset, len, advice) }
}

/// Takes the place of the C library's function, with which RocksDB reads its files, for everything that is linked into the
/// program. What it reads within [`passing`] does not stay.
///
/// # Safety
/// As the C library's: `buffer` has room for `len` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pread(fd: c_int, buffer: *mut c_void, len: size_t, offset: off_t) -> ssize_t {
    let passes = PASSING.get() && len > 0 && !holds(fd, offset + len as off_t / 2);
    if passes {
        fetch(fd, offset, len as off_t);
    }
    // SAFETY: as the caller promises.
    let read = unsafe { libc::pread64(fd, buffer, len, offset) };
    if passes && read > 0 {
        // The first and the last page go as well, with what others have on them.
        let from = offset / PAGE * PAGE;
        let to = (offset + len as off_t + PAGE - 1) / PAGE * PAGE;
        advise(fd, from, to - from, libc::POSIX_FADV_DONTNEED);
    }
    read
}

thread_local! {
    static PASSING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read`; what that has RocksDB read from the disk is not in the page cache afterwards. What was there stays.
pub(crate) fn passing<T>(read: impl FnOnce() -> T) -> T {
    struct End;
    impl Drop for End {
        fn drop(&mut self) {
            PASSING.set(false);
        }
    }
    PASSING.set(true);
    let _end = End;
    read()
}

/// Whether this thread is within [`passing`].
pub(crate) fn is_passing() -> bool {
    PASSING.get()
}

/// Takes these bytes of a file, which are on the disk, out of the page cache.
pub(crate) fn forget(file: &File, bytes: Range<u64>) {
    if !bytes.is_empty() {
        let len = (bytes.end - bytes.start) as off_t;
        advise(file.as_raw_fd(), bytes.start as off_t, len, libc::POSIX_FADV_DONTNEED);
    }
}

/// Has these bytes read from the disk, and no others: who reads them then does not make the kernel read ahead, which may be
/// by megabytes.
fn fetch(fd: c_int, offset: off_t, len: off_t) {
    /// The kernel takes no more at once.
    const STEP: off_t = 128 << 10;
    let mut at = 0;
    while at < len {
        advise(fd, offset + at, STEP.min(len - at), libc::POSIX_FADV_WILLNEED);
        at += STEP;
    }
}

/// Whether the page cache has this byte of a file; also true where that cannot be told.
fn holds(fd: c_int, at: off_t) -> bool {
    let (len, mut page) = (PAGE as usize, 1u8);
    // SAFETY: a new mapping of one page of an open file, which nobody reads and which is gone when this returns; the kernel
    // writes one byte for it.
    unsafe {
        let map = libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, fd, at / PAGE * PAGE);
        if map == libc::MAP_FAILED {
            return true;
        }
        let told = libc::mincore(map, len, &mut page) == 0;
        libc::munmap(map, len);
        !told || page & 1 == 1
    }
}

/// Makes the linker take this module's object file into the program.
pub(crate) fn link() {
    std::hint::black_box(posix_fadvise as unsafe extern "C" fn(c_int, off_t, off_t, c_int) -> c_int);
    std::hint::black_box(posix_fadvise64 as unsafe extern "C" fn(c_int, off_t, off_t, c_int) -> c_int);
    std::hint::black_box(pread as unsafe extern "C" fn(c_int, *mut c_void, size_t, off_t) -> ssize_t);
}
