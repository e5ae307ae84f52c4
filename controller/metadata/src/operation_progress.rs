//! Measures the progress of an operation against the image.

use crate::image::Image;
use crate::operation::{
    IgnoredBrokers, Operation, OperationKind, OperationState, Placement, ReplicaLocation, StepState,
};

impl Placement {
    /// Whether the partition has its target replicas. True for a deleted partition.
    pub fn is_complete(&self, image: &Image) -> bool {
        let partition = image.partition(&self.topic, self.partition);
        partition.is_none_or(|p| !p.is_reassigning() && p.replicas[..] == self.replicas[..])
    }

    /// Whether the partition is being reassigned to exactly these replicas.
    pub fn is_in_progress(&self, image: &Image) -> bool {
        let Some(partition) = image.partition(&self.topic, self.partition) else { return false };
        let target = partition.replicas.iter().filter(|r| !partition.removing.contains(r));
        partition.is_reassigning() && target.eq(&self.replicas)
    }
}

impl OperationKind {
    /// The brokers whose health this operation ignores, because moving replicas off a lost broker is what repairs the
    /// cluster. Completed placements need no broker.
    pub fn ignored_brokers(&self, image: &Image) -> IgnoredBrokers {
        match self {
            OperationKind::Drain { location: ReplicaLocation { broker, dir: None }, .. } => {
                IgnoredBrokers::One(*broker)
            }
            OperationKind::Rebalance { left, .. } => {
                let left = left.iter().filter(|placement| !placement.is_complete(image));
                IgnoredBrokers::AllExcept(left.flat_map(|placement| placement.replicas.iter().copied()).collect())
            }
            OperationKind::Apply { .. } | OperationKind::Drain { .. } => IgnoredBrokers::None,
        }
    }
}

impl Operation {
    /// Progress, from 0 to 100.
    pub fn percent(&self, image: &Image) -> i8 {
        if self.state == OperationState::Done {
            return 100;
        }

        let (done, all) = match &self.kind {
            OperationKind::Apply { .. } => {
                let changed = self.steps.iter().filter(|step| step.state == StepState::Changed).count();
                (changed, self.steps.len())
            }
            OperationKind::Drain { location: holder, .. } => {
                let left = image.topics_by_id().flat_map(|topic| &topic.partitions);
                let left = left.filter(|partition| holder.has_replica(partition)).count();
                let all = usize::try_from(self.replicas).unwrap_or(0);
                (all.saturating_sub(left), all)
            }
            OperationKind::Rebalance { partitions, left, .. } => {
                let left = left.iter().filter(|placement| !placement.is_complete(image)).count();
                let all = usize::try_from(*partitions).unwrap_or(0);
                (all.saturating_sub(left), all)
            }
        };

        i8::try_from(100 * done / all.max(1)).unwrap_or(100)
    }
}
