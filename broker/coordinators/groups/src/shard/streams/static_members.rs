//! Static members of a streams group: one that restarts within its session gets its tasks back, without a rebalance.

use std::sync::Arc;

use millrace_metadata::{ApiError, ErrorCode};

use super::StreamsChange;
use crate::records::streams_group::{StreamsKey, target_value};
use crate::streams::member::{Current, LEFT_STATIC, Owned};
use crate::streams::{MemberMetadata, StreamsHeartbeat};

/// Whether a change of a member's metadata needs a new group epoch. A restarted static member may have another host,
/// client id and endpoint.
pub(super) fn needs_rebalance(old: &MemberMetadata, new: &MemberMetadata) -> bool {
    new.instance_id.is_none()
        || old.topology_epoch != new.topology_epoch
        || old.rack_id != new.rack_id
        || old.client_tags != new.client_tags
        || old.process_id != new.process_id
}

impl StreamsChange<'_> {
    /// Checks that the sender may use its instance id. Returns the member that it replaces, if any.
    pub(super) fn check_instance(&self, request: &StreamsHeartbeat) -> Result<Option<Arc<str>>, ApiError> {
        let Some(instance_id) = &request.instance_id else { return Ok(None) };
        let is_joining = request.member_epoch == 0;
        let is_member = self.group.members.contains_key(&*request.member_id);

        match self.group.static_member(instance_id, &request.member_id) {
            // This includes a member that repeats its join, or rejoins after it was fenced.
            Some((id, _)) if **id == *request.member_id => Ok(None),
            Some((id, member)) if is_joining && member.has_left() && !is_member => Ok(Some(id.clone())),
            Some(_) if is_joining => {
                let why = "Another member has this group.instance.id. Stop it, or wait for its session to expire.";
                Err(ApiError::new(ErrorCode::UnreleasedInstanceId, why))
            }
            Some(_) => Err(ApiError::new(ErrorCode::FencedInstanceId, "Another member has this group.instance.id.")),
            None if is_joining => Ok(None),
            None => Err(ApiError::new(ErrorCode::UnknownMemberId, "No member has this group.instance.id.")),
        }
    }

    /// Keeps the member's tasks until its session ends, and releases those that it was revoking.
    pub(super) fn leave_static(&mut self, id: &Arc<str>) {
        let Some(member) = self.group.members.get(id) else { return };
        let current = Current {
            epoch: LEFT_STATIC,
            previous_epoch: LEFT_STATIC,
            state: member.current.state,
            // The successor has had these tasks since it joined.
            assigned: member.current.assigned.keys().map(|task| (task.clone(), 0)).collect(),
            revoking: Owned::new(),
        };

        self.store_current(id, current);
        self.cancel_deadline(id);
        self.end_shutdown();
    }

    /// Moves the metadata and the tasks of a member that has left to the new member `id`.
    pub(super) fn replace(&mut self, old_id: &Arc<str>, id: &Arc<str>) {
        let Some(old) = self.group.members.get(old_id) else { return };
        let metadata = old.metadata.clone();
        let target = old.target.clone();
        let current = Current { epoch: 0, previous_epoch: 0, ..old.current.clone() };

        self.put(StreamsKey::Member(id), &metadata);
        self.put(StreamsKey::Target(id), &target_value(&target));
        self.store_current(id, current);
        if let Some(member) = self.group.members.get_mut(id) {
            member.metadata = metadata;
            member.target = target;
        }

        // Last, so that a coordinator that loads only some of these records rebalances when the old session ends.
        self.remove(old_id);
    }
}
