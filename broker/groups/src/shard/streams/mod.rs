//! The transitions of streams groups (`GroupMetadataManager.java`: streamsGroupHeartbeat and below).

mod assignment;
mod describe;
mod heartbeat;
mod replay;

use std::sync::Arc;

use millrace_coordinator::{Now, Records, TimerId, Timers};
use millrace_metadata::Image;
use millrace_schema::RecordValue;

use super::{Group, Shard, TimerKey};
use crate::config::{GroupSettings, group_config};
use crate::effects::{Effects, Waiters};
use crate::records::streams_group::StreamsKey;
use crate::streams::group::StreamsGroup;
use crate::streams::member::Member;
use crate::types::Rebalance;

/// The context of one transition of one streams group.
pub(super) struct Change<'a> {
    id: Arc<str>,
    group: &'a mut StreamsGroup,
    settings: &'a GroupSettings,
    image: Arc<Image>,
    timers: &'a mut Timers<TimerKey>,
    now: Now,
    records: &'a mut Records,
}

impl<W: Waiters> Shard<W> {
    pub(super) fn streams_group(&self, id: &str) -> Option<&StreamsGroup> {
        let Group::Streams(group) = &self.groups.get(id)?.group else { return None };
        Some(group)
    }

    /// Starts a transition; `None` unless the group exists and is a streams group.
    pub(super) fn streams_change<'a>(&'a mut self, id: &str, now: Now, records: &'a mut Records) -> Option<Change<'a>> {
        let id = self.groups.get_key_value(id)?.0.clone();
        let Group::Streams(group) = &mut self.groups.get_mut(&id)?.group else { return None };
        let image = self.images.borrow().clone();
        Some(Change { id, group, settings: &self.settings, image, timers: &mut self.timers, now, records })
    }

    /// Removes the member if `timer` is its session or its deadline.
    pub(super) fn on_streams_timeout(
        &mut self,
        group: &str,
        id: &Arc<str>,
        timer: TimerId,
        now: Now,
        out: &mut Effects<W>,
    ) {
        let Some(mut change) = self.streams_change(group, now, &mut out.records) else { return };
        let Some(member) = change.group.members.get_mut(id) else { return };
        let again = || TimerKey::Streams { group: change.id.clone(), member: id.clone() };
        if member.deadline == Some(timer) {
            change.fence(id, "did not revoke its tasks within max.poll.interval.ms");
        } else if member.session.fire(change.timers, timer, now.monotonic_ms, again) {
            change.fence(id, "sent no heartbeat within the session timeout");
        }
    }
}

impl Change<'_> {
    fn setting(&self, name: &str, default: i32) -> i32 {
        group_config(&self.image, &self.id, name).unwrap_or(default)
    }

    fn put(&mut self, key: StreamsKey<&str>, value: &impl RecordValue) {
        self.records.put(|out| key.encode(out, &self.id), |out| value.encode(out));
    }

    fn delete(&mut self, keys: [StreamsKey<&str>; 3]) {
        for key in keys {
            self.records.delete(|out| key.encode(out, &self.id));
        }
    }

    /// Starts a new group epoch. A later heartbeat computes its assignment.
    fn bump(&mut self, reason: String) {
        self.group.metadata.epoch += 1;
        tracing::info!(group = &*self.id, epoch = self.group.metadata.epoch, reason, "starting a new group epoch");
        self.group.last_rebalance = Some(Rebalance { at_ms: self.now.wall_ms, reason });
        self.put(StreamsKey::Metadata, &self.group.metadata.clone());
    }

    fn fence(&mut self, id: &Arc<str>, cause: &str) {
        if let Some(member) = self.remove(id) {
            self.bump(format!("{} {cause}", member.label()));
        }
    }

    fn remove(&mut self, id: &Arc<str>) -> Option<Member> {
        let mut member = self.group.remove(id)?;
        member.session.cancel(self.timers);
        if let Some(timer) = member.deadline.take() {
            self.timers.cancel(timer);
        }
        self.delete([StreamsKey::Current(id), StreamsKey::Target(id), StreamsKey::Member(id)]);
        if member.metadata.user_endpoint.is_some() {
            self.group.endpoints_epoch = self.group.endpoints_epoch.wrapping_add(1);
        }
        self.group.shutdown_by.take_if(|_| self.group.members.is_empty());
        Some(member)
    }

    fn restart_session(&mut self, id: &Arc<str>) {
        let timeout_ms = self.setting("streams.session.timeout.ms", self.settings.streams.session_timeout_ms);
        let Some(member) = self.group.members.get_mut(id) else { return };
        let key = || TimerKey::Streams { group: self.id.clone(), member: id.clone() };
        member.session.reset(self.timers, self.now.monotonic_ms + i64::from(timeout_ms), key);
    }

    /// Restarts the member's rebalance timeout if it has tasks to revoke, and stops it otherwise.
    fn reset_deadline(&mut self, id: &Arc<str>) {
        let Some(member) = self.group.members.get_mut(id) else { return };
        if let Some(timer) = member.deadline.take() {
            self.timers.cancel(timer);
        }
        if !member.current.revoking.is_empty() {
            let at_ms = self.now.monotonic_ms + i64::from(member.metadata.rebalance_timeout_ms);
            member.deadline =
                Some(self.timers.set(at_ms, TimerKey::Streams { group: self.id.clone(), member: id.clone() }));
        }
    }

    /// Writes tombstones for all records of the group, and stops its timers.
    pub(super) fn clear(&mut self) {
        for id in Vec::from_iter(self.group.members.keys().cloned()).iter() {
            drop(self.remove(id));
        }
        self.delete([StreamsKey::Topology, StreamsKey::AssignmentEpoch, StreamsKey::Metadata]);
    }
}
