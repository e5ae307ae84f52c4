//! What a running broker consists of: the closed list of things that a handler
//! may touch.

mod leader_lease;

use std::sync::Arc;
use std::time::Duration;

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_groups::GroupCoordinator;
use millrace_metadata::config::CompressionType;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_net::AnswerMemory;
use millrace_net::tls::TlsListeners;
use millrace_replica::ReplicaManager;
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::TokenDirectory;
use millrace_transactions::ProducerIds;
use tokio::sync::{Semaphore, watch};

use crate::clock::Clock;
use crate::fetch_sessions::FetchSessions;
use crate::logging::Loggers;
use crate::metrics::{Meters, Metrics, Tracer};
use crate::storage::{Backups, StorageHealth};
use crate::suspect_leaders::Suspects;
use crate::throttle::Throttles;

pub use leader_lease::Agreed;

/// One running broker.
pub struct Broker {
    /// This broker's id in the cluster.
    pub node_id: i32,
    /// The cluster's id, 22 characters.
    pub cluster_id: String,
    /// Settings, static and dynamic.
    pub config: Arc<LiveConfig>,
    /// This broker's epoch: another one after each registration.
    pub epoch: watch::Receiver<i64>,
    /// The way to the controllers, which decide what the cluster's metadata becomes.
    pub controller: Arc<ControllerLink>,
    /// The cluster's metadata as far as this broker serves it.
    pub images: watch::Receiver<Arc<Image>>,
    /// Index of the image that the replicas are in step with: what it says of partitions is served.
    pub served: watch::Receiver<u64>,
    /// What the active controller last vouched for.
    pub agreed: watch::Receiver<Agreed>,
    /// The partitions that are here.
    pub replicas: Arc<ReplicaManager>,
    /// Consumer groups whose coordinator is here.
    pub groups: GroupCoordinator,
    /// Producer ids for idempotent producers.
    pub producer_ids: ProducerIds,
    /// Incremental fetch sessions.
    pub sessions: FetchSessions,
    /// Time of day.
    pub clock: Clock,
    /// Levels of the log output.
    pub loggers: Arc<Loggers>,
    /// Decides who may do what.
    pub authorizer: Arc<Authorizer>,
    /// Delegation tokens, and what proves them.
    pub tokens: Arc<TokenDirectory>,
    /// What clients may use.
    pub quotas: Arc<Quotas>,
    /// Counters of requests.
    pub metrics: Metrics,
    /// Chooses requests of which traces tell.
    pub tracer: Arc<Tracer>,
    /// Counters of replication.
    pub meters: Arc<Meters>,
    /// Rates of replication.
    pub throttles: Arc<Throttles>,
    /// Leaders that were just lost.
    pub suspects: Arc<Suspects>,
    /// Bytes of answers that wait for slow readers.
    pub answers: AnswerMemory,
    /// Turns for batches that take long to check, so that they leave time for everything else.
    pub long_checks: Arc<Semaphore>,
    /// Faults of the data directories.
    pub storage: Arc<StorageHealth>,
    /// The snapshot of a running backup.
    pub backups: Backups,
    /// Certificates of the listeners.
    pub tls: Arc<TlsListeners>,
}

impl Broker {
    /// The newest image of the cluster's metadata.
    #[inline]
    pub fn image(&self) -> Arc<Image> {
        self.images.borrow().clone()
    }

    /// Has the controller decide the command, and returns when this broker serves what came of it: a client that asks
    /// next sees it. Waits as long as `request.timeout.ms` says.
    ///
    /// # Errors
    /// See [`Broker::submit_within`].
    pub async fn submit_and_serve(&self, command: Command) -> Result<Reply, ApiError> {
        self.submit_within(command, 0).await
    }

    /// As [`Broker::submit_and_serve`], for a client that waits `timeout_ms`; 0 or less means `request.timeout.ms`.
    ///
    /// # Errors
    /// See [`ControllerLink::submit`]. `REQUEST_TIMED_OUT` if it took too long: the command may be carried out later.
    pub async fn submit_within(&self, command: Command, timeout_ms: i32) -> Result<Reply, ApiError> {
        let served = async {
            let reply = self.controller.submit(command).await?;
            let index = self.controller.images().borrow().index;
            // The sender lives as long as the broker; without it there is nothing to wait for.
            drop(self.served.clone().wait_for(|served| *served >= index).await);
            Ok(reply)
        };
        let ms = if timeout_ms > 0 { timeout_ms } else { self.config.current().request_timeout_ms };
        let limit = Duration::from_millis(u64::try_from(ms).unwrap_or_default());
        match tokio::time::timeout(limit, served).await {
            Ok(reply) => reply,
            Err(_) => Err(ErrorCode::RequestTimedOut.into()),
        }
    }

    /// A producer id that nobody else has.
    ///
    /// # Errors
    /// A code that makes the client ask again.
    pub async fn next_producer_id(&self) -> Result<i64, ErrorCode> {
        self.producer_ids.next().await.map_err(|error| {
            tracing::warn!(%error, "no producer ids could be had from the controller");
            ErrorCode::CoordinatorLoadInProgress
        })
    }

    /// Whether `advertised.listeners` pins the address of this listener.
    pub fn is_address_pinned(&self, listener: &str) -> bool {
        self.config.current().advertised.iter().any(|pinned| pinned.name == listener)
    }

    /// Whether `compression.type` of the topic is zstd.
    pub fn compresses_with_zstd(&self, topic: &str) -> bool {
        self.config.topic_config(&self.image(), topic).compression_type == CompressionType::Zstd
    }
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}
