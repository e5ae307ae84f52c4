//! SyncGroup: distributes the leader's assignment (`GroupMetadataManager.java`: classicGroupSync).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use millrace_coordinator::{Now, Release};
use millrace_metadata::ErrorCode;

use super::Shard;
use super::rebalance::Transition;
use crate::classic::State;
use crate::consumer::ConsumerGroup;
use crate::effects::{Effects, Response, Waiters};
use crate::types::{SyncRequest, SyncResponse};

impl<W: Waiters> Shard<W> {
    /// Handles SyncGroup. A follower's response waits for the leader's request, which carries all assignments.
    pub fn sync(&mut self, sync: SyncRequest, waiter: W::Sync, now: Now, out: &mut Effects<W>) {
        if let Some(response) =
            self.change::<ConsumerGroup>(&sync.group_id, now, &mut out.records).map(|mut change| change.sync(&sync))
        {
            return out
                .responses
                .push((Response::Sync(waiter, response.unwrap_or_else(SyncResponse::error)), Release::Committed));
        }

        let rejection = if sync.group_id.is_empty() {
            Some(ErrorCode::InvalidGroupId)
        } else if let Some(transition) = self.transition(&sync.group_id, now, out) {
            transition.check_sync(&sync).err()
        } else {
            Some(ErrorCode::UnknownMemberId)
        };

        if let Some(error) = rejection {
            out.responses.push((Response::Sync(waiter, SyncResponse::error(error)), Release::Now));
        } else if let Some(mut transition) = self.transition(&sync.group_id, now, out) {
            transition.sync(sync, waiter);
        }
    }
}

impl<W: Waiters> Transition<'_, W> {
    fn check_sync(&self, sync: &SyncRequest) -> Result<(), ErrorCode> {
        let group = &*self.group;
        if group.state == State::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }

        group.check_member(&sync.member_id, sync.instance_id.as_deref())?;
        if sync.generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        if differs(&sync.protocol_type, &group.protocol_type) || differs(&sync.protocol, &group.protocol) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if group.state == State::PreparingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    fn sync(&mut self, sync: SyncRequest, waiter: W::Sync) {
        self.group.pending_syncs.remove(&*sync.member_id);
        if self.group.pending_syncs.is_empty() {
            self.cancel_sync_timer();
        }

        if self.group.state == State::Stable {
            let assignment = self.group.members.get(&*sync.member_id).map(|m| m.assignment.clone());
            let response = self.assignment(assignment.unwrap_or_default());
            self.respond_sync(waiter, response, Release::Committed);
            return;
        }

        let member = self.group.members.get_mut(&*sync.member_id);
        if let Some(old) = member.and_then(|m| m.awaiting_sync.replace(waiter)) {
            self.respond_sync(old, SyncResponse::error(ErrorCode::RebalanceInProgress), Release::Now);
        }
        if self.group.is_leader(&sync.member_id) {
            self.assign(sync.assignments);
        }
    }

    fn assignment(&self, assignment: Bytes) -> SyncResponse {
        SyncResponse {
            error: ErrorCode::None,
            protocol_type: self.group.protocol_type.clone(),
            protocol: self.group.protocol.clone(),
            assignment,
        }
    }

    /// Stores the leader's assignment and sends it once committed. Omitted members get an empty assignment; unknown
    /// member ids are ignored.
    fn assign(&mut self, assignments: Vec<(String, Bytes)>) {
        let mut assignments: BTreeMap<String, Bytes> = assignments.into_iter().collect();
        for (id, member) in &mut self.group.members {
            member.assignment = assignments.remove(&**id).unwrap_or_default();
        }

        let before = self.group.state_time_ms;
        self.group.transition_to(State::Stable, self.now.wall_ms);
        if let Err(error) = self.store() {
            tracing::warn!(group = &*self.id, %error, "the group metadata record exceeds max.message.bytes");
            self.group.state = State::CompletingRebalance;
            self.group.state_time_ms = before;
            self.cancel_syncs(error);
            self.prepare_rebalance("failed to store the assignment");
            return;
        }

        let ids: Vec<Arc<str>> = self.group.members.keys().cloned().collect();
        for id in ids {
            let Some(member) = self.group.members.get_mut(&id) else {
                continue;
            };
            let assignment = member.assignment.clone();
            if let Some(waiter) = member.awaiting_sync.take() {
                let response = self.assignment(assignment);
                self.respond_sync(waiter, response, Release::Committed);
                // A session timeout that fired while the request was parked was ignored.
                self.restart_session(&id, None);
            }
        }
    }
}

fn differs(sent: &Option<String>, own: &Option<String>) -> bool {
    sent.is_some() && own.is_some() && sent != own
}
