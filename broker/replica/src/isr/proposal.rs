//! The life of one ISR change, from its proposal to the controller's decision.

use millrace_metadata::command::IsrState;
use millrace_metadata::{NodeId, Nodes};

use super::Remotes;
use crate::shared::Brokers;

/// A change of the in-sync set that the controller has not decided yet. What it adds counts at once, what it takes away
/// counts until the controller has agreed: that keeps acknowledged records safe however it decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pending {
    pub(super) isr: Nodes,
    pub(super) grows: bool,
    in_flight: bool,
    /// What became of an earlier attempt is not known: it may still reach the controller.
    loose: bool,
    /// A later attempt was refused. The set that stands is proposed instead: with the partition epoch that follows, a
    /// loose one is void.
    withdrawn: bool,
}

impl Pending {
    pub(super) fn new(isr: Nodes, grows: bool) -> Pending {
        Pending { isr, grows, in_flight: false, loose: false, withdrawn: false }
    }

    /// Whether another replica may be added before it is proposed.
    pub(super) fn may_grow(&self) -> bool {
        self.grows && !self.in_flight && !self.withdrawn
    }
}

impl Remotes {
    /// The set to propose, with the epoch that each member is known by, and the partition epoch that it follows on.
    /// It is in flight from then on.
    pub(crate) fn propose(&mut self, brokers: &Brokers) -> Option<(Vec<(NodeId, i64)>, i32)> {
        let pending = self.pending.as_mut().filter(|pending| !pending.in_flight)?;
        pending.in_flight = true;
        let epoch = |id: &NodeId| match self.list.iter().find(|remote| remote.id == *id) {
            // Those that stay may not have fetched yet from this leader.
            Some(remote) if remote.broker_epoch != -1 => remote.broker_epoch,
            _ => brokers.epoch(*id),
        };
        let isr = if pending.withdrawn { &self.isr } else { &pending.isr };
        Some((isr.iter().map(|id| (*id, epoch(id))).collect(), self.partition_epoch))
    }

    fn is_stale(&self, leader_epoch: i32, partition_epoch: i32) -> bool {
        leader_epoch != self.leader_epoch || partition_epoch != self.partition_epoch
    }

    /// What became of the proposal is not known, or it was not looked at: it is proposed again. False if it has been
    /// overtaken.
    pub(crate) fn ask_again(&mut self, leader_epoch: i32, partition_epoch: i32) -> bool {
        if self.is_stale(leader_epoch, partition_epoch) {
            return false;
        }
        let Some(pending) = self.pending.as_mut().filter(|pending| pending.in_flight) else {
            return false;
        };
        (pending.in_flight, pending.loose) = (false, true);
        true
    }

    /// The controller refused the proposal for good: the set stays as it was. Not so if an earlier attempt may still
    /// arrive and be accepted, when a replica is eligible again: it counts until that cannot happen any more. True if
    /// this is to be proposed now.
    pub(crate) fn refused(&mut self, leader_epoch: i32, partition_epoch: i32) -> bool {
        if self.is_stale(leader_epoch, partition_epoch) {
            return false;
        }
        self.list.iter_mut().for_each(|remote| remote.joining = false);
        match &mut self.pending {
            Some(pending) if pending.grows && pending.loose => {
                (pending.in_flight, pending.withdrawn) = (false, true);
                true
            }
            pending => {
                *pending = None;
                false
            }
        }
    }

    /// The controller decided. What it changed counts once the metadata shows it, together with all that was decided
    /// before: the answer alone could meet an older `min.insync.replicas` here.
    pub(crate) fn decided(&mut self, state: &IsrState) {
        if !self.is_stale(state.leader_epoch, state.partition_epoch) {
            // The set was what the controller had already.
            self.pending = None;
        }
    }
}
