//! Exits a process that links RocksDB.

use std::io::Write;

/// Exits immediately. A normal exit first destroys RocksDB's global objects, and a thread that still uses a store, for
/// example after a fatal error, would then abort the process.
pub fn end_process(code: u8) -> ! {
    // The reader may be gone, and there is nowhere to report that.
    let _ = std::io::stdout().flush();
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(i32::from(code)) }
}
