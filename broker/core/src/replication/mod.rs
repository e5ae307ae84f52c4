//! The I/O of replication: fetching from leaders, and proposing ISR changes. `millrace_replica` builds the requests and
//! interprets the responses.

mod fetch_session;
mod fetcher;
mod isr;
mod leader_connection;
mod log_reports;
mod repair_fetch;
pub mod suspect_leaders;
pub mod throttle;
mod unread;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_config::{BrokerConfig, LiveConfig};
use millrace_controller::ControllerLink;
use millrace_metadata::{Image, NodeId};
use millrace_net::tls::TlsListeners;
use millrace_replica::{ReplicaManager, ReplicationSettings};
use millrace_tasks::{blocking, critical, restarting};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Broker;
use crate::clock::Clock;
use crate::metrics::ReplicationMetrics;
use crate::replication::suspect_leaders::SuspectLeaders;
use crate::replication::throttle::Throttles;

pub use repair_fetch::fetch_copies;
pub use unread::{query_leaders, unread_range};

/// What the fetchers share with the request handlers.
#[derive(Default)]
pub struct ReplicationState {
    pub metrics: Arc<ReplicationMetrics>,
    pub throttles: Arc<Throttles>,
    pub suspects: Arc<SuspectLeaders>,
}

/// Lower bound on the interval between checks for lagging followers.
const MIN_TICK_MS: u64 = 100;

/// The parts of the broker that replication uses.
#[derive(Clone)]
pub struct Replication {
    pub node_id: NodeId,
    pub config: Arc<LiveConfig>,
    pub replicas: Arc<ReplicaManager>,
    pub controller: Arc<ControllerLink>,
    pub images: watch::Receiver<Arc<Image>>,
    /// Index of the last image that was applied to the local replicas.
    pub served: watch::Receiver<u64>,
    /// The broker epoch.
    pub epoch: watch::Receiver<i64>,
    pub clock: Clock,
    pub meters: Arc<ReplicationMetrics>,
    pub throttles: Arc<Throttles>,
    pub suspects: Arc<SuspectLeaders>,
    pub tls: Arc<TlsListeners>,
}

/// Applies the replication configs to the replica manager.
pub fn configure(replicas: &ReplicaManager, config: &BrokerConfig) {
    let settings = &config.replication;
    replicas.set_replication(ReplicationSettings {
        lag_time_max_ms: settings.lag_time_max_ms,
        fetchers_per_leader: settings.fetchers,
        fetch_max_bytes: usize::try_from(settings.fetch_max_bytes).unwrap_or(0),
        fetch_backoff_ms: i64::from(settings.backoff_ms),
        checkpoint_interval_ms: settings.checkpoint_interval_ms,
        move_rate: settings.move_rate,
        follower_skips_uploaded: config.tiering.follower_skips_uploaded,
    });
}

impl Replication {
    pub fn of(broker: &Broker) -> Replication {
        Replication {
            node_id: broker.node_id,
            config: broker.config.clone(),
            replicas: broker.replicas.clone(),
            controller: broker.controller.clone(),
            images: broker.images.clone(),
            served: broker.applied_index.clone(),
            epoch: broker.epoch.clone(),
            clock: broker.clock,
            meters: broker.replication.metrics.clone(),
            throttles: broker.replication.throttles.clone(),
            suspects: broker.replication.suspects.clone(),
            tls: broker.security.tls.clone(),
        }
    }

    /// Runs the fetchers and maintains the ISRs until the future is dropped.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(self.supervise())
    }

    async fn supervise(self) {
        let mut tasks = JoinSet::new();
        tasks.spawn(critical("isr-updates", isr::run(self.clone())));
        tasks.spawn(critical("election-reports", log_reports::report_log_ends(self.clone())));
        tasks.spawn(restarting("cleaner-reports", self.clone(), log_reports::report_cleaning));
        tasks.spawn(restarting("follower-lag", self.clone(), check_follower_lag));
        tasks.spawn(restarting("replication-settings", self.clone(), apply_config_changes));

        let mut started = BTreeSet::new();
        loop {
            // The list is sorted, so a new fetcher may precede running ones.
            for fetcher in self.replicas.fetchers().all() {
                if started.insert((fetcher.leader(), fetcher.id())) {
                    // A restarted fetcher opens a new session, and so fetches every partition from its log end.
                    tasks.spawn(restarting("replica-fetcher", self.clone(), move |replication| {
                        fetcher::run(replication, fetcher.clone())
                    }));
                }
            }
            self.replicas.fetchers().added().await;
        }
    }

    fn settings(&self) -> Arc<BrokerConfig> {
        self.config.current()
    }
}

/// Checks for lagging followers twice per `replica.lag.time.max.ms`.
async fn check_follower_lag(replication: Replication) {
    loop {
        let lag_ms = replication.settings().replication.lag_time_max_ms.max(0) as u64;
        sleep(Duration::from_millis((lag_ms / 2).max(MIN_TICK_MS))).await;
        replication.replicas.tick(replication.clock.monotonic_ms());
    }
}

/// Applies dynamic config changes. Socket options take effect with the next connection.
async fn apply_config_changes(replication: Replication) {
    let mut changes = replication.config.subscribe();
    // Also apply cluster-wide configs that were set before this broker started.
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let config = changes.borrow_and_update().clone();
        let replicas = replication.replicas.clone();
        // This may block on the disk.
        blocking(move || configure(&replicas, &config)).await;
    }
}
