//! The state that the API and the mappings of one broker share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use millrace_delivery::Outputs;
use millrace_frontend::cluster::Cluster;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::memory::Memory;

/// A read that waits for records takes a connection. Further partitions are polled.
const MAX_WAITING_READS: usize = 256;

pub struct Lambda {
    pub(crate) cluster: Cluster,
    pub(crate) outputs: Outputs,
    pub(crate) memory: Memory,
    pub(crate) waiting_reads: Semaphore,
    pub(crate) stats: Mutex<BTreeMap<String, Arc<Stats>>>,
}

/// Of one mapping, since this broker took it over.
#[derive(Default)]
pub struct Stats {
    pub function: Mutex<String>,
    pub invocations: AtomicU64,
    pub errors: AtomicU64,
    pub delivered_records: AtomicU64,
    pub discarded_records: AtomicU64,
    pub is_failing: AtomicBool,
}

impl Lambda {
    /// Mappings run in [`supervise`](millrace_delivery::scheduler::supervise).
    pub fn new(cluster: Cluster, outputs: Outputs, memory_bytes: usize) -> Arc<Lambda> {
        let waiting_reads = Semaphore::new(MAX_WAITING_READS);
        Arc::new(Lambda { cluster, outputs, memory: Memory::new(memory_bytes), waiting_reads, stats: Mutex::default() })
    }

    /// The mappings that this broker runs, by UUID.
    pub fn stats(&self) -> BTreeMap<String, Arc<Stats>> {
        self.stats.lock().clone()
    }
}
