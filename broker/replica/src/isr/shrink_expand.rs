//! Decides when the ISR shrinks and expands.

use millrace_metadata::{NodeId, Nodes};

use super::proposal::Pending;
use super::{FetchCx, LeaderLog, Remotes, UNKNOWN};

impl Remotes {
    /// Whether the replica at `at` may join, and whether it is about to. True if the in-sync set shall change.
    pub(super) fn consider(&mut self, at: usize, log: LeaderLog, cx: &FetchCx<'_>) -> bool {
        let remote = &self.list[at];
        if self.isr.contains(&remote.id) {
            self.list[at].joining = false;
            return false;
        }
        let eligible = remote.end != UNKNOWN && cx.brokers.may_join(remote.id, remote.broker_epoch);
        let reached = remote.end >= log.high_watermark.max(log.epoch_start);
        let id = remote.id;
        self.list[at].joining = eligible && remote.keeps_pace(log.durable_end, cx);
        eligible && reached && self.grow(id)
    }

    fn grow(&mut self, id: NodeId) -> bool {
        match &mut self.pending {
            Some(pending) if !pending.may_grow() || pending.isr.contains(&id) => return false,
            Some(pending) => pending.isr.push(id),
            None => {
                let mut isr = self.isr.clone();
                isr.push(id);
                self.pending = Some(Pending::new(isr, true));
            }
        }
        true
    }

    /// Looks at all replicas again: time passed, or brokers came and went. True if the in-sync set shall change.
    pub(crate) fn review(&mut self, log: LeaderLog, cx: &FetchCx<'_>) -> bool {
        let mut changes = false;
        for at in 0..self.list.len() {
            if self.list[at].end >= log.durable_end {
                self.list[at].caught_up_ms = self.list[at].caught_up_ms.max(cx.now_ms);
            }
            changes |= self.consider(at, log, cx);
        }
        changes | self.shrink(log, cx)
    }

    fn shrink(&mut self, log: LeaderLog, cx: &FetchCx<'_>) -> bool {
        if self.pending.is_some() {
            return false;
        }
        let lags = |id: &NodeId| {
            self.list.iter().any(|r| r.id == *id && self.isr.contains(id) && !r.is_caught_up(log.durable_end, cx))
        };
        let isr: Nodes = self.isr.iter().filter(|id| !lags(id)).copied().collect();
        if isr.len() == self.isr.len() {
            return false;
        }
        self.pending = Some(Pending::new(isr, false));
        true
    }
}
