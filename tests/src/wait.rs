//! Polls for a condition.

use std::time::{Duration, Instant};

const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(250);
/// The ratio of a pause to the poll before it.
const PAUSE_PER_POLL: u32 = 8;

/// Polls `ready` until it returns a value or `timeout` has passed.
pub fn wait_for<T>(
    what: &str,
    timeout: Duration,
    mut ready: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        let polled = Instant::now();
        if let Some(found) = ready()? {
            return Ok(found);
        }
        if start.elapsed() > timeout {
            anyhow::bail!("{what}: not within {timeout:?}");
        }
        std::thread::sleep(pause(start, polled));
    }
}

/// The pause after a poll that began at `polled`. A poll that starts a program or scrapes a page leaves the CPU to other
/// tests, and a cheap one still measures a time to within 2 ms. No pause adds more than a quarter to the wait.
pub(crate) fn pause(start: Instant, polled: Instant) -> Duration {
    (polled.elapsed() * PAUSE_PER_POLL).min(start.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE)
}
