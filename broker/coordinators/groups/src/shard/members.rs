//! Heartbeat and LeaveGroup.

use std::sync::Arc;

use millrace_coordinator::Now;
use millrace_metadata::ErrorCode;

use super::Shard;
use super::rebalance::Transition;
use crate::classic::State;
use crate::consumer::ConsumerGroup;
use crate::effects::{Effects, Waiters};
use crate::types::{Heartbeat, LeavingMember, LeftMember, reason_suffix};

impl<W: Waiters> Shard<W> {
    /// Extends the member's session. REBALANCE_IN_PROGRESS asks the member to rejoin.
    pub fn heartbeat(&mut self, request: &Heartbeat, now: Now, out: &mut Effects<W>) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.check_removed_member(&request.group_id, request.generation, now)?;
        if let Some(mut change) = self.change::<ConsumerGroup>(&request.group_id, now, &mut out.records) {
            return change.classic_heartbeat(request);
        }

        let mut transition = self.transition(&request.group_id, now, out).ok_or(ErrorCode::UnknownMemberId)?;
        transition.group.check_member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != transition.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        transition.restart_session(&request.member_id, None);
        match transition.group.state {
            State::Empty => Err(ErrorCode::UnknownMemberId),
            State::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }

    /// Removes members by member id or instance id. A top-level error applies to all of them. For an unknown group,
    /// each member gets UNKNOWN_MEMBER_ID.
    pub fn leave(
        &mut self,
        group_id: &str,
        members: Vec<LeavingMember>,
        now: Now,
        out: &mut Effects<W>,
    ) -> Result<Vec<LeftMember>, ErrorCode> {
        if group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        if self.consumer_group(group_id).is_some() {
            return self.leave_consumer_group(group_id, members, now, out);
        }
        let Some(mut transition) = self.transition(group_id, now, out) else {
            return Ok(members.into_iter().map(|leaving| left(leaving, ErrorCode::UnknownMemberId)).collect());
        };

        let mut response = Vec::with_capacity(members.len());
        let mut rebalance_reason = None;
        for leaving in members {
            let error = match transition.remove_leaving(&leaving) {
                Ok(label) => {
                    rebalance_reason = Some(format!("{label} left{}", reason_suffix(leaving.reason.as_deref())));
                    ErrorCode::None
                }
                Err(error) => error,
            };
            response.push(left(leaving, error));
        }

        if let Some(reason) = rebalance_reason {
            match transition.group.state {
                State::Stable | State::CompletingRebalance => transition.prepare_rebalance(reason),
                State::PreparingRebalance => transition.maybe_complete_join(),
                State::Empty => {}
            }
        }

        self.remove_if_unused(group_id);
        Ok(response)
    }
}

fn left(leaving: LeavingMember, error: ErrorCode) -> LeftMember {
    LeftMember { member_id: leaving.member_id, instance_id: leaving.instance_id, error }
}

impl<W: Waiters> Transition<'_, W> {
    /// Removes the member and returns its label.
    fn remove_leaving(&mut self, leaving: &LeavingMember) -> Result<String, ErrorCode> {
        let instance = leaving.instance_id.as_deref();
        let id: Arc<str> = if leaving.member_id.is_empty() {
            let member = instance.and_then(|instance| self.group.static_members.get(instance));
            member.cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else if let Some((id, _)) = self.group.pending_joins.get_key_value(&*leaving.member_id) {
            id.clone()
        } else {
            self.group.check_member(&leaving.member_id, instance)?;
            Arc::from(&*leaving.member_id)
        };

        let reason = leaving.reason.as_deref().unwrap_or("not provided");
        tracing::debug!(group = &*self.id, member = &*id, reason, "member left the group");
        let label = self.group.label(&id);
        self.remove_member(&id);
        Ok(label)
    }

    /// Removes a member whose session timed out.
    pub fn expire_member(&mut self, id: &str) {
        tracing::debug!(group = &*self.id, member = id, "session expired");
        let label = self.group.label(id);
        self.remove_member(id);
        match self.group.state {
            State::Stable | State::CompletingRebalance => {
                self.prepare_rebalance(format!("{label} sent no heartbeat within session.timeout.ms"));
            }
            State::PreparingRebalance if self.group.has_all_members_joined() => self.complete_join(),
            State::PreparingRebalance | State::Empty => {}
        }
    }

    /// Drops a member id that was issued but never used, so that the rebalance stops waiting for it.
    pub fn expire_pending(&mut self, id: &str) {
        self.remove_member(id);
        if self.group.state == State::PreparingRebalance && self.group.has_all_members_joined() {
            self.complete_join();
        }
    }
}
