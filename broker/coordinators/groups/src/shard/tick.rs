//! Session, join and sync timeouts.

use std::sync::Arc;

use millrace_coordinator::{Now, TimerId};

use super::rebalance::Transition;
use super::{Shard, TimerKey};
use crate::classic::{JoinPhase, State};
use crate::effects::{Effects, Waiters};

impl<W: Waiters> Shard<W> {
    /// Handles all expired timers.
    pub fn tick(&mut self, now: Now, out: &mut Effects<W>) {
        while let Some((timer, key)) = self.timers.pop(now.monotonic_ms) {
            let (TimerKey::Session { group, .. }
            | TimerKey::Share { group, .. }
            | TimerKey::Join { group }
            | TimerKey::Sync { group }
            | TimerKey::Consumer { group, .. }
            | TimerKey::Streams { group, .. }) = &key;

            let group = group.clone();
            match (key, self.transition(&group, now, out)) {
                (TimerKey::Share { member, .. }, _) => {
                    self.on_share_timeout(&group, &member, timer, now, &mut out.records)
                }
                (TimerKey::Session { member, .. }, Some(mut classic)) => classic.on_session_timeout(timer, &member),
                (TimerKey::Join { .. }, Some(mut classic)) => classic.on_join_timeout(timer),
                (TimerKey::Sync { .. }, Some(mut classic)) => classic.on_sync_timeout(timer),
                (TimerKey::Consumer { member, .. }, _) => self.on_consumer_timeout(&group, &member, timer, now, out),
                (TimerKey::Streams { member, .. }, _) => self.on_streams_timeout(&group, &member, timer, now, out),
                (_, None) => {}
            }

            self.remove_if_unused(&group);
        }
    }
}

impl<W: Waiters> Transition<'_, W> {
    fn on_session_timeout(&mut self, timer: TimerId, member: &Arc<str>) {
        let again = || TimerKey::Session { group: self.id.clone(), member: member.clone() };
        if let Some(pending) = self.group.pending_joins.get_mut(member) {
            if pending.fire(self.timers, timer, self.now.monotonic_ms, again) {
                self.expire_pending(member);
            }
        } else if let Some(found) = self.group.members.get_mut(member)
            && found.session.fire(self.timers, timer, self.now.monotonic_ms, again)
            && !found.has_satisfied_heartbeat()
        {
            self.expire_member(member);
        }
    }

    fn on_join_timeout(&mut self, timer: TimerId) {
        let Some(phase) = self.group.join_phase.filter(|phase| phase.timer() == timer) else {
            return;
        };

        self.group.join_phase = None;
        match phase {
            JoinPhase::Initial { delay_ms, remaining_ms, .. } if self.group.new_member_added && remaining_ms > 0 => {
                self.group.new_member_added = false;
                let next = self.settings.initial_rebalance_delay_ms.clamp(0, remaining_ms);
                self.wait_for_initial_joins(next, (remaining_ms - delay_ms).max(0));
            }
            JoinPhase::Initial { .. } | JoinPhase::Rebalance { .. } => self.complete_join(),
        }
    }

    /// Removes the members that joined the generation but sent no SyncGroup in time.
    fn on_sync_timeout(&mut self, timer: TimerId) {
        if self.group.sync_timer != Some(timer) {
            return;
        }

        self.group.sync_timer = None;
        let waiting = matches!(self.group.state, State::CompletingRebalance | State::Stable);
        if !waiting || self.group.pending_syncs.is_empty() {
            return;
        }

        let absent = std::mem::take(&mut self.group.pending_syncs);
        let first = absent.first().map(|id| self.group.label(id)).unwrap_or_default();
        for id in &absent {
            self.remove_member(id);
        }

        let all = absent.len();
        self.prepare_rebalance(format!("{all} member(s) sent no SyncGroup in time, including {first}"));
    }
}
