//! The state of a running broker, and its background work: replication, fetch sessions, quotas and storage repair.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod backup;
pub mod broker;
pub mod clock;
mod compat;
pub mod coordinator;
pub mod fetch_sessions;
pub mod metrics;
pub mod node;
pub mod peers;
pub mod replication;
pub mod security;
pub mod service_hooks;
pub mod share;
pub mod storage;
pub mod tiering;
pub mod transactions;

use std::sync::{Arc, OnceLock};

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_logging::Loggers;
use millrace_metadata::Image;
use millrace_net::ResponseMemory;
use millrace_replica::ReplicaManager;
use millrace_transactions::ProducerIds;
use tokio::sync::{Semaphore, watch};

pub use broker::LeaderLease;
pub use node::Node;

/// The state of a running broker, with one part for each feature. Request handlers can reach nothing else.
pub struct Broker {
    pub node_id: i32,
    /// 22 characters.
    pub cluster_id: String,
    /// Static and dynamic configuration.
    pub config: Arc<LiveConfig>,
    pub clock: clock::Clock,
    pub controller: Arc<ControllerLink>,
    /// The cluster metadata that this broker serves.
    pub images: watch::Receiver<Arc<Image>>,
    pub replicas: Arc<ReplicaManager>,

    pub coordinators: coordinator::Coordinators,
    pub fetch: FetchState,
    pub replication: replication::ReplicationState,
    pub security: security::Security,
    pub storage: Arc<storage::StorageHealth>,
    pub backups: backup::Backups,
    /// `None` if tiered storage is off.
    pub tiering: Option<Arc<tiering::bucket::Tiering>>,
    pub hooks: service_hooks::ServiceHooks,
    pub metrics: metrics::Metrics,
    pub tracer: Arc<metrics::Tracer>,

    epoch: watch::Receiver<i64>,
    /// Index of the last image that was applied to the local replicas.
    applied_index: watch::Receiver<u64>,
    lease: watch::Receiver<LeaderLease>,
    peers: Arc<peers::Peers>,
    producer_ids: Arc<ProducerIds>,
    loggers: Arc<Loggers>,
    validation_permits: Arc<Semaphore>,
    former: OnceLock<compat::BrokerFields>,
}

/// What Fetch and ShareFetch keep between requests.
pub struct FetchState {
    pub sessions: Arc<fetch_sessions::FetchSessions>,
    pub share_partitions: Arc<share::partitions::Registry>,
    /// Accounts for response bytes that are queued for slow readers.
    pub response_memory: Arc<ResponseMemory>,
}

#[doc(hidden)]
pub use crate::compat::*;
