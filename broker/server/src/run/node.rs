//! Starts and stops a node in the roles of `process.roles`.

use std::sync::Arc;

use millrace_config::{BrokerConfig, ConfigError, LiveConfig, Settings};
use millrace_core::storage::layout::IDENTITY;
use millrace_logging::Loggers;

use super::controller::{self, ControllerNode};
use super::start::{self, Running};
use super::{StartError, identity, initial_topics};

/// A running node.
pub enum Node {
    /// A broker, with or without a controller.
    Broker(Box<Running>),
    Controller(Box<ControllerNode>),
}

/// Starts the node, and returns when it has joined the cluster.
pub async fn start(settings: Settings, cluster_id: Option<String>, loggers: Arc<Loggers>) -> Result<Node, StartError> {
    let live = Arc::new(LiveConfig::new(settings)?);
    let config = live.current();
    check_unenforced_security(&config)?;
    warn_about_ignored_settings(&live);
    if let Some(path) = &config.audit_log {
        let failed = |error| StartError::path(path, format!("{error}; correct audit.log.location"));
        millrace_security::audit::open(path).map_err(failed)?;
    }

    if config.roles.broker {
        return Ok(Node::Broker(Box::new(start::start(live, cluster_id, loggers).await?)));
    }
    Ok(Node::Controller(Box::new(controller::start(live, cluster_id, loggers).await?)))
}

/// Whether no directory of this node is formatted yet.
pub(super) fn is_new(config: &BrokerConfig) -> bool {
    !identity::configured_dirs(config).iter().any(|config_dir| config_dir.path.join(IDENTITY).exists())
}

/// Rejects a security setting that is not enforced and would leave a new node open. A node that has run before only
/// warns, so that a rolling upgrade can continue.
fn check_unenforced_security(config: &BrokerConfig) -> Result<(), ConfigError> {
    match config.unenforced.iter().find(|setting| setting.leaves_open() && setting.is_local && is_new(config)) {
        Some(setting) => Err(ConfigError::Invalid(format!("{}. {}", setting.what(), setting.remedy()))),
        None => Ok(()),
    }
}

fn warn_about_ignored_settings(live: &LiveConfig) {
    let unused = live.settings().without_effect();
    if !unused.is_empty() {
        tracing::warn!("these settings are recognized but have no effect: {}", unused.join(", "));
    }
    for notice in live.settings().misplaced() {
        tracing::warn!("{notice}");
    }
    for (key, notice) in &live.settings().translated {
        tracing::warn!("{key} is from an earlier Kafka version: {notice}");
    }
    for setting in &live.current().unenforced {
        tracing::warn!("{}. {}", setting.what(), setting.remedy());
    }
    for variable in live.settings().unknown_variables() {
        tracing::warn!("there is no setting for {variable}");
    }
}

impl Node {
    /// Waits until the node is ready, and returns the line to print.
    pub async fn ready(&self) -> String {
        match self {
            Node::Broker(broker) => broker.ready().await,
            Node::Controller(controller) => controller.ready_line(),
        }
    }

    /// Creates the initial topics, waits until the node is ready, and passes the line to `print`. Then retries the
    /// topics that need more brokers.
    pub(super) async fn announce(&self, print: impl FnOnce(String)) {
        let Node::Broker(running) = self else { return print(self.ready().await) };
        let broker = running.broker();
        let missing = initial_topics::create(broker, broker.config.settings().initial_topics.clone()).await;
        print(self.ready().await);
        initial_topics::retry(broker, missing).await;
    }

    /// Resolves when the node fails fatally.
    pub async fn failed(&self) -> StartError {
        match self {
            Node::Broker(broker) => broker.failed().await,
            Node::Controller(controller) => StartError::part("controller", controller.failed().await),
        }
    }

    /// Resolves when the node must restart; see [`Running::must_restart`].
    pub async fn must_restart(&self) {
        match self {
            Node::Broker(broker) => broker.must_restart().await,
            Node::Controller(_) => std::future::pending().await,
        }
    }

    /// Shuts down gracefully.
    ///
    /// # Errors
    /// A component did not close cleanly.
    pub async fn stop(self) -> Result<(), StartError> {
        match self {
            Node::Broker(broker) => broker.stop().await,
            Node::Controller(controller) => {
                controller.stop().await;
                Ok(())
            }
        }
    }
}
