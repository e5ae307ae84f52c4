//! Leader, epochs and replicas of a partition, as the controller has decided them.

use millrace_metadata::{NodeId, Nodes, PartitionImage};

/// The part of a partition's metadata that its local replica needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    /// −1 if there is none.
    pub leader: NodeId,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// The ISR that the controller has committed.
    pub isr: Nodes,
    pub replicas: Nodes,
    /// See [`PartitionImage::unclean_epoch`].
    pub unclean_epoch: i32,
}

impl PartitionState {
    pub(crate) fn of(image: &PartitionImage) -> PartitionState {
        PartitionState {
            leader: image.leader,
            leader_epoch: image.leader_epoch,
            partition_epoch: image.partition_epoch,
            isr: image.isr.clone(),
            replicas: image.replicas.clone(),
            unclean_epoch: image.unclean_epoch(),
        }
    }

    pub(crate) fn none() -> PartitionState {
        let isr = Nodes::new();
        let replicas = Nodes::new();
        PartitionState { leader: -1, leader_epoch: -1, partition_epoch: -1, isr, replicas, unclean_epoch: -1 }
    }
}
