//! What went through the partitions of a topic on this broker (`BrokerTopicMetrics`). Counted once for a topic, so that an
//! idle partition pays nothing for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A topic that has partitions here.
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

/// A reading of the counters. They only rise.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes and records that clients and coordinators appended.
    pub bytes_in: u64,
    pub messages_in: u64,
    /// Bytes of records that consumers were sent.
    pub bytes_out: u64,
    /// Batches that were to be written and partitions that consumers wanted to read, and those of them that failed for a
    /// reason that lies in the log or in the batch.
    pub produces: u64,
    pub fetches: u64,
    pub failed_produce: u64,
    pub failed_fetch: u64,
}

impl Traffic {
    /// Whether nothing ever went through.
    pub fn is_none(&self) -> bool {
        *self == Traffic::default()
    }
}

impl std::ops::AddAssign for Traffic {
    fn add_assign(&mut self, more: Traffic) {
        self.bytes_in += more.bytes_in;
        self.messages_in += more.messages_in;
        self.bytes_out += more.bytes_out;
        self.produces += more.produces;
        self.fetches += more.fetches;
        self.failed_produce += more.failed_produce;
        self.failed_fetch += more.failed_fetch;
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
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let failed_produce = get(&self.failed_produce);
        Traffic {
            bytes_in: get(&self.bytes_in),
            messages_in: get(&self.messages_in),
            bytes_out: get(&self.bytes_out),
            produces: get(&self.produced) + failed_produce,
            fetches: get(&self.fetches),
            failed_produce,
            failed_fetch: get(&self.failed_fetch),
        }
    }

    pub(crate) fn appended(&self, bytes: usize, messages: i64) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.messages_in.fetch_add(messages.unsigned_abs(), Ordering::Relaxed);
        self.produced.fetch_add(1, Ordering::Relaxed);
    }
}
