//! The state that the API and the deliveries of one broker share.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_delivery::Outputs;
use millrace_delivery::buckets::Buckets;
use millrace_delivery::failure::Failure;
use millrace_delivery::function::Invoker;
use millrace_delivery::outbound::Outbound;
use millrace_frontend::cluster::Cluster;
use millrace_metadata::features::{ENCRYPTED_SECRETS, MILLRACE_VERSION};
use millrace_security::encryption::{EncryptError, MasterKeys};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;

use crate::config::destination::Destination;
use crate::config::stored::StoredDestination;
use crate::memory::Memory;
use crate::process::decoding::Schemas;
use crate::process::query_pool::QueryPool;
use crate::stats::Stats;

/// Reads that measure buffers. Each holds one response, outside of [`Memory`].
const MAX_CONCURRENT_SCANS: usize = 4;
/// Conversions to Parquet. Each holds one parsed record, outside of [`Memory`].
const MAX_CONCURRENT_CONVERSIONS: usize = 2;

pub struct Firehose {
    pub(crate) cluster: Cluster,
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) buckets: Arc<Buckets>,
    pub(crate) functions: Arc<Invoker>,
    pub(crate) memory: Memory,
    /// The cluster, for the reads that measure buffers.
    pub(crate) scans: Cluster,
    pub(crate) conversions: Semaphore,
    pub(crate) queries: QueryPool,
    pub(crate) schemas: Schemas,
    pub(crate) keys: RwLock<MasterKeys>,
    pub(crate) stats: Mutex<BTreeMap<String, Arc<Stats>>>,
}

impl Firehose {
    /// Deliveries run in [`supervise`](millrace_delivery::scheduler::supervise).
    ///
    /// # Errors
    /// The key file cannot be used.
    pub fn new(cluster: Cluster, outputs: Outputs, schemas: Schemas) -> Result<Arc<Firehose>, String> {
        let Outputs { outbound, buckets, functions } = outputs;
        let settings = &outbound.settings;
        let memory = Memory::new(settings.memory_bytes);
        let keys = settings.key_file.as_deref().map(MasterKeys::load).transpose();
        let keys = keys.map_err(|why| format!("secrets.keys.location or aws.video.keys.location={why}"))?;
        let scans = cluster.with_read_limit(MAX_CONCURRENT_SCANS);

        Ok(Arc::new(Firehose {
            cluster,
            outbound,
            buckets,
            functions,
            memory,
            scans,
            conversions: Semaphore::new(MAX_CONCURRENT_CONVERSIONS),
            queries: QueryPool::default(),
            schemas,
            keys: RwLock::new(keys.unwrap_or_default()),
            stats: Mutex::default(),
        }))
    }

    /// The delivery streams that this broker has received records for or has delivered, by name.
    pub fn stats(&self) -> BTreeMap<String, Arc<Stats>> {
        self.stats.lock().clone()
    }

    /// The memory that deliveries have reserved.
    pub fn reserved_bytes(&self) -> usize {
        self.memory.reserved_bytes()
    }

    /// Whether every broker can read encrypted secrets.
    pub(crate) fn may_encrypt(&self) -> bool {
        self.cluster.image().level(MILLRACE_VERSION) >= ENCRYPTED_SECRETS
    }

    pub(crate) fn encrypt(
        &self,
        destination: &Destination,
        stream_id: &str,
    ) -> Result<StoredDestination, EncryptError> {
        if self.may_encrypt() {
            StoredDestination::new(destination, &self.keys.read(), stream_id)
        } else {
            StoredDestination::new(destination, &MasterKeys::default(), stream_id)
        }
    }

    pub(crate) fn decrypt(&self, stored: &StoredDestination, stream_id: &str) -> Result<Destination, Failure> {
        stored.with_secrets(&self.keys.read(), stream_id).map_err(|error| {
            let broker = self.cluster.node_id();
            let remedy = format!("restore it in secrets.keys.location of broker {broker}, or send the secret again");
            Failure::new("Secrets.KeyUnavailable", format!("{error}; {remedy}"))
        })
    }

    pub(crate) fn stats_of(&self, name: &str) -> Arc<Stats> {
        self.stats.lock().entry(name.to_owned()).or_default().clone()
    }
}
