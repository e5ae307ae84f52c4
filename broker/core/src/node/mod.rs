//! What the admin APIs need of the node that serves them: a broker, or a controller on its own listener (KIP-919).

mod controller;
pub mod quotas;

use std::fmt::Debug;
use std::sync::Arc;

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, NodeId, Reply};
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::DelegationTokenCache;

use crate::Broker;
use crate::broker::submit_limits::SubmitLimits;
use crate::metrics::Metrics;
use millrace_logging::Loggers;

pub use controller::ControllerState;

/// The state that brokers and controllers both have.
pub trait Node: Debug + Send + Sync + 'static {
    fn id(&self) -> NodeId;
    fn config(&self) -> &LiveConfig;
    /// The metadata that this node serves.
    fn image(&self) -> Arc<Image>;
    fn controller(&self) -> &ControllerLink;
    fn authorizer(&self) -> &Authorizer;
    fn tokens(&self) -> &DelegationTokenCache;
    fn quotas(&self) -> &Quotas;
    fn loggers(&self) -> &Loggers;
    fn metrics(&self) -> &Metrics;
    /// `None` on the controller listener, also of a node that has both roles.
    fn as_broker(&self) -> Option<&Broker>;
    /// Like [`Node::as_broker`].
    fn into_broker(self: Arc<Self>) -> Option<Arc<Broker>>;

    fn is_controller(&self) -> bool {
        self.as_broker().is_none()
    }
}

impl dyn Node {
    /// Like `submit_within`, with `request.timeout.ms`.
    ///
    /// # Errors
    /// See [`Broker::submit_within`].
    pub async fn submit_and_apply(&self, command: Command) -> Result<Reply, ApiError> {
        self.submit_within(command, 0).await
    }

    /// Submits a command to the active controller and waits until this node serves the result. A timeout of zero or
    /// less selects `request.timeout.ms`.
    ///
    /// # Errors
    /// See [`Broker::submit_within`].
    pub async fn submit_within(&self, command: Command, timeout_ms: i32) -> Result<Reply, ApiError> {
        if let Some(broker) = self.as_broker() {
            return broker.submit_within(command, timeout_ms).await;
        }
        let limits = SubmitLimits::new(timeout_ms, self.config());
        let submitted = self.controller().submit_retrying(command, limits.retry_for);
        let submitted = tokio::time::timeout(limits.timeout, submitted);
        submitted.await.unwrap_or_else(|_| Err(ErrorCode::RequestTimedOut.into()))
    }
}

impl Node for Broker {
    fn id(&self) -> NodeId {
        self.node_id
    }

    fn config(&self) -> &LiveConfig {
        &self.config
    }

    fn image(&self) -> Arc<Image> {
        Broker::image(self)
    }

    fn controller(&self) -> &ControllerLink {
        &self.controller
    }

    #[inline]
    fn authorizer(&self) -> &Authorizer {
        &self.security.authorizer
    }

    fn tokens(&self) -> &DelegationTokenCache {
        &self.security.tokens
    }

    #[inline]
    fn quotas(&self) -> &Quotas {
        &self.security.quotas
    }

    fn loggers(&self) -> &Loggers {
        &self.loggers
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    #[inline]
    fn as_broker(&self) -> Option<&Broker> {
        Some(self)
    }

    fn into_broker(self: Arc<Self>) -> Option<Arc<Broker>> {
        Some(self)
    }
}
