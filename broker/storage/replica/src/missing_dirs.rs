//! Decides which replicas of a missing directory are copied again. The directory stays offline for the others.

use std::sync::Arc;

use millrace_log::LogDir;
use millrace_metadata::{NodeId, PartitionImage};

/// Whether a replica whose log may be in a missing directory can start empty in another one.
pub(crate) fn can_copy_again(dirs: &[Arc<LogDir>], partition: &PartitionImage, node: NodeId) -> bool {
    let is_missing = match dirs.iter().find(|dir| Some(dir.id()) == partition.dir_of(node)) {
        Some(assigned) => assigned.is_missing(),
        None => dirs.iter().all(|dir| dir.is_missing() || !dir.is_offline()),
    };

    // The controller does not learn that the log is new, so it must have no reason to elect this replica. A partition
    // without a leader may be waiting for its last one.
    is_missing && partition.has_leader() && !partition.isr.contains(&node) && !partition.elr.contains(&node)
}
