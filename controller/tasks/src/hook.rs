//! Logs and counts every panic of the process.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::atomic::{AtomicU64, Ordering};

static PANICS: AtomicU64 = AtomicU64::new(0);

/// Sends panics to the log, with a backtrace if `RUST_BACKTRACE` asks for one.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);

        let thread = std::thread::current();
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let backtrace = Backtrace::capture();
        let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
        tracing::error!(thread = thread.name(), cause = panic.payload_as_str(), backtrace, "panicked at {location}");
    }));
}

/// The number of panics since [`install_panic_hook`].
pub fn panic_count() -> u64 {
    PANICS.load(Ordering::Relaxed)
}
