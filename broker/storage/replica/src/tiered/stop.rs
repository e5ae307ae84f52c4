//! Ends the writes that the last snapshot of a stopping broker would lack.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::manager::ReplicaManager;
use crate::partition::Partition;

impl ReplicaManager {
    /// Makes the partitions that go offline with this broker refuse writes outside transactions. Returns all leaders, with
    /// the offset after their accepted writes. Blocks.
    pub fn end_writes(&self) -> Vec<(Arc<Partition>, i64)> {
        self.shared().pending.is_stopping.store(true, Ordering::Relaxed);

        let leaders = self.partitions().into_iter().filter(|partition| partition.is_leader());
        leaders.map(|partition| (partition.clone(), partition.end_after_appends())).collect()
    }
}
