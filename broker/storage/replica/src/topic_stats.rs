//! Traffic counters (`BrokerTopicMetrics`). They are kept per topic, so an idle partition needs no memory for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A topic with partitions on this broker.
#[derive(Debug)]
pub struct HostedTopic {
    name: Arc<str>,
    bytes_in: AtomicU64,
    messages_in: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
    produced: AtomicU64,
    pub(crate) failed_produce: AtomicU64,
    pub(crate) fetches: AtomicU64,
    pub(crate) failed_fetch: AtomicU64,
}

/// A snapshot of the counters, which only increase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes and records that clients and coordinators appended.
    pub bytes_in: u64,
    pub messages_in: u64,
    /// Record bytes sent to consumers.
    pub bytes_out: u64,
    /// Produce and consumer fetch attempts per partition, and those that failed because of the log or the batch.
    pub produces: u64,
    pub fetches: u64,
    pub failed_produce: u64,
    pub failed_fetch: u64,
}

impl Traffic {
    /// Whether all counters are zero.
    pub fn is_none(&self) -> bool {
        *self == Traffic::default()
    }
}

impl std::ops::AddAssign for Traffic {
    fn add_assign(&mut self, other: Traffic) {
        self.bytes_in += other.bytes_in;
        self.messages_in += other.messages_in;
        self.bytes_out += other.bytes_out;
        self.produces += other.produces;
        self.fetches += other.fetches;
        self.failed_produce += other.failed_produce;
        self.failed_fetch += other.failed_fetch;
    }
}

impl HostedTopic {
    pub(crate) fn new(name: Arc<str>) -> Arc<HostedTopic> {
        Arc::new(HostedTopic {
            name,
            bytes_in: AtomicU64::new(0),
            messages_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            produced: AtomicU64::new(0),
            failed_produce: AtomicU64::new(0),
            fetches: AtomicU64::new(0),
            failed_fetch: AtomicU64::new(0),
        })
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub fn traffic(&self) -> Traffic {
        let failed_produce = self.failed_produce.load(Ordering::Relaxed);
        Traffic {
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            messages_in: self.messages_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
            produces: self.produced.load(Ordering::Relaxed) + failed_produce,
            fetches: self.fetches.load(Ordering::Relaxed),
            failed_produce,
            failed_fetch: self.failed_fetch.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn appended(&self, bytes: usize, messages: i64) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.messages_in.fetch_add(messages.unsigned_abs(), Ordering::Relaxed);
        self.produced.fetch_add(1, Ordering::Relaxed);
    }
}
