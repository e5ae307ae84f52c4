//! The transitions of share groups (`GroupMetadataManager.java`: shareGroupHeartbeat and below).

mod heartbeat;
mod replay;
mod state_changes;

use std::sync::Arc;

use millrace_coordinator::{Now, Records, TimerId, Timers};
use millrace_metadata::{ApiError, ErrorCode, Image};

use super::{Entry, Group, Shard, TimerKey};
use crate::config::{GroupSettings, group_config};
use crate::effects::Waiters;
use crate::share::records::ShareKey;
use crate::share::types::{ShareGroupDescription, ShareMemberDescription};
use crate::share::{Member, ShareGroup};
use crate::types::Assignment;

/// The context of one transition of one share group.
pub(super) struct ShareChange<'a> {
    id: Arc<str>,
    group: &'a mut ShareGroup,
    settings: &'a GroupSettings,
    image: Arc<Image>,
    timers: &'a mut Timers<TimerKey>,
    now: Now,
    records: &'a mut Records,
}

fn not_found() -> ApiError {
    ApiError::new(ErrorCode::GroupIdNotFound, "No share group has this id.")
}

impl<W: Waiters> Shard<W> {
    fn share_group(&self, id: &str) -> Option<&ShareGroup> {
        let Group::Share(group) = &self.groups.get(id)?.group else { return None };
        Some(group)
    }

    pub fn is_share_group(&self, id: &str) -> bool {
        self.share_group(id).is_some()
    }

    /// A share group has no committed offsets, so the APIs for those do not find it.
    pub(super) fn refuse_share_group(&self, id: &str) -> Result<(), ErrorCode> {
        if self.is_share_group(id) { Err(ErrorCode::GroupIdNotFound) } else { Ok(()) }
    }

    /// Starts a transition of a share group.
    pub(super) fn share_change<'a>(
        &'a mut self,
        id: &str,
        now: Now,
        records: &'a mut Records,
    ) -> Result<ShareChange<'a>, ApiError> {
        let id = self.groups.get_key_value(id).ok_or_else(not_found)?.0.clone();
        let Some(Entry { group: Group::Share(group), .. }) = self.groups.get_mut(&id) else {
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, format!("Group {id} is not a share group.")));
        };
        let image = self.images.borrow().clone();
        Ok(ShareChange { id, group, settings: &self.settings, image, timers: &mut self.timers, now, records })
    }

    /// Creates a share group unless the id is in use. The caller stores it by starting a new epoch.
    fn ensure_share_group(&mut self, id: &str, wall_ms: i64) {
        let new = || Entry { group: Group::Share(ShareGroup::new()), stored: true, ..Entry::new(wall_ms) };
        self.groups.entry(id.into()).or_insert_with(new);
    }

    /// ShareGroupDescribe.
    pub fn describe_share_group(&self, id: &str) -> Result<ShareGroupDescription, ApiError> {
        let group = self.share_group(id).ok_or_else(not_found)?;
        let describe = |(id, member): (&Arc<str>, &Member)| ShareMemberDescription {
            member_id: id.to_string(),
            epoch: member.epoch,
            subscription: member.subscription.clone(),
            assignment: member.assigned.clone(),
        };

        let members = group.members.iter().map(describe).collect();
        Ok(ShareGroupDescription {
            state: group.state(),
            epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            members,
        })
    }

    /// The partitions for which a share group has state; none if there is no such group.
    pub fn share_partitions(&self, id: &str) -> Assignment {
        self.share_group(id).map(|group| group.initialized.clone()).unwrap_or_default()
    }

    pub(super) fn on_share_timeout(
        &mut self,
        group: &str,
        id: &Arc<str>,
        timer: TimerId,
        now: Now,
        records: &mut Records,
    ) {
        let Ok(mut change) = self.share_change(group, now, records) else { return };
        let again = || TimerKey::Share { group: change.id.clone(), member: id.clone() };
        let member = change.group.members.get_mut(id);
        if member.is_some_and(|member| member.session.fire(change.timers, timer, now.monotonic_ms, again)) {
            change.remove(id, "a member sent no heartbeat within the session timeout");
        }
    }
}

impl ShareChange<'_> {
    /// A group config, or else the broker's setting.
    fn setting(&self, name: &str, default: i32) -> i32 {
        group_config(&self.image, &self.id, name).unwrap_or(default)
    }

    fn put(&mut self, key: ShareKey<&str>) {
        key.put(self.records, (&self.id, self.group), &self.image);
    }

    /// Starts a new group epoch. A later heartbeat computes its assignment.
    fn bump(&mut self, reason: &str) {
        self.group.epoch += 1;
        self.group.topics_hash = self.group.hash_topics(&self.image);
        self.group.checked_index = None;
        tracing::info!(group = &*self.id, epoch = self.group.epoch, reason, "starting a new share group epoch");
        self.put(ShareKey::Epoch);
    }

    fn remove(&mut self, id: &str, reason: &str) {
        let Some(mut member) = self.group.members.remove(id) else { return };
        member.session.cancel(self.timers);
        for key in [ShareKey::Current(id), ShareKey::Target(id), ShareKey::Member(id)] {
            key.delete(self.records, &self.id);
        }
        self.bump(reason);
    }

    fn restart_session(&mut self, id: &Arc<str>) {
        let timeout_ms = self.setting("share.session.timeout.ms", self.settings.share.session_timeout_ms);
        let Some(member) = self.group.members.get_mut(id) else { return };
        let key = || TimerKey::Share { group: self.id.clone(), member: id.clone() };
        member.session.reset(self.timers, self.now.monotonic_ms + i64::from(timeout_ms), key);
    }
}
