//! Decides when the ISR shrinks and expands.

use millrace_metadata::{NodeId, Nodes};

use super::proposal::PendingChange;
use super::{IsrContext, IsrTracker, LeaderOffsets, UNKNOWN};

impl IsrTracker {
    /// Proposes adding the follower at index `at` if it is eligible, does not lag, and has reached the high watermark and
    /// the start of the leader epoch. Also updates its `joining` flag. True if there is an ISR change to propose.
    pub(super) fn maybe_expand(&mut self, at: usize, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        let follower = &self.followers[at];
        if self.isr.contains(&follower.id) {
            self.followers[at].joining = false;
            return false;
        }
        let eligible = follower.end != UNKNOWN && cx.brokers.is_isr_eligible(follower.id, follower.broker_epoch);
        // Below min ISR the high watermark stands still, and may be far behind the records written with acks=1.
        let reached =
            follower.end >= log.high_watermark.max(log.epoch_start) && follower.is_caught_up(log.durable_end, cx);
        let id = follower.id;
        self.followers[at].joining = eligible && follower.is_nearly_caught_up(log.durable_end, cx);
        eligible && reached && self.expand(id)
    }

    fn expand(&mut self, id: NodeId) -> bool {
        match &mut self.pending {
            Some(pending) if !pending.may_expand() || pending.isr.contains(&id) => return false,
            Some(pending) => pending.isr.push(id),
            None => {
                let mut isr = self.isr.clone();
                isr.push(id);
                self.pending = Some(PendingChange::new(isr, true));
            }
        }
        true
    }

    /// Re-evaluates all followers after time has passed or brokers have changed. True if there is an ISR change to
    /// propose.
    pub(crate) fn evaluate_isr(&mut self, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        let mut has_change = false;
        for at in 0..self.followers.len() {
            if self.followers[at].end >= log.durable_end {
                self.followers[at].caught_up_ms = self.followers[at].caught_up_ms.max(cx.now_ms);
            }
            has_change |= self.maybe_expand(at, log, cx);
        }
        has_change | self.maybe_shrink(log, cx)
    }

    /// Treats the follower as lagging until it has caught up again. True if there is an ISR change to propose.
    pub(crate) fn expel(&mut self, id: NodeId, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == id) else { return false };
        follower.end = UNKNOWN;
        follower.joining = false;
        follower.is_expelled = true;
        follower.reset_caught_up();

        self.maybe_shrink(log, cx)
    }

    /// Proposes removing followers that have not caught up within `replica.lag.time.max.ms`, unless a change is
    /// pending.
    pub(super) fn maybe_shrink(&mut self, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        if self.pending.is_some() {
            return false;
        }

        let isr: Nodes = self.isr.iter().filter(|id| !self.is_lagging(id, log, cx)).copied().collect();
        if isr.len() == self.isr.len() {
            return false;
        }

        self.pending = Some(PendingChange::new(isr, false));
        true
    }

    fn is_lagging(&self, id: &NodeId, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        self.followers.iter().any(|r| r.id == *id && self.isr.contains(id) && !r.is_caught_up(log.durable_end, cx))
    }
}
