//! The end of a process that has RocksDB in it.

use std::io::Write;

/// Ends the process at once. An ordinary exit destroys RocksDB's global objects first, and a thread that still works on
/// a store, as after a failure that nobody waits for, then aborts the process instead.
pub fn end_process(code: u8) -> ! {
    // Whoever reads the output may be gone; there is nobody left to tell.
    let _ = std::io::stdout().flush();
    // SAFETY: ends the process; no memory of it is touched any more.
    unsafe { libc::_exit(i32::from(code)) }
}
