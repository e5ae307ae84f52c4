//! Leader, epochs and replicas of a partition, as the controller has decided them.

use millrace_metadata::link::CopyState;
use millrace_metadata::{NodeId, Nodes, PartitionImage, TopicImage};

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
    /// Changes only together with the leader epoch.
    pub writer: Writer,
}

/// Who appends to a leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    Clients,
    /// A link copies batches.
    Link,
    /// Nobody, while a planned promotion compares the copy with its source.
    Nobody,
    /// A forced promotion aborts the open transactions.
    Promotion,
}

impl Writer {
    pub(crate) fn of(topic: &TopicImage) -> Writer {
        match topic.copy.as_ref().map(|copy| copy.state) {
            None | Some(CopyState::Promoted) => Writer::Clients,
            Some(CopyState::Copying | CopyState::Failed) => Writer::Link,
            Some(CopyState::Promoting) => Writer::Nobody,
            Some(CopyState::Forcing) => Writer::Promotion,
        }
    }
}

impl PartitionState {
    pub(crate) fn of(image: &PartitionImage, writer: Writer) -> PartitionState {
        PartitionState {
            leader: image.leader,
            leader_epoch: image.leader_epoch,
            partition_epoch: image.partition_epoch,
            isr: image.isr.clone(),
            replicas: image.replicas.clone(),
            unclean_epoch: image.unclean_epoch(),
            writer,
        }
    }

    pub(crate) fn none() -> PartitionState {
        let isr = Nodes::new();
        let replicas = Nodes::new();
        PartitionState {
            leader: -1,
            leader_epoch: -1,
            partition_epoch: -1,
            isr,
            replicas,
            unclean_epoch: -1,
            writer: Writer::Clients,
        }
    }
}
