//! The replica state of a partition, and changes to it.

use smallvec_1::SmallVec;

use crate::ids::{DirId, NO_NODE, NodeId};
use crate::limits::ROLLBACK_EPOCH_GAP;
use crate::nodes::Nodes;

/// The directories of a partition's replicas, parallel to its replicas.
pub type Dirs = SmallVec<[DirId; 1]>;

/// A partition's replicas and their roles.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionImage {
    /// The first replica is the preferred leader.
    pub replicas: Nodes,
    /// Parallel to `replicas`.
    pub dirs: Dirs,
    pub isr: Nodes,
    /// Eligible leader replicas: outside the ISR, but known to have all committed records (KIP-966).
    pub elr: Nodes,
    /// The election candidate if both ISR and ELR are empty.
    pub last_known_elr: Nodes,
    /// The replicas that a reassignment adds and removes.
    pub adding: Nodes,
    pub removing: Nodes,
    /// −1 if the partition has no leader.
    pub leader: NodeId,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub recovering: bool,
    /// Leader epochs since the last unclean election, saturating; see [`PartitionImage::unclean_epoch`].
    pub clean_epochs: u16,
    /// Those that do not fit into `clean_epochs`.
    pub further_clean_epochs: u32,
    /// The leader epoch to which the last rollback skipped, or 0; see [`PartitionImage::history_start`].
    pub rollback_epoch: i32,
}

impl PartitionImage {
    /// A new partition with all replicas in the ISR and the first as leader.
    pub fn new(replicas: &[NodeId], dirs: &[DirId]) -> PartitionImage {
        PartitionImage {
            replicas: Nodes::from_slice(replicas),
            dirs: dirs.iter().copied().collect(),
            isr: Nodes::from_slice(replicas),
            leader: replicas.first().copied().unwrap_or(NO_NODE),
            ..PartitionImage::default()
        }
    }

    pub fn has_leader(&self) -> bool {
        self.leader != NO_NODE
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The log directory of the replica on `node`.
    pub fn dir_of(&self, node: NodeId) -> Option<DirId> {
        let at = self.replicas.iter().position(|r| *r == node)?;
        self.dirs.get(at).copied()
    }

    /// The latest leader epoch that may have begun with an unclean election. Every later leader has all records
    /// committed since.
    pub fn unclean_epoch(&self) -> i32 {
        self.leader_epoch.wrapping_sub(self.clean_epochs.into()).wrapping_sub_unsigned(self.further_clean_epochs)
    }

    pub fn set_unclean_epoch(&mut self, epoch: i32) {
        let since = self.leader_epoch.wrapping_sub(epoch).cast_unsigned();
        self.clean_epochs = since.try_into().unwrap_or(u16::MAX);
        self.further_clean_epochs = since - u32::from(self.clean_epochs);
    }

    /// A rollback may lie between any lower leader epoch and the current one.
    pub fn history_start(&self) -> i32 {
        match self.rollback_epoch {
            // Only the gap shows a rollback by release 0.3.0.
            0 => self.leader_epoch.saturating_sub(ROLLBACK_EPOCH_GAP - 1),
            epoch => epoch,
        }
    }

    /// Continues at a higher leader epoch, with no unclean election in between.
    pub fn skip_to_epoch(&mut self, leader_epoch: i32) {
        let unclean_epoch = self.unclean_epoch();
        self.leader_epoch = leader_epoch;
        self.set_unclean_epoch(unclean_epoch);
    }

    /// Takes the epochs of `later`, if they are higher.
    pub(crate) fn raise_epochs(&mut self, later: &PartitionImage) {
        if later.leader_epoch > self.leader_epoch && later.partition_epoch > self.partition_epoch {
            self.skip_to_epoch(later.leader_epoch);
            self.partition_epoch = later.partition_epoch;
            self.rollback_epoch = later.rollback_epoch;
        }
    }

    /// Whether a replica other than `node` is known to have every committed record.
    pub fn is_complete_without(&self, node: NodeId) -> bool {
        self.isr.iter().chain(&self.elr).any(|replica| *replica != node)
    }

    /// Applies a change. [`PartitionDelta`] describes its effect on the epochs.
    pub fn change(&mut self, delta: &PartitionDelta) {
        update_nodes(&mut self.replicas, &delta.replicas);
        update_nodes(&mut self.isr, &delta.isr);
        update_nodes(&mut self.elr, &delta.elr);
        update_nodes(&mut self.last_known_elr, &delta.last_known_elr);
        update_nodes(&mut self.adding, &delta.adding);
        update_nodes(&mut self.removing, &delta.removing);
        if let Some(dirs) = &delta.dirs {
            self.dirs = Dirs::from_slice(dirs);
        }
        if let Some(recovering) = delta.recovering {
            self.recovering = recovering;
        }

        if let Some(leader) = delta.leader {
            self.leader = leader;
            self.skip_to_epoch(self.leader_epoch.wrapping_add(1));
            if self.recovering {
                self.set_unclean_epoch(self.leader_epoch);
            }
        }
        self.partition_epoch = self.partition_epoch.wrapping_add(1);
    }
}

fn update_nodes(field: &mut Nodes, value: &Option<Nodes>) {
    if let Some(value) = value {
        *field = value.clone();
    }
}

/// A change to one partition; `None` leaves a field unchanged. Every change bumps the partition epoch. One that sets a
/// leader, even the current one, also bumps the leader epoch (`PartitionRegistration.merge`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionDelta {
    pub replicas: Option<Nodes>,
    pub dirs: Option<Box<[DirId]>>,
    pub isr: Option<Nodes>,
    pub elr: Option<Nodes>,
    pub last_known_elr: Option<Nodes>,
    pub adding: Option<Nodes>,
    pub removing: Option<Nodes>,
    pub leader: Option<NodeId>,
    /// The leader was elected uncleanly and has not recovered yet.
    pub recovering: Option<bool>,
}

impl PartitionDelta {
    pub fn is_empty(&self) -> bool {
        *self == PartitionDelta::default()
    }
}
