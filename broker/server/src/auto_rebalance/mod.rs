//! Starts a rebalance when a broker has joined or a disk fills (`auto.rebalance.enable`).

mod plan;
mod readiness;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use millrace_client::admin::log_dirs::LogDir;
use millrace_client::{CallError, Client};
use millrace_core::{Broker, peers};
use millrace_metadata::operation::{AUTO_REBALANCE, OperationAction, OperationCommand, RebalanceLimits};
use millrace_metadata::{ApiError, BrokerImage, Command, Image, NodeId, Reply};

use plan::Plan;
use readiness::{Readiness, Topology};
use settings::Settings;

const CLIENT_ID: &str = "millrace-auto-rebalance";
/// How often the metadata is checked while the setting is on.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions that move concurrently, as in a drain.
const CONCURRENT_MOVES: i32 = 10;

#[derive(Debug, thiserror::Error)]
enum RebalanceError {
    #[error(transparent)]
    Connect(#[from] CallError),
    #[error("DescribeLogDirs, which needs Describe on the cluster, failed: {0}")]
    Describe(millrace_client::Error),
    #[error("broker {0} reported no data directory")]
    NoDirectory(NodeId),
    #[error(transparent)]
    Planning(#[from] tokio::task::JoinError),
    /// After a timeout, the operation may have started.
    #[error("{}", .0.message)]
    Controller(ApiError),
    #[error("the controller sent an unexpected response")]
    UnexpectedReply,
}

/// Runs until the broker stops. While the setting is off, it only waits for a change of the configuration.
pub async fn run(broker: Arc<Broker>) {
    let mut changes = broker.config.subscribe();
    loop {
        let mut readiness = Readiness::default();
        while let Some(settings) = Settings::read(&broker.config) {
            let image = broker.image();
            let topology = Topology::of(&image, broker.node_id, broker.clock.now_ms(), &settings);
            if readiness.poll_due(topology, Instant::now(), settings.delay)
                && let Err(error) = rebalance(&broker, image, settings).await
            {
                tracing::warn!(%error, "failed to start an automatic rebalance");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Submits an operation if the cluster needs one.
async fn rebalance(broker: &Broker, image: Arc<Image>, settings: Settings) -> Result<(), RebalanceError> {
    let dirs = try_join_all(image.brokers().map(|peer| log_dirs(broker, peer))).await?.concat();
    let planned_on = image.clone();
    let planning = tokio::task::spawn_blocking(move || Plan::make(&planned_on, &dirs, settings.disk_percent));
    let Some(Plan { cause, moves }) = planning.await? else { return Ok(()) };

    // The plan may have taken seconds, and this broker's metadata may have been behind.
    broker.submit_and_apply(Command::BARRIER).await.map_err(RebalanceError::Controller)?;
    let topology = |image: &Image| Topology::of(image, broker.node_id, broker.clock.now_ms(), &settings);
    if Settings::read(&broker.config).is_none() || topology(&broker.image()) != topology(&image) {
        return Ok(());
    }

    let partitions = moves.len();
    let pace = RebalanceLimits { concurrency: CONCURRENT_MOVES, bytes_per_second: settings.bytes_per_second };
    let action = OperationAction::Rebalance { plan: moves, pace };
    let command = OperationCommand { requester: AUTO_REBALANCE.to_owned(), action, paused: false };
    match broker.submit_and_apply(Command::Operation { command, validate_only: false }).await {
        Ok(Reply::Operation(Ok(operation))) => {
            tracing::info!(operation, partitions, %cause, "started an automatic rebalance");
            Ok(())
        }
        Ok(Reply::Operation(Err(error))) | Err(error) => Err(RebalanceError::Controller(error)),
        Ok(_) => Err(RebalanceError::UnexpectedReply),
    }
}

async fn log_dirs(broker: &Broker, peer: &BrokerImage) -> Result<Vec<LogDir>, RebalanceError> {
    let config = peers::client_settings(peer, CLIENT_ID.to_owned(), &broker.config.current(), &broker.security.tls)?;
    let describe = async {
        let client = Client::connect(config).await?;
        match client.brokers().await?.iter().find(|known| known.id == peer.id) {
            Some(known) => client.describe_log_dirs(known).await,
            None => Ok(Vec::new()),
        }
    };

    match describe.await {
        Ok(dirs) if dirs.is_empty() => Err(RebalanceError::NoDirectory(peer.id)),
        Ok(dirs) => Ok(dirs),
        Err(error) => Err(RebalanceError::Describe(error)),
    }
}
