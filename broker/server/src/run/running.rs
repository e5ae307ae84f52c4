//! A started broker, and its shutdown sequence.
//!
//! ```text
//! controlled shutdown ─▶ transfer quorum leadership ─▶ close connections ─▶ close logs ─▶ close controller
//! ```

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use millrace_api::dispatch::Dispatcher;
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use millrace_core::storage::integrity::monitor::write_partition_lists;
use millrace_groups::GroupCoordinator;
use millrace_net::Server;
use tokio::sync::watch;

use super::StartError;
use super::controller_clients::ControllerClients;
use super::identity::DataDirs;
use super::lifecycle::LifecycleHandle;
use super::tasks::Tasks;
use crate::http::HttpServer;
use crate::services::RunningServices;

pub(super) const PROGRAM: &str = "millrace-broker";
/// How long the `ready` line waits for committed offsets. Groups still loading then get `COORDINATOR_LOAD_IN_PROGRESS`.
const GROUP_LOAD_TIMEOUT: Duration = Duration::from_secs(10);

const DIR_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A broker that serves clients.
pub struct Running {
    pub(super) broker: Arc<Broker>,
    pub(super) server: Arc<Server<Dispatcher>>,
    /// Kafka clients of the controller listener.
    pub(super) controller_clients: Option<ControllerClients>,
    pub(super) http: HttpServer,
    pub(super) services: RunningServices,
    pub(super) groups: GroupCoordinator,
    pub(super) tasks: Tasks,
    pub(super) handle: LifecycleHandle,
    pub(super) addresses: String,
    pub(super) data: DataDirs,
    /// Becomes true when a configuration revision requires a restart.
    pub(super) restart: watch::Receiver<bool>,
}

pub(super) async fn metadata_log_failure(controller: &ControllerLink) -> StartError {
    let why = controller.failed().await;
    StartError::part("controller", format!("the metadata log failed: {why}; fix the cause and restart"))
}

impl Running {
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Waits for committed offsets to load, and returns the `ready` line.
    pub async fn ready(&self) -> String {
        if tokio::time::timeout(GROUP_LOAD_TIMEOUT, self.groups.loaded()).await.is_err() {
            tracing::warn!("some committed offsets are still loading");
        }

        let dirs: Vec<String> = self.data.dirs.iter().map(|dir| dir.config_dir.path.display().to_string()).collect();
        let brokers = self.broker.image().brokers().count();
        format!(
            "{PROGRAM} {} ready: {} (cluster {}, data {}, {brokers} broker{}){}",
            env!("CARGO_PKG_VERSION"),
            self.addresses,
            self.data.cluster_id,
            dirs.join(","),
            if brokers == 1 { "" } else { "s" },
            self.http.console_url().map(|url| format!(", console at {url}")).unwrap_or_default(),
        )
    }

    /// Resolves when all data directories, or the metadata log, have failed. The process then exits,
    /// so that other nodes take over and a supervisor can restart it.
    pub async fn failed(&self) -> StartError {
        tokio::select! {
            why = self.directories_failed() => {
                StartError::part("data directories", format!("{why}; no data directory is left online"))
            }
            error = metadata_log_failure(&self.broker.controller) => error,
            error = self.handle.diverged() => error,
        }
    }

    /// Resolves when the broker must restart: to apply a configuration revision, or to repair a store's damaged index,
    /// which is possible only at startup.
    pub async fn must_restart(&self) {
        let mut restart = self.restart.clone();
        let index_damaged = async {
            loop {
                match self.index_damage() {
                    Some(error) => {
                        return tracing::error!(%error, "a store's index is damaged; restarting to replace it");
                    }
                    None => tokio::time::sleep(DIR_CHECK_INTERVAL).await,
                }
            }
        };

        tokio::select! {
            true = async { restart.wait_for(|restart| *restart).await.is_ok() } => {}
            () = index_damaged => {}
        }
    }

    fn index_damage(&self) -> Option<millrace_store::StoreError> {
        self.broker.replicas.dirs().iter().find_map(|dir| dir.files()?.index_damage())
    }

    async fn directories_failed(&self) -> String {
        loop {
            let dirs = self.broker.replicas.dirs();
            if dirs.iter().all(|dir| dir.is_offline()) && self.index_damage().is_none() {
                let why = |dir: &Arc<millrace_replica::LogDir>| dir.failure().map(|e| e.to_string());
                return dirs.iter().filter_map(why).collect::<Vec<_>>().join("; ");
            }
            tokio::time::sleep(DIR_CHECK_INTERVAL).await;
        }
    }

    /// Completes in-flight requests, flushes, and writes the clean shutdown markers.
    pub async fn stop(mut self) -> Result<(), StartError> {
        self.http.readiness().stopping();
        self.services.close_ports().await;
        millrace_core::tiering::before_stop(&self.broker).await;
        if self.broker.config.current().controlled_shutdown {
            self.handle.shut_down(&self.broker.controller).await;
        }
        self.broker.controller.transfer_leadership().await;

        let controller_clients = OptionFuture::from(self.controller_clients.take().map(ControllerClients::stop));
        tokio::join!(self.server.shutdown(), controller_clients);
        self.http.close().await;
        self.services.stop().await;
        self.groups.shutdown();
        self.broker.coordinators.transactions.shutdown();
        self.broker.fetch.share_partitions.shutdown();
        self.broker.coordinators.share.shutdown();
        self.broker.coordinators.leases.shutdown();
        for task in std::mem::take(&mut self.tasks.0) {
            task.abort();
            // The cancellation error is expected.
            drop(task.await);
        }

        let broker = self.broker.clone();
        let close = move || {
            write_partition_lists(&broker);
            broker.replicas.close()
        };
        let closed = tokio::task::spawn_blocking(close).await;
        let controller = self.broker.controller.clone();
        drop((self.broker, self.server));

        // A lingering connection may still hold the broker. Everything the controller acknowledged is durable anyway.
        if let Some(controller) = Arc::into_inner(controller) {
            controller.shutdown().await;
        }

        let part = |error: &dyn std::fmt::Display| StartError::part("data directories", error);
        closed.map_err(|error| part(&error))?.map_err(|error| part(&error))
    }
}
