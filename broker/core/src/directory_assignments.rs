//! Tells the controllers in which of this broker's directories its replicas are (KIP-858, `AssignmentsManager.java`),
//! so that a directory that fails takes only its own replicas out; and empties those that are drained.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_controller::ControllerLink;
use millrace_log::PartitionKey;
use millrace_metadata::command::{Command, DirAssignment, Reply};
use millrace_metadata::{DirId, Image, NodeId, TopicId};
use millrace_replica::{Partition, ReplicaManager};
use tokio::sync::watch;

use crate::Broker;

/// Replicas that one command reports.
const BATCH: usize = 2000;
/// What becomes known within this time is reported together.
const GATHER: Duration = Duration::from_millis(100);
/// Between two looks at several directories: a replica that moved, or whose directory failed, makes no new image.
const LOOK: Duration = Duration::from_secs(1);
/// Pause after a report that did not arrive.
const RETRY: Duration = Duration::from_millis(500);

/// Where this broker's replicas are, and who is to know it.
pub struct Directories {
    node_id: NodeId,
    controller: Arc<ControllerLink>,
    replicas: Arc<ReplicaManager>,
    images: watch::Receiver<Arc<Image>>,
    epoch: watch::Receiver<i64>,
    /// Replicas that must not lead or be in the ISR. They are reported in [`DirId::LOST`].
    withdrawn: watch::Receiver<BTreeSet<PartitionKey>>,
    /// Whether what leaves drained directories found room elsewhere when that was last looked at.
    room: bool,
}

impl Directories {
    pub fn of(broker: &Broker, withdrawn: watch::Receiver<BTreeSet<PartitionKey>>) -> Self {
        Self {
            withdrawn,
            node_id: broker.node_id,
            controller: broker.controller.clone(),
            replicas: broker.replicas.clone(),
            images: broker.images.clone(),
            epoch: broker.epoch.clone(),
            room: true,
        }
    }

    /// Reports until the broker is gone.
    pub async fn run(mut self) {
        loop {
            let image = self.images.borrow_and_update().clone();
            let unknown = self.unknown(&image);
            if !unknown.is_empty() {
                if !self.report(unknown).await {
                    tokio::time::sleep(RETRY).await;
                }
                // The answer may come before the image that shows it.
                tokio::time::sleep(GATHER).await;
                continue;
            }
            self.empty_drained().await;
            let one = self.replicas.dirs().len() <= 1;
            tokio::select! {
                changed = self.images.changed() => if changed.is_err() { return },
                Ok(()) = self.withdrawn.changed() => continue,
                () = tokio::time::sleep(LOOK), if !one => continue,
            }
            tokio::time::sleep(GATHER).await;
        }
    }

    async fn empty_drained(&mut self) {
        if !self.replicas.dirs().iter().any(|dir| dir.is_drained()) {
            return;
        }
        let room = self.replicas.leave_drained().await;
        if self.room && !room {
            tracing::warn!("a directory cannot be drained: no other one of this broker has room for what is in it");
        }
        self.room = room;
    }

    /// Replicas that the metadata has in another directory than they are in, or in none.
    fn unknown(&self, image: &Image) -> Vec<DirAssignment> {
        let present = image.broker(self.node_id).is_some_and(|broker| broker.epoch == *self.epoch.borrow());
        if !present {
            return Vec::new();
        }
        let mut dirs: BTreeMap<DirId, Vec<(TopicId, i32)>> = BTreeMap::new();
        let (mut count, withdrawn) = (0, self.withdrawn.borrow());
        // One that failed by itself stays where it is known to be. With its directory it is told once more: that the directory
        // failed takes out only the replicas that are known to be in it.
        let offline: BTreeSet<DirId> =
            self.replicas.dirs().iter().filter(|dir| dir.is_offline()).map(|dir| dir.id()).collect();
        let told = |partition: &Arc<Partition>| partition.failure().is_none() || offline.contains(&partition.dir().0);
        for partition in self.replicas.partitions().into_iter().filter(told) {
            let key = (partition.topic_id(), partition.index());
            let known = image.topic_by_id(&key.0).and_then(|topic| topic.partition(key.1)?.dir_of(self.node_id));
            let dir = if withdrawn.contains(&key) { DirId::LOST } else { partition.dir().0 };
            if known.is_some_and(|known| known != dir) && count < BATCH {
                dirs.entry(dir).or_default().push(key);
                count += 1;
            }
        }
        dirs.into_iter().map(|(dir, partitions)| DirAssignment { dir, partitions }).collect()
    }

    /// Whether it arrived. What was refused for a single replica is tried again when the image still lacks it.
    async fn report(&self, dirs: Vec<DirAssignment>) -> bool {
        let broker_epoch = *self.epoch.borrow();
        let command = Command::AssignReplicasToDirs { broker: self.node_id, broker_epoch, dirs };
        match self.controller.submit(command).await {
            Ok(Reply::AssignReplicasToDirs(Ok(results))) => results.iter().any(|(_, result)| result.is_ok()),
            Ok(Reply::AssignReplicasToDirs(Err(error))) | Err(error) => {
                tracing::debug!(%error, "where replicas are could not be reported");
                false
            }
            Ok(_) => false,
        }
    }
}
