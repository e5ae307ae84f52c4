//! The background tasks of a running node.

use std::sync::Arc;

use millrace_api::dispatch::Dispatcher;
use millrace_core::Broker;
use millrace_core::storage::directory_assignments::DirectoryAssignments;
use millrace_core::storage::integrity::monitor::StorageMonitor;
use millrace_core::storage::integrity::scrub;
use millrace_link::Links;
use millrace_net::Server;
use millrace_tasks::{restarting, spawn_critical};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::access_keys::KeyFile;
use super::identity::DataDirs;
use super::{ballast, options};
use crate::host::BrokerHost;

/// Background tasks, aborted on drop, including when startup is cancelled.
pub(super) struct Tasks(pub Vec<JoinHandle<()>>);

impl Tasks {
    pub fn critical(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.push(spawn_critical(name, Box::pin(task)));
    }

    pub fn restarting<S, F>(&mut self, name: &'static str, state: S, task: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.0.push(tokio::spawn(restarting(name, state, task)));
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

pub(super) fn start_storage_tasks(tasks: &mut Tasks, broker: &Arc<Broker>, data: &DataDirs) {
    let (withdraw, withdrawn) = watch::channel(Default::default());
    tasks.critical("directory-assignments", DirectoryAssignments::of(broker, withdrawn).run());
    tasks.critical("storage-monitor", StorageMonitor::new(broker.clone(), &data.paths()).run(withdraw));
    tasks.restarting("log-maintenance", broker.clone(), options::maintain);
    tasks.restarting("auto-rebalance", broker.clone(), crate::auto_rebalance::run);
    tasks.restarting("ballast", data.paths(), ballast::keep);

    for dir in broker.replicas.dirs() {
        let broker = broker.clone();
        tasks.restarting("scrubber", dir.clone(), move |dir| scrub::scrub(broker.clone(), dir));
    }
}

/// Call it before clients are served, so that a new cluster accepts their tiered topics.
pub(super) async fn start_tiering(tasks: &mut Tasks, broker: &Arc<Broker>) {
    if let Some(tiering) = millrace_core::tiering::start(broker).await {
        tasks.critical("tiering", tiering);
    }
}

pub(super) fn follow_access_keys(tasks: &mut Tasks, file: Option<KeyFile>) {
    if let Some(file) = file {
        tasks.critical("access-keys", file.follow());
    }
}

/// The broker serves the APIs of links for as long as this task lives.
pub(super) fn start_links(tasks: &mut Tasks, broker: &Arc<Broker>, server: &Arc<Server<Dispatcher>>) {
    let links = Links::with_host(Arc::new(BrokerHost::new(broker.clone(), server.clone())));
    broker.hooks.links.get_or_init(|| Arc::downgrade(&links));
    tasks.restarting("links", links, Links::run);
}
