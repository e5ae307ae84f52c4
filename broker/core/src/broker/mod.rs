//! Assembles the [`Broker`], and sends its requests to the controller and to other brokers.

mod assembly;
pub mod auto_create_topics;
mod leader_lease;
mod peer_checks;
pub(crate) mod submit_limits;

use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_client::{CallError, Connection};
use millrace_link::Links;
use millrace_metadata::config::CompressionType;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_share::Rules;
use tokio::sync::{OwnedSemaphorePermit, watch};

use self::submit_limits::SubmitLimits;
pub use crate::Broker;
use crate::peers::Lane;
use crate::share::partitions;

pub use assembly::BrokerParts;
pub use leader_lease::LeaderLease;
pub use peer_checks::PEER_TIMEOUT;

impl Broker {
    /// The latest metadata image.
    #[inline]
    pub fn image(&self) -> Arc<Image> {
        self.images.borrow().clone()
    }

    /// The broker epoch, which changes with each registration.
    pub fn epoch(&self) -> i64 {
        *self.epoch.borrow()
    }

    pub fn epochs(&self) -> watch::Receiver<i64> {
        self.epoch.clone()
    }

    /// Hold the result while validating an expensive batch, so that such batches cannot starve other requests.
    pub async fn validation_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.validation_permits.clone().acquire_owned().await.ok()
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
    /// See [`millrace_controller::ControllerLink::submit`]. After `REQUEST_TIMED_OUT` it may still take effect.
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
        let lease = self.peers.lease(&self.config.current(), &self.security.tls, &self.images, node, lane).await?;
        lease.run(request).await?.map_err(CallError::of_request)
    }

    /// # Errors
    /// `BROKER_NOT_AVAILABLE` while the broker starts or stops.
    pub fn links(&self) -> Result<Arc<Links>, ApiError> {
        self.hooks.links.get().and_then(Weak::upgrade).ok_or_else(|| ErrorCode::BrokerNotAvailable.into())
    }

    /// The delivery settings of a share group.
    pub fn share_rules(&self, group: &str) -> Rules {
        partitions::rules(&self.config.current().share, &self.image(), group)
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

#[doc(hidden)]
pub use crate::compat::in_broker::*;
