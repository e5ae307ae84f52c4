//! The logs that wait for a cleaner pass. The caller supplies the threads and the time.

use std::sync::Arc;

use millrace_log::cleaner::CleaningPlan;

use crate::partition::Partition;

#[derive(Default)]
pub struct CleanerQueue {
    /// The dirtiest last. The plans only order the logs.
    waiting: Vec<(Arc<Partition>, CleaningPlan)>,
}

impl CleanerQueue {
    /// Queues the `partitions` for which `plan` finds a pass due.
    pub fn new(
        partitions: Vec<Arc<Partition>>,
        mut plan: impl FnMut(&Partition) -> Option<CleaningPlan>,
    ) -> CleanerQueue {
        let due = partitions.into_iter().filter_map(|partition| plan(&partition).map(|plan| (partition, plan)));
        let mut waiting = Vec::from_iter(due);
        waiting.sort_by(|(_, a), (_, b)| a.dirty_ratio.total_cmp(&b.dirty_ratio));
        CleanerQueue { waiting }
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.waiting.iter().map(|(_, plan)| plan.dirty_bytes).sum()
    }

    /// The next pass. It is planned again, because the log and its settings may have changed while it waited.
    pub fn pop(
        &mut self,
        mut plan: impl FnMut(&Partition) -> Option<CleaningPlan>,
    ) -> Option<(Arc<Partition>, CleaningPlan)> {
        loop {
            let (partition, _) = self.waiting.pop()?;
            if let Some(plan) = plan(&partition) {
                return Some((partition, plan));
            }
        }
    }
}
