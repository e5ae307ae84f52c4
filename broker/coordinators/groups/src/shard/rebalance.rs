//! The steps of a rebalance (`GroupMetadataManager.java`: prepareRebalance, completeClassicGroupJoin and around).

use std::sync::Arc;

use bytes::Bytes;
use millrace_coordinator::{Now, Release, Timers};
use millrace_metadata::ErrorCode;

use super::TimerKey;
use crate::classic::{ClassicGroup, JoinPhase, State};
use crate::config::GroupSettings;
use crate::effects::{Effects, Response, Waiters};
use crate::records::put_group_key;
use crate::types::{JoinResponse, Rebalance, SyncResponse};

/// Minimum delay before retrying a rebalance that no member joined.
const MIN_RETRY_MS: i32 = 1_000;

/// Bytes reserved for the batch header and the framing of its only record.
const BATCH_OVERHEAD: usize = 128;

/// The context of one transition of one group.
pub(super) struct Transition<'a, W: Waiters> {
    pub id: Arc<str>,
    pub group: &'a mut ClassicGroup<W>,
    pub stored: &'a mut bool,
    pub settings: &'a GroupSettings,
    pub timers: &'a mut Timers<TimerKey>,
    pub now: Now,
    pub out: &'a mut Effects<W>,
}

impl<W: Waiters> Transition<'_, W> {
    pub fn respond_join(&mut self, waiter: W::Join, response: JoinResponse, release: Release) {
        self.out.responses.push((Response::Join(waiter, response), release));
    }

    pub fn respond_sync(&mut self, waiter: W::Sync, response: SyncResponse, release: Release) {
        self.out.responses.push((Response::Sync(waiter, response), release));
    }

    /// Restarts the member's session timer. `timeout_ms` overrides the member's session timeout.
    pub fn restart_session(&mut self, member_id: &str, timeout_ms: Option<i32>) {
        let Some(member) = self.group.members.get_mut(member_id) else {
            return;
        };
        let timeout_ms = timeout_ms.unwrap_or(member.session_timeout_ms);
        let at_ms = self.now.monotonic_ms + i64::from(timeout_ms.max(0));
        member
            .session
            .reset(self.timers, at_ms, || TimerKey::Session { group: self.id.clone(), member: member.id.clone() });
    }

    /// Removes a member and rejects its parked requests with UNKNOWN_MEMBER_ID.
    pub fn remove_member(&mut self, member_id: &str) {
        if let Some(mut pending) = self.group.pending_joins.get(member_id).copied() {
            pending.cancel(self.timers);
        }

        let Some(mut member) = self.group.remove(member_id) else {
            return;
        };

        member.session.cancel(self.timers);
        if let Some(waiter) = member.awaiting_join {
            self.respond_join(waiter, JoinResponse::error(ErrorCode::UnknownMemberId, ""), Release::Now);
        }
        if let Some(waiter) = member.awaiting_sync {
            self.respond_sync(waiter, SyncResponse::error(ErrorCode::UnknownMemberId), Release::Now);
        }
    }

    /// Starts a rebalance, or tries to complete the join phase of the current one.
    pub fn rebalance_or_complete_join(&mut self, reason: String) {
        match self.group.state {
            State::PreparingRebalance => self.maybe_complete_join(),
            State::Empty | State::CompletingRebalance | State::Stable => self.prepare_rebalance(reason),
        }
    }

    /// Completes the join phase if all members have rejoined. The initial delay always runs to its end, because more
    /// members may arrive.
    pub fn maybe_complete_join(&mut self) {
        let group = &*self.group;
        if group.state == State::PreparingRebalance && !group.initial_rebalance && group.has_all_members_joined() {
            self.complete_join();
        }
    }

    pub fn prepare_rebalance(&mut self, reason: impl Into<String>) {
        let reason = reason.into();
        tracing::info!(group = &*self.id, generation = self.group.generation, reason, "preparing to rebalance");
        self.group.last_rebalance = Some(Rebalance { at_ms: self.now.wall_ms, reason });
        if self.group.state == State::CompletingRebalance {
            self.cancel_syncs(ErrorCode::RebalanceInProgress);
        }
        self.group.pending_syncs.clear();
        self.cancel_sync_timer();

        let initial = self.group.state == State::Empty;
        self.group.transition_to(State::PreparingRebalance, self.now.wall_ms);
        if initial {
            let delay_ms = self.settings.initial_rebalance_delay_ms.max(0);
            let remaining_ms = (self.group.rebalance_timeout_ms() - delay_ms).max(0);
            self.group.new_member_added = false;
            self.wait_for_initial_joins(delay_ms, remaining_ms);
        } else if self.group.has_all_members_joined() {
            self.complete_join();
        } else {
            self.wait_for_joins(self.group.rebalance_timeout_ms());
        }
    }

    /// Rejects the parked SyncGroup requests and clears the assignments of the abandoned generation.
    pub fn cancel_syncs(&mut self, error: ErrorCode) {
        let ids: Vec<Arc<str>> = self.group.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.group.members.get_mut(&id) else {
                continue;
            };
            member.assignment = Bytes::new();
            if let Some(waiter) = member.awaiting_sync.take() {
                self.respond_sync(waiter, SyncResponse::error(error), Release::Now);
                self.restart_session(&id, None);
            }
        }
    }

    pub fn cancel_sync_timer(&mut self) {
        if let Some(timer) = self.group.sync_timer.take() {
            self.timers.cancel(timer);
        }
    }

    fn cancel_join_timer(&mut self) {
        if let Some(phase) = self.group.join_phase.take() {
            self.timers.cancel(phase.timer());
        }
    }

    pub fn wait_for_initial_joins(&mut self, delay_ms: i32, remaining_ms: i32) {
        self.cancel_join_timer();
        let timer =
            self.timers.set(self.now.monotonic_ms + i64::from(delay_ms), TimerKey::Join { group: self.id.clone() });
        self.group.join_phase = Some(JoinPhase::Initial { delay_ms, remaining_ms, timer });
    }

    fn wait_for_joins(&mut self, timeout_ms: i32) {
        self.cancel_join_timer();
        let timer =
            self.timers.set(self.now.monotonic_ms + i64::from(timeout_ms), TimerKey::Join { group: self.id.clone() });
        self.group.join_phase = Some(JoinPhase::Rebalance { timer });
    }

    /// Ends the join phase and starts the next generation. Dynamic members that did not rejoin are removed; static
    /// members stay until their session expires.
    pub fn complete_join(&mut self) {
        if self.group.state != State::PreparingRebalance {
            return;
        }

        self.cancel_join_timer();
        let absent = self.group.members.values().filter(|m| m.awaiting_join.is_none() && !m.is_static());
        let absent: Vec<Arc<str>> = absent.map(|m| m.id.clone()).collect();
        for id in &absent {
            self.remove_member(id);
        }

        if !self.group.members.is_empty() && !self.group.elect_joined_leader() {
            tracing::debug!(group = &*self.id, "no member rejoined; extending the rebalance");
            self.wait_for_joins(self.group.rebalance_timeout_ms().max(MIN_RETRY_MS));
            return;
        }

        self.group.next_generation(self.now.wall_ms);
        if self.group.state == State::Empty {
            // A crash before the commit restores the previous generation, whose members then time out.
            if let Err(error) = self.store() {
                tracing::warn!(group = &*self.id, %error, "failed to store an empty group");
            }
        } else {
            self.send_join_responses();
        }
    }

    fn send_join_responses(&mut self) {
        let ids: Vec<Arc<str>> = self.group.members.keys().cloned().collect();
        for id in ids {
            if let Some(waiter) = self.group.take_join(&id) {
                let response = self.generation_response(&id);
                self.respond_join(waiter, response, Release::Now);
            }
            if let Some(member) = self.group.members.get_mut(&id) {
                member.is_new = false;
            }
            self.restart_session(&id, None);
            self.group.pending_syncs.insert(id);
        }

        let at_ms = self.now.monotonic_ms + i64::from(self.group.rebalance_timeout_ms());
        self.cancel_sync_timer();
        self.group.sync_timer = Some(self.timers.set(at_ms, TimerKey::Sync { group: self.id.clone() }));
    }

    /// The JoinGroup response that describes the current generation to a member.
    pub fn generation_response(&self, member_id: &str) -> JoinResponse {
        let group = &*self.group;
        JoinResponse {
            error: ErrorCode::None,
            generation: group.generation,
            protocol_type: group.protocol_type.clone(),
            protocol: group.protocol.clone(),
            leader: group.leader_or_empty(),
            skip_assignment: false,
            member_id: member_id.to_owned(),
            members: if group.is_leader(member_id) { group.joined_members() } else { Vec::new() },
        }
    }

    /// Writes the group's record. Fails without any change if the record exceeds the maximum batch size.
    pub fn store(&mut self) -> Result<(), ErrorCode> {
        let mut value = Vec::new();
        self.group.to_record().encode(&mut value);
        if value.len() + self.id.len() + BATCH_OVERHEAD > self.settings.max_batch_bytes {
            return Err(ErrorCode::UnknownServerError);
        }
        let records = &mut self.out.records;
        records.put(|out| put_group_key(out, &self.id), |out| out.extend_from_slice(&value));
        *self.stored = true;
        Ok(())
    }
}
