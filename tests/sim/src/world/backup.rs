//! Takes a backup under load. After the run, the cluster is restored from it and must recover again.

use std::collections::BTreeMap;

use millrace_metadata::NodeId;
use rand::Rng;

use super::faults::FaultEnd;
use crate::checker::Checker;
use crate::disk::Disk;
use crate::invariants::Violation;
use crate::restored::{Acknowledged, Original};
use crate::world::{Event, World};

pub struct Backup {
    acknowledged: Acknowledged,
    /// By broker and position in `log.dirs`.
    disks: BTreeMap<(NodeId, usize), Disk>,
    /// Set once the backup is complete.
    metadata_index: Option<u64>,
}

impl World {
    /// Each directory is copied at its own time, within `spread_ms`.
    pub fn begin_backup(&mut self, spread_ms: u64) {
        if self.backup.is_some() || self.controller.image().live_brokers().count() < self.nodes.len() {
            return;
        }

        let acknowledged = Acknowledged::now(&self.check, &self.outcomes);
        self.backup = Some(Backup { acknowledged, disks: BTreeMap::new(), metadata_index: None });
        for node in 1..=self.plan.brokers {
            for dir in 0..self.plan.dirs {
                let delay_us = self.rng.random_range(0..=spread_ms * 1000);
                self.after(delay_us, Event::End(FaultEnd::CopyDir { node, dir }));
            }
        }
    }

    pub fn copy_dir(&mut self, id: NodeId, dir: usize) {
        let node = &self.nodes[id as usize - 1];
        let Some(backup) = self.backup.as_mut().filter(|_| node.process.is_some()) else { return };
        backup.disks.insert((id, dir), node.disks[dir].copy());

        if backup.disks.len() == self.nodes.len() * self.plan.dirs && !self.check.has_unreported_disk_loss() {
            backup.metadata_index = Some(self.controller.index());
        }
    }

    /// Restarts the whole cluster from the backup, without clients. `None` if no backup was completed.
    pub fn restore_backup(&mut self) -> Result<Option<Original>, Violation> {
        let Some(Backup { acknowledged, disks, metadata_index: Some(index) }) = self.backup.take() else {
            return Ok(None);
        };
        if self.is_state_lost() {
            return Ok(None);
        }

        self.trace.record(self.now, format_args!("the cluster is restored from its backup"));
        for id in 1..=self.plan.brokers {
            self.crash_node(id, 0)?;
        }
        self.queue.clear();
        self.calls.clear();
        self.clients.clear();

        for ((id, dir), disk) in disks {
            self.node(id).disks[dir] = disk;
        }
        self.controller.restore(index, self.now_ms());
        let restored = Checker::restored(self.controller.image(), &self.check);
        let histories = std::mem::replace(&mut self.check, restored).histories;

        self.start_cluster();
        self.stats.restores += 1;
        Ok(Some(Original { acknowledged, histories }))
    }

    /// The final check of a restored cluster, whose replicas are known to agree.
    pub fn check_restored(&self, original: &Original) -> Result<(), Violation> {
        let mut contents = Vec::new();
        for (id, replica) in self.leaders() {
            let received = self.read_replica(id, &replica)?;
            contents.push((replica, received));
        }
        original.check(&contents, &self.outcomes)
    }
}
