//! This process, whatever its roles are.

use std::sync::Arc;

use millrace_config::{BrokerConfig, ConfigError, LiveConfig, Settings};
use millrace_core::logging::Loggers;
use millrace_core::storage::layout::IDENTITY;

use super::controller::{self, ControllerNode};
use super::start::{self, Running};
use super::{StartError, identity};

/// A node that runs.
pub enum Node {
    /// A broker, with or without a controller.
    Broker(Box<Running>),
    Controller(Box<ControllerNode>),
}

/// Starts the node with the roles that `process.roles` gives it; returns when it takes part.
pub async fn start(settings: Settings, cluster_id: Option<String>, loggers: Arc<Loggers>) -> Result<Node, StartError> {
    let live = Arc::new(LiveConfig::new(settings)?);
    let config = live.current();
    refuse_open_start(&config)?;
    warn_without_effect(&live);
    if config.roles.broker {
        return Ok(Node::Broker(Box::new(start::start(live, cluster_id, loggers).await?)));
    }
    Ok(Node::Controller(Box::new(controller::start(live, cluster_id, loggers).await?)))
}

/// A node that has run before only warns, so that a rolling upgrade does not stop at it.
fn refuse_open_start(config: &BrokerConfig) -> Result<(), ConfigError> {
    let is_new = || !identity::places(config).iter().any(|place| place.path.join(IDENTITY).exists());
    match config.unenforced.iter().find(|setting| setting.leaves_open() && setting.is_local && is_new()) {
        Some(setting) => Err(ConfigError::Together(format!("{}. {}", setting.what(), setting.remedy()))),
        None => Ok(()),
    }
}

fn warn_without_effect(live: &LiveConfig) {
    let unused = live.settings().without_effect();
    if !unused.is_empty() {
        tracing::warn!("settings that are known and have no effect here: {}", unused.join(", "));
    }
    for setting in &live.current().unenforced {
        tracing::warn!("{}. {}", setting.what(), setting.remedy());
    }
    for variable in live.settings().unknown_variables() {
        tracing::warn!("there is no setting for {variable}");
    }
}

impl Node {
    /// The one line that tells users that the node can be used, as soon as it can.
    pub async fn ready(&self) -> String {
        match self {
            Node::Broker(broker) => broker.ready().await,
            Node::Controller(controller) => controller.ready_line(),
        }
    }

    /// Why the node cannot go on, as soon as it cannot.
    pub async fn failed(&self) -> StartError {
        match self {
            Node::Broker(broker) => broker.failed().await,
            Node::Controller(controller) => StartError::part("controller", controller.failed().await),
        }
    }

    /// Returns when the node must start again, because the cluster's configuration wants it.
    pub async fn must_restart(&self) {
        match self {
            Node::Broker(broker) => broker.must_restart().await,
            Node::Controller(_) => std::future::pending().await,
        }
    }

    /// Leaves the cluster in good order.
    ///
    /// # Errors
    /// Something could not be closed cleanly.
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
