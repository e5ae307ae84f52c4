//! Reports the log directory of each local replica to the controller (KIP-858, `AssignmentsManager.java`), so that a
//! directory failure takes only its own replicas offline. Also moves replicas out of drained directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_controller::ControllerLink;
use millrace_log::PartitionKey;
use millrace_metadata::command::{Command, DirAssignment, Reply};
use millrace_metadata::{DirId, Image, NodeId, TopicId, diff};
use millrace_replica::{DRAIN_RESERVE_PERCENT, Partition, ReplicaManager};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::Broker;

const MAX_REPLICAS_PER_COMMAND: usize = 2000;
/// Changes within this time share one command.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// With several directories, polling is needed: neither a replica move nor a directory failure produces a new image.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Keeps the directory assignments in the metadata in sync with the disks.
pub struct DirectoryAssignments {
    node_id: NodeId,
    controller: Arc<ControllerLink>,
    replicas: Arc<ReplicaManager>,
    images: watch::Receiver<Arc<Image>>,
    epoch: watch::Receiver<i64>,
    /// Replicas that must not lead or be in the ISR. They are reported in [`DirId::LOST`].
    withdrawn: watch::Receiver<BTreeSet<PartitionKey>>,
    /// The last image in which all assignments were right. `None` if a replica may have moved since.
    verified: Option<Arc<Image>>,
    /// Whether the last drain attempt found enough space in the other directories.
    had_space: bool,
    /// The operation of the last drain attempt. Each one gets its own warning.
    operation: Option<i64>,
}

impl DirectoryAssignments {
    pub fn of(broker: &Broker, withdrawn: watch::Receiver<BTreeSet<PartitionKey>>) -> Self {
        Self {
            withdrawn,
            node_id: broker.node_id,
            controller: broker.controller.clone(),
            replicas: broker.replicas.clone(),
            images: broker.images.clone(),
            epoch: broker.epoch.clone(),
            verified: None,
            had_space: true,
            operation: None,
        }
    }

    /// Runs until the broker shuts down.
    pub async fn run(mut self) {
        let mut poll = interval(POLL_INTERVAL);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let image = self.images.borrow_and_update().clone();
            let is_registered = image.broker(self.node_id).is_some_and(|broker| broker.epoch == *self.epoch.borrow());
            let unreported = if is_registered { self.unreported(&image) } else { Vec::new() };
            if !unreported.is_empty() {
                if !self.report(unreported).await {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                // The response may arrive before the image that contains the change.
                tokio::time::sleep(BATCH_DELAY).await;
                continue;
            }

            self.verified = is_registered.then_some(image);
            self.empty_drained().await;
            let single_dir = self.replicas.dirs().len() <= 1;
            tokio::select! {
                changed = self.images.changed() => if changed.is_err() { return },
                Ok(()) = self.withdrawn.changed() => self.verified = None,
                _ = poll.tick(), if !single_dir => self.verified = None,
            }
            if self.verified.is_some() {
                tokio::time::sleep(BATCH_DELAY).await;
            }
        }
    }

    async fn empty_drained(&mut self) {
        if !self.replicas.dirs().iter().any(|dir| dir.is_drained()) {
            return;
        }

        let operation = self.images.borrow().operations().open().map(|operation| operation.id);
        let has_space = self.replicas.move_out_of_drained_dirs().await;
        if !has_space && (self.had_space || self.operation != operation) {
            tracing::warn!(
                operation,
                "cannot drain a log directory: no other directory of the broker can take the next replica and \
                 keep {DRAIN_RESERVE_PERCENT} % of its disk free; free some space to continue, or run \
                 `millrace operation cancel <ID>`"
            );
        }

        self.had_space = has_space;
        self.operation = operation;
    }

    /// The local replicas of the topics that have changed since the verified image.
    fn unverified(&self, image: &Image) -> Vec<Arc<Partition>> {
        let Some(verified) = &self.verified else { return self.replicas.partitions() };
        let changes = diff::topics(verified, image);
        let topics = changes.created.iter().chain(changes.changed.iter().map(|(_, now)| now));
        let keys = topics.flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index)));
        keys.filter_map(|(topic, index)| self.replicas.partition_by_id(&topic, index).ok()).collect()
    }

    /// Replicas whose directory in the metadata is wrong or unassigned.
    fn unreported(&self, image: &Image) -> Vec<DirAssignment> {
        let mut dirs: BTreeMap<DirId, Vec<(TopicId, i32)>> = BTreeMap::new();
        let mut count = 0;
        let withdrawn = self.withdrawn.borrow();
        // A replica that failed on its own keeps its assignment. One in a failed directory is still reported, because
        // the controller takes only the replicas assigned to that directory offline.
        let offline: BTreeSet<DirId> =
            self.replicas.dirs().iter().filter(|dir| dir.is_offline()).map(|dir| dir.id()).collect();

        for partition in self.unverified(image) {
            if partition.failure().is_some() && !offline.contains(&partition.dir().0) {
                continue;
            }

            let key = (partition.topic_id(), partition.index());
            let assigned = image.topic_by_id(&key.0).and_then(|topic| topic.partition(key.1)?.dir_of(self.node_id));
            let dir = if withdrawn.contains(&key) { DirId::LOST } else { partition.dir().0 };
            if assigned.is_some_and(|assigned| assigned != dir) && count < MAX_REPLICAS_PER_COMMAND {
                dirs.entry(dir).or_default().push(key);
                count += 1;
            }
        }

        dirs.into_iter().map(|(dir, partitions)| DirAssignment { dir, partitions }).collect()
    }

    /// Returns whether the controller accepted any assignment. Rejected ones are retried while the image lacks them.
    async fn report(&self, dirs: Vec<DirAssignment>) -> bool {
        let broker_epoch = *self.epoch.borrow();
        let command = Command::AssignReplicasToDirs { broker: self.node_id, broker_epoch, dirs };
        match self.controller.submit(command).await {
            Ok(Reply::AssignReplicasToDirs(Ok(results))) => results.iter().any(|(_, result)| result.is_ok()),
            Ok(Reply::AssignReplicasToDirs(Err(error))) | Err(error) => {
                tracing::debug!(%error, "failed to report directory assignments");
                false
            }
            Ok(_) => false,
        }
    }
}

#[doc(hidden)]
pub use crate::compat::in_storage_directory_assignments::*;
