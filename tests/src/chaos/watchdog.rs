//! Detects a deadlocked librdkafka consumer, so that the caller can replace it.
//!
//! Two librdkafka threads deadlock if a broker leaves the metadata during an OffsetForLeaderEpoch request (librdkafka
//! issue 5476, open as of 2.16; Apache Kafka triggers it too). A call that overruns its own timeout distinguishes this
//! from an unresponsive cluster.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::message::BorrowedMessage;

/// A consumer that reads nothing for this long is probed.
const SILENCE: Duration = Duration::from_secs(10);
/// Timeouts of the probe's metadata request, and of any call.
const ASK_LIMIT: Duration = Duration::from_secs(2);
const CALL_LIMIT: Duration = Duration::from_secs(20);

pub struct Guarded<C: ConsumerContext + 'static> {
    consumer: Option<Arc<BaseConsumer<C>>>,
    heard: Instant,
}

impl<C: ConsumerContext + 'static> Guarded<C> {
    pub fn new(consumer: BaseConsumer<C>) -> Guarded<C> {
        Guarded { consumer: Some(Arc::new(consumer)), heard: Instant::now() }
    }

    fn consumer(&self) -> &Arc<BaseConsumer<C>> {
        self.consumer.as_ref().expect("only drop takes the consumer")
    }

    pub fn context(&self) -> &C {
        self.consumer().client().context()
    }

    pub fn poll(&mut self, limit: Duration) -> Option<rdkafka::error::KafkaResult<BorrowedMessage<'_>>> {
        let polled = self.consumer.as_ref()?.poll(limit);
        if matches!(polled, Some(Ok(_))) {
            self.heard = Instant::now();
        }
        polled
    }

    /// Whether the consumer is idle because librdkafka has deadlocked.
    pub fn is_locked_up(&mut self) -> bool {
        if self.heard.elapsed() < SILENCE {
            return false;
        }
        self.heard = Instant::now();
        self.call(|consumer| drop(consumer.fetch_metadata(None, ASK_LIMIT))).is_none()
    }

    /// Runs a call that may hang. Returns `None` on timeout.
    pub fn call<T: Send + 'static>(&self, work: impl FnOnce(&BaseConsumer<C>) -> T + Send + 'static) -> Option<T> {
        let consumer = self.consumer().clone();
        within_limit(move || work(&consumer))
    }
}

impl<C: ConsumerContext + 'static> Drop for Guarded<C> {
    /// Closing leaves the group, which never completes in a deadlocked consumer.
    fn drop(&mut self) {
        let consumer = self.consumer.take();
        within_limit(move || drop(consumer));
    }
}

fn within_limit<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = channel();
    // The receiver is gone after a timeout.
    std::thread::spawn(move || done.send(work()).ok());
    result.recv_timeout(CALL_LIMIT).ok()
}
