//! Starts a rebalance when a broker has joined or a disk fills (`auto.rebalance.enable`).

mod plan;
mod readiness;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use millrace_client::Client;
use millrace_client::admin::log_dirs::LogDir;
use millrace_core::{Broker, peers};
use millrace_metadata::operation::{AUTO_REBALANCE, OperationAction, OperationCommand, RebalanceLimits};
use millrace_metadata::{BrokerImage, Command, Image, Reply};

use plan::Plan;
use readiness::{Readiness, Topology};
use settings::Settings;

const CLIENT_ID: &str = "millrace-auto-rebalance";
/// How often the metadata is checked while the setting is on.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions that move concurrently, as in a drain.
const CONCURRENT_MOVES: i32 = 10;

/// Runs until the broker stops. While the setting is off, it only waits for a change of the configuration.
pub async fn run(broker: Arc<Broker>) {
    let mut changes = broker.config.subscribe();
    loop {
        let mut readiness = Readiness::default();
        while let Some(settings) = Settings::read(&broker.config) {
            let image = broker.image();
            let topology = Topology::of(&image, broker.node_id, broker.clock.now_ms(), &settings);
            if readiness.is_due(topology, Instant::now(), settings.delay)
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
async fn rebalance(broker: &Broker, image: Arc<Image>, settings: Settings) -> Result<(), String> {
    let dirs = try_join_all(image.brokers().map(|peer| log_dirs(broker, peer))).await?.concat();
    let planned_on = image.clone();
    let planning = tokio::task::spawn_blocking(move || Plan::make(&planned_on, &dirs, settings.disk_percent));
    let Some(Plan { cause, moves }) = planning.await.map_err(|error| error.to_string())? else { return Ok(()) };

    // The plan may have taken seconds, and this broker's metadata may have been behind.
    broker.submit_and_apply(Command::BARRIER).await.map_err(|error| error.message)?;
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
        Ok(Reply::Operation(Err(error))) | Err(error) => Err(error.message),
        Ok(_) => Err("the controller sent an unexpected response".to_owned()),
    }
}

async fn log_dirs(broker: &Broker, peer: &BrokerImage) -> Result<Vec<LogDir>, String> {
    let config = peers::client_config(peer, CLIENT_ID.to_owned(), &broker.config.current(), &broker.tls)?;
    let describe = async {
        let client = Client::connect(config).await?;
        match client.brokers().await?.iter().find(|known| known.id == peer.id) {
            Some(known) => client.describe_log_dirs(known).await,
            None => Ok(Vec::new()),
        }
    };

    match describe.await {
        Ok(dirs) if dirs.is_empty() => Err(format!("broker {} reported no data directory", peer.id)),
        Ok(dirs) => Ok(dirs),
        Err(error) => Err(format!("DescribeLogDirs, which needs Describe on the cluster, failed: {error}")),
    }
}
