//! Polls for a condition.

use std::time::{Duration, Instant};

use rdkafka::producer::{BaseProducer, Producer, ProducerContext};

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
/// tests. No pause adds more than a quarter to the wait.
pub(crate) fn pause(start: Instant, polled: Instant) -> Duration {
    // A benchmark measures how long it waits.
    if std::env::var_os("NEXTEST").is_none() {
        return MIN_PAUSE;
    }

    (polled.elapsed() * PAUSE_PER_POLL).min(start.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE)
}

/// Pauses, and then serves the producer's delivery reports. `BaseProducer::poll` would spin for its last millisecond.
pub fn poll_producer<C: ProducerContext>(producer: &BaseProducer<C>, pause: Duration) {
    std::thread::sleep(pause);

    loop {
        let before = producer.in_flight_count();
        producer.poll(Duration::ZERO);
        if producer.in_flight_count() >= before {
            return;
        }
    }
}
