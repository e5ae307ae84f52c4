//! A consumer of librdkafka that may lock itself up: when a broker leaves the metadata while an OffsetForLeaderEpoch is
//! under way, two of its threads wait for each other for ever (its issue 5476, open as of 2.16; brokers of Apache Kafka
//! provoke it as well). Its user goes on with another one. That it is not the cluster that keeps silent shows by a call
//! with a limit, which the client does not keep.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::message::BorrowedMessage;

/// Silence after which a consumer is looked at.
const SILENCE: Duration = Duration::from_secs(10);
/// What a metadata request may take, and what any call may take.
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
        self.consumer.as_ref().expect("it is there until it is dropped")
    }

    pub fn context(&self) -> &C {
        self.consumer().client().context()
    }

    /// The next message or error, if there is one within `limit`.
    pub fn poll(&mut self, limit: Duration) -> Option<rdkafka::error::KafkaResult<BorrowedMessage<'_>>> {
        let polled = self.consumer.as_ref()?.poll(limit);
        if matches!(polled, Some(Ok(_))) {
            self.heard = Instant::now();
        }
        polled
    }

    /// Whether the client itself is why nothing was read for a while.
    pub fn is_locked_up(&mut self) -> bool {
        if self.heard.elapsed() < SILENCE {
            return false;
        }
        self.heard = Instant::now();
        self.call(|consumer| drop(consumer.fetch_metadata(None, ASK_LIMIT))).is_none()
    }

    /// Runs something that might never return; then the answer is `None`.
    pub fn call<T: Send + 'static>(&self, work: impl FnOnce(&BaseConsumer<C>) -> T + Send + 'static) -> Option<T> {
        let consumer = self.consumer().clone();
        within_limit(move || work(&consumer))
    }
}

impl<C: ConsumerContext + 'static> Drop for Guarded<C> {
    /// Leaves the group, if there is one, which a consumer that is locked up never ends to do.
    fn drop(&mut self) {
        let consumer = self.consumer.take();
        within_limit(move || drop(consumer));
    }
}

fn within_limit<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = channel();
    // Nobody waits any more if the answer comes late.
    std::thread::spawn(move || done.send(work()).ok());
    result.recv_timeout(CALL_LIMIT).ok()
}
