//! Tracks an ISR change from its proposal to the controller's decision.

use millrace_metadata::command::IsrState;
use millrace_metadata::{NodeId, Nodes};

use super::IsrTracker;
use crate::shared::Brokers;

/// An ISR change that the controller has not committed yet. Added replicas limit the high watermark immediately, and
/// removed ones until the commit. Acknowledged records are therefore safe whatever the controller decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PendingChange {
    pub(super) isr: Nodes,
    pub(super) expands: bool,
    in_flight: bool,
    /// An earlier attempt has an unknown outcome and may still reach the controller.
    outcome_unknown: bool,
    /// A retry was rejected, so the committed ISR is proposed instead. The resulting partition epoch fences the earlier
    /// attempt.
    withdrawn: bool,
}

impl PendingChange {
    pub(super) fn new(isr: Nodes, expands: bool) -> PendingChange {
        PendingChange { isr, expands, in_flight: false, outcome_unknown: false, withdrawn: false }
    }

    /// Whether another replica can still be added to this change.
    pub(super) fn may_expand(&self) -> bool {
        self.expands && !self.in_flight && !self.withdrawn
    }
}

impl IsrTracker {
    /// Marks the change as in flight. Returns its ISR, with each member's broker epoch, and the partition epoch that it
    /// is based on.
    pub(crate) fn propose(&mut self, brokers: &Brokers) -> Option<(Vec<(NodeId, i64)>, i32)> {
        let pending = self.pending.as_mut().filter(|pending| !pending.in_flight)?;
        pending.in_flight = true;
        debug_assert!(
            pending.expands || pending.isr.iter().all(|id| self.isr.contains(id)),
            "the high watermark waits for every proposed member"
        );
        let isr = if pending.withdrawn { &self.isr } else { &pending.isr };
        let members = isr.iter().map(|&id| match self.followers.iter().find(|follower| follower.id == id) {
            // Existing members may not have fetched from this leader yet.
            Some(follower) if follower.broker_epoch != -1 => (id, follower.broker_epoch),
            _ => (id, brokers.epoch(id)),
        });
        Some((members.collect(), self.partition_epoch))
    }

    fn is_stale(&self, leader_epoch: i32, partition_epoch: i32) -> bool {
        leader_epoch != self.leader_epoch || partition_epoch != self.partition_epoch
    }

    /// Prepares a retry after an unknown outcome or a retriable error. False if the proposal is stale.
    pub(crate) fn on_retriable_error(&mut self, leader_epoch: i32, partition_epoch: i32) -> bool {
        if self.is_stale(leader_epoch, partition_epoch) {
            return false;
        }
        let Some(pending) = self.pending.as_mut().filter(|pending| pending.in_flight) else {
            return false;
        };
        pending.in_flight = false;
        pending.outcome_unknown = true;
        true
    }

    /// Handles a definite rejection by dropping the change. The exception is an expansion whose earlier attempt may
    /// still arrive, and be accepted once the replica is eligible again: that replica limits the high watermark until
    /// the attempt is fenced. True if there is a proposal to send for that.
    pub(crate) fn on_rejected(&mut self, leader_epoch: i32, partition_epoch: i32) -> bool {
        if self.is_stale(leader_epoch, partition_epoch) {
            return false;
        }

        for follower in self.followers.iter_mut() {
            follower.joining = false;
        }

        match &mut self.pending {
            Some(pending) if pending.expands && pending.outcome_unknown => {
                pending.in_flight = false;
                pending.withdrawn = true;
                true
            }
            pending => {
                *pending = None;
                false
            }
        }
    }

    /// Handles a successful response. The new ISR takes effect only with the metadata image, which includes all earlier
    /// records; applied now, it could be combined with an outdated `min.insync.replicas`.
    pub(crate) fn on_accepted(&mut self, state: &IsrState) {
        if !self.is_stale(state.leader_epoch, state.partition_epoch) {
            // The epochs are unchanged: the controller already had this ISR.
            self.pending = None;
        }
    }
}
