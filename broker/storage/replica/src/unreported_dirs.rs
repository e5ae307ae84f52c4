//! A broker reports a replica's directory only after the log is there. If that directory is lost in between, the
//! controller must still learn of the assignment first. Otherwise an empty log would stay eligible as leader.

use std::collections::BTreeSet;

use millrace_log::LogDir;
use millrace_log::rows::{self, Role};
use millrace_metadata::command::DirAssignment;
use millrace_metadata::{Command, DirId, Image, NodeId};
use millrace_store::LogStore;

use crate::manager::ReplicaManager;

/// The report that the broker's previous run did not send, about logs that have left their assigned directory and are
/// in none of the `opened` stores. It must precede the next registration. Blocks on disk.
pub fn unreported_moves(image: &Image, node: NodeId, opened: &[(DirId, &dyn LogStore)]) -> Option<Command> {
    let broker = image.broker(node).filter(|broker| broker.dirs.len() > 1)?;
    let mut intact = Vec::new();
    let mut stored = BTreeSet::new();
    for (dir, store) in opened {
        let Ok(logs) = rows::scan_assignments(&*store.rows()) else { continue };
        let current = logs.iter().filter(|(_, log)| log.role == Role::Current);
        stored.extend(current.map(|(_, log)| (log.topic, log.partition)));
        intact.push(*dir);
    }
    let lost = broker.dirs.iter().find(|dir| !intact.contains(dir))?;

    let mut partitions = Vec::new();
    for topic in image.topics_by_id() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let is_expected = partition.dir_of(node).is_some_and(|dir| intact.contains(&dir));
            if is_expected && !stored.contains(&(topic.id, index)) {
                partitions.push((topic.id, index));
            }
        }
    }
    if partitions.is_empty() {
        return None;
    }

    let dirs = vec![DirAssignment { dir: *lost, partitions }];
    Some(Command::AssignReplicasToDirs { broker: node, broker_epoch: broker.epoch, dirs })
}

impl ReplicaManager {
    /// Whether the controller counts `dir` as online, and does not know of some replica in it.
    pub fn has_unreported_replicas(&self, dir: &LogDir) -> bool {
        let image = self.shared().image();
        if image.broker(self.node_id()).is_none_or(|broker| !broker.dirs.contains(&dir.id())) {
            return false;
        }

        self.partitions().iter().filter(|replica| replica.log_dir().id() == dir.id()).any(|replica| {
            let assigned = image.partition_by_id(replica.key()).and_then(|known| known.dir_of(self.node_id()));
            assigned.is_some_and(|assigned| assigned != dir.id() && assigned != DirId::LOST)
        })
    }
}
