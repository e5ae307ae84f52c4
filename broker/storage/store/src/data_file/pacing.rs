//! Throttles background work, which shares the disk with the journal. No pause is made while a thread is waiting.

use std::time::{Duration, Instant};

use crate::journal::pool::Pool;

/// Writeback starts in steps of this many bytes, one step behind the writer. Journal syncs wait for each step: measured
/// at 200 MB/s, 2.7 ms (p90) with 1 MiB steps and 1.4 ms with these.
pub(super) const WRITEBACK_STEP: u64 = 256 << 10;
/// Bytes freed per step. A file system mounted with `discard` stalls every sync while it frees blocks: measured, 10 ms
/// for 24 MiB and under 1 ms for 2 MiB.
pub(super) const FREE_STEP: u64 = 2 << 20;
/// The longest pause after such a step.
const FREE_PAUSE: Duration = Duration::from_millis(10);
/// The pauses for all dead bytes add up to about this time at most, per halving of those bytes.
const FREE_TIME: Duration = Duration::from_secs(5);

/// Each step takes at least `step`.
#[derive(Clone, Copy)]
pub(crate) struct Pacing<'a> {
    pub pool: &'a Pool,
    pub step: Duration,
}

impl<'a> Pacing<'a> {
    /// Spreads writing a file of `bytes` over `time`.
    pub(crate) fn over(pool: &'a Pool, time: Duration, bytes: u64) -> Pacing<'a> {
        Pacing { pool, step: time / steps(bytes, WRITEBACK_STEP) }
    }

    /// Takes at least `time` per MiB written.
    pub(crate) fn per_mib(pool: &'a Pool, time: Duration) -> Pacing<'a> {
        Pacing::over(pool, time, 1 << 20)
    }

    /// For freeing disk space. The more bytes are dead, the shorter the pauses.
    pub(crate) fn freeing(pool: &'a Pool, dead_bytes: u64) -> Pacing<'a> {
        Pacing { pool, step: FREE_PAUSE.min(FREE_TIME / steps(dead_bytes, FREE_STEP)) }
    }

    /// Pauses for one step.
    pub(super) fn pause(&self) {
        self.pool.throttle(Instant::now() + self.step);
    }
}

fn steps(bytes: u64, step_bytes: u64) -> u32 {
    u32::try_from(bytes / step_bytes).unwrap_or(u32::MAX).max(1)
}
