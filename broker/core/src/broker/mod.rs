//! The state of a running broker. Request handlers can reach nothing else.

mod leader_lease;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use millrace_client::Connection;
use millrace_client::pool::CallError;
use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_groups::GroupCoordinator;
use millrace_leases::LeaseCoordinator;
use millrace_link::Links;
use millrace_metadata::config::CompressionType;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_net::ResponseMemory;
use millrace_net::tls::TlsListeners;
use millrace_replica::ReplicaManager;
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::DelegationTokenCache;
use millrace_share::{Rules, ShareCoordinator};
use millrace_transactions::{ProducerIds, TransactionCoordinator};
use tokio::sync::{Semaphore, watch};

use crate::aws_consumers::AwsConsumers;
use crate::bucket::Tiering;
use crate::clock::Clock;
use crate::fetch_sessions::FetchSessions;
use crate::logging::Loggers;
use crate::metrics::{Metrics, ReplicationMetrics, Tracer};
use crate::peers::{Lane, Peers};
use crate::schema_ids::SchemaIds;
use crate::share_partitions::{self, Registry};
use crate::storage::{Backups, StorageHealth};
use crate::submit_limits::SubmitLimits;
use crate::suspect_leaders::SuspectLeaders;
use crate::throttle::Throttles;

pub use leader_lease::LeaderLease;

pub struct Broker {
    pub node_id: i32,
    /// 22 characters.
    pub cluster_id: String,
    /// Static and dynamic configuration.
    pub config: Arc<LiveConfig>,
    /// The broker epoch, which changes with each registration.
    pub epoch: watch::Receiver<i64>,
    pub controller: Arc<ControllerLink>,
    /// The cluster metadata that this broker serves.
    pub images: watch::Receiver<Arc<Image>>,
    /// Index of the last image that was applied to the local replicas.
    pub applied_index: watch::Receiver<u64>,
    pub lease: watch::Receiver<LeaderLease>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub transactions: TransactionCoordinator,
    pub share_coordinator: ShareCoordinator,
    pub share_partitions: Registry,
    pub leases: LeaseCoordinator,
    pub aws_consumers: Box<dyn AwsConsumers>,
    /// Set once the broker serves. It is weak, because the registry is a client of this broker.
    pub schema_ids: OnceLock<Weak<dyn SchemaIds>>,
    /// As `schema_ids`.
    pub links: OnceLock<Weak<Links>>,
    pub peers: Peers,
    pub producer_ids: ProducerIds,
    pub sessions: FetchSessions,
    pub clock: Clock,
    pub loggers: Arc<Loggers>,
    pub authorizer: Arc<Authorizer>,
    /// Delegation tokens and their credentials.
    pub tokens: Arc<DelegationTokenCache>,
    pub quotas: Arc<Quotas>,
    pub metrics: Metrics,
    pub tracer: Arc<Tracer>,
    pub replication_metrics: Arc<ReplicationMetrics>,
    pub throttles: Arc<Throttles>,
    pub suspects: Arc<SuspectLeaders>,
    /// Accounts for response bytes that are queued for slow readers.
    pub response_memory: ResponseMemory,
    /// Limits concurrent validation of expensive batches, so that they cannot starve other requests.
    pub validation_permits: Arc<Semaphore>,
    pub storage: Arc<StorageHealth>,
    pub backups: Backups,
    /// `None` if tiered storage is off.
    pub tiering: Option<Arc<Tiering>>,
    pub tls: Arc<TlsListeners>,
}

impl Broker {
    /// The latest metadata image.
    #[inline]
    pub fn image(&self) -> Arc<Image> {
        self.images.borrow().clone()
    }

    /// Submits a command to the controller and waits until this broker has applied the result, so that the client's
    /// next request sees it. Times out after `request.timeout.ms`.
    ///
    /// # Errors
    /// See [`Broker::submit_within`].
    pub async fn submit_and_apply(&self, command: Command) -> Result<Reply, ApiError> {
        self.submit_within(command, 0).await
    }

    /// Like [`Broker::submit_and_apply`], with the client's timeout. Zero or less selects `request.timeout.ms`.
    ///
    /// # Errors
    /// See [`ControllerLink::submit`]. After `REQUEST_TIMED_OUT` the command may still take effect.
    pub async fn submit_within(&self, command: Command, timeout_ms: i32) -> Result<Reply, ApiError> {
        self.submit_limited(command, SubmitLimits::new(timeout_ms, &self.config)).await
    }

    /// Fails at once if no controller is reachable. Automatic topic creation must not block a connection that also
    /// carries records.
    pub(crate) async fn submit_once(&self, command: Command) -> Result<Reply, ApiError> {
        let limits = SubmitLimits { retry_for: Duration::ZERO, ..SubmitLimits::new(0, &self.config) };
        self.submit_limited(command, limits).await
    }

    async fn submit_limited(&self, command: Command, limits: SubmitLimits) -> Result<Reply, ApiError> {
        let served = async {
            let reply = self.controller.submit_retrying(command, limits.retry_for).await?;
            let index = self.controller.images().borrow().index;
            // The sender is dropped only when the broker shuts down.
            drop(self.applied_index.clone().wait_for(|served| *served >= index).await);
            Ok(reply)
        };
        match tokio::time::timeout(limits.timeout, served).await {
            Ok(reply) => reply,
            Err(_) => Err(ErrorCode::RequestTimedOut.into()),
        }
    }

    /// Allocates a producer id that is unique in the cluster.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, which clients retry.
    pub async fn next_producer_id(&self) -> Result<i64, ErrorCode> {
        self.producer_ids.next().await.map_err(|error| {
            tracing::warn!(%error, "failed to allocate producer ids from the controller");
            ErrorCode::CoordinatorLoadInProgress
        })
    }

    /// Sends a request to another broker.
    pub(crate) async fn send_to_peer<T, F: Future<Output = Result<T, millrace_client::Error>>>(
        &self,
        node: i32,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, CallError> {
        let lease = self.peers.lease(&self.config.current(), &self.tls, &self.images, node, lane).await?;
        lease.run(request).await?.map_err(CallError::of_request)
    }

    /// # Errors
    /// `BROKER_NOT_AVAILABLE` while the broker starts or stops.
    pub fn links(&self) -> Result<Arc<Links>, ApiError> {
        self.links.get().and_then(Weak::upgrade).ok_or_else(|| ErrorCode::BrokerNotAvailable.into())
    }

    /// The delivery settings of a share group.
    pub fn share_rules(&self, group: &str) -> Rules {
        share_partitions::rules(&self.config.current().share, &self.image(), group)
    }

    /// Whether `advertised.listeners` sets the address of this listener.
    pub fn is_address_pinned(&self, listener: &str) -> bool {
        self.config.current().advertised.iter().any(|pinned| pinned.name == listener)
    }

    /// Whether the topic's `compression.type` is zstd.
    pub fn compresses_with_zstd(&self, topic: &str) -> bool {
        self.config.topic_config(&self.image(), topic).compression_type == CompressionType::Zstd
    }
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

// Former name.
#[doc(hidden)]
pub use LeaderLease as Agreed;
