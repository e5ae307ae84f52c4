//! The state that the API and the deliveries of one broker share.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::cluster::Cluster;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::destination::buckets::Buckets;
use crate::outbound::Outbound;
use crate::settings::Settings;
use crate::stats::Stats;

/// Reads that measure buffers. Each holds one response, outside of [`Memory`].
const MAX_CONCURRENT_SCANS: usize = 4;
const PERMIT_BYTES: usize = 1024;

pub struct Firehose {
    pub(crate) cluster: Cluster,
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) buckets: Buckets,
    pub(crate) memory: Memory,
    pub(crate) scans: Semaphore,
    pub(crate) stats: Mutex<BTreeMap<String, Arc<Stats>>>,
}

impl Firehose {
    /// Deliveries run in [`supervise`](crate::supervise).
    ///
    /// # Errors
    /// The `AWS_*` environment variables are inconsistent.
    pub fn new(cluster: Cluster, settings: Settings) -> Result<Arc<Firehose>, String> {
        let memory = Memory::new(settings.memory_bytes);
        let outbound = Arc::new(Outbound::new(settings)?);
        let buckets = Buckets::new(outbound.clone(), cluster.node_id());
        let scans = Semaphore::new(MAX_CONCURRENT_SCANS);
        Ok(Arc::new(Firehose { cluster, outbound, buckets, memory, scans, stats: Mutex::default() }))
    }

    /// The delivery streams that this broker has received records for or has delivered, by name.
    pub fn stats(&self) -> BTreeMap<String, Arc<Stats>> {
        self.stats.lock().clone()
    }

    /// How much of `aws.firehose.memory.bytes` is reserved.
    pub fn reserved_bytes(&self) -> usize {
        self.memory.limit(Pool::All) - self.memory.all.available_permits() * PERMIT_BYTES
    }

    pub(crate) fn stats_of(&self, name: &str) -> Arc<Stats> {
        self.stats.lock().entry(name.to_owned()).or_default().clone()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    All,
    /// Half of the memory, for work that waits for Lambda or for an endpoint. If those hang, S3 deliveries continue.
    External,
}

/// `aws.firehose.memory.bytes`. Reservations are served in order, and no task holds one while it waits for another.
pub struct Memory {
    all: Semaphore,
    external: Semaphore,
    permits: usize,
}

impl Memory {
    fn new(bytes: usize) -> Memory {
        let permits = (bytes / PERMIT_BYTES).clamp(2, u32::MAX as usize);
        Memory { all: Semaphore::new(permits), external: Semaphore::new(permits / 2), permits }
    }

    pub fn limit(&self, pool: Pool) -> usize {
        (if pool == Pool::All { self.permits } else { self.permits / 2 }) * PERMIT_BYTES
    }

    /// Reserves `bytes`, or the whole pool if it is smaller.
    pub async fn reserve(&self, pool: Pool, bytes: usize) -> [Option<SemaphorePermit<'_>>; 2] {
        let permits = bytes.min(self.limit(pool)).div_ceil(PERMIT_BYTES) as u32;
        let external = self.external.acquire_many(if pool == Pool::External { permits } else { 0 }).await.ok();
        [external, self.all.acquire_many(permits).await.ok()]
    }
}
