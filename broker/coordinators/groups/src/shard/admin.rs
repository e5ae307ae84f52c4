//! ListGroups, DescribeGroups, DeleteGroups.

use millrace_coordinator::{Now, Records, Timers};
use millrace_metadata::ErrorCode;

use super::{Group, Shard, TimerKey};
use crate::classic::subscription::CONSUMER;
use crate::classic::{ClassicGroup, Member, State};
use crate::consumer::ConsumerGroup;
use crate::effects::{Effects, Waiters};
use crate::records::put_group_key;
use crate::streams::group::StreamsGroup;
use crate::types::{GroupDescription, GroupListing, GroupReport, ListFilter, MemberDescription};

impl<W: Waiters> Shard<W> {
    /// The groups that match the filter, sorted by id.
    pub fn list(&self, filter: &ListFilter) -> Vec<GroupListing> {
        let mut listed = Vec::new();
        for (id, entry) in &self.groups {
            let state = entry.group.state();
            let (group_type, protocol_type) = match &entry.group {
                Group::Share(_) => ("share", "share"),
                Group::Classic(group) => ("classic", group.protocol_type.as_deref().unwrap_or_default()),
                Group::Consumer(_) => ("consumer", CONSUMER),
                Group::Streams(_) => ("streams", "streams"),
            };

            if matches_filter(&filter.states, state) && matches_filter(&filter.types, group_type) {
                listed.push(GroupListing {
                    group_id: id.to_string(),
                    protocol_type: protocol_type.to_owned(),
                    state,
                    group_type,
                });
            }
        }

        listed
    }

    /// `None` unless the group exists and is classic.
    pub fn describe(&self, group_id: &str) -> Option<GroupDescription> {
        let Group::Classic(group) = &self.groups.get(group_id)?.group else { return None };
        let protocol = group.protocol.as_deref().filter(|_| group.state == State::Stable);
        Some(GroupDescription {
            group_id: group_id.to_owned(),
            state: group.state.name(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members: group.members.values().map(|member| describe_member(member, protocol)).collect(),
            last_rebalance: group.last_rebalance.clone(),
        })
    }

    /// All groups with their committed offsets, sorted by id.
    pub fn reports(&self) -> Vec<GroupReport> {
        let reports = self.groups.iter().map(|(id, entry)| GroupReport {
            group_id: id.clone(),
            state: entry.group.state(),
            members: entry.group.member_count(),
            topics: entry.offsets.reports(),
        });
        reports.collect()
    }

    /// Deletes an empty group with its offsets.
    pub fn delete(&mut self, group_id: &str, now: Now, out: &mut Effects<W>) -> Result<(), ErrorCode> {
        if self.is_share_group(group_id) {
            // It was created after the caller looked. The client retries, and the caller then deletes its state first.
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        if self.groups.get(group_id).ok_or(ErrorCode::GroupIdNotFound)?.group.state() != State::Empty.name() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        self.delete_group(group_id, now, &mut out.records);
        Ok(())
    }

    /// Removes a group and writes tombstones for all its records. Pending member ids become invalid.
    pub(super) fn delete_group(&mut self, group_id: &str, now: Now, records: &mut Records) {
        let Some(entry) = self.groups.get(group_id) else {
            return;
        };
        let offsets = entry.offsets.iter();
        let keys: Vec<(String, i32)> =
            offsets.map(|(topic, index, _)| (topic.to_owned(), index)).chain(entry.pending.keys()).collect();
        for (topic, index) in keys {
            self.delete_offset(group_id, &topic, index, records);
        }
        self.reset_group(group_id, now, records);
        self.groups.remove(group_id);
    }

    /// Leaves only the group's offsets, as in a classic group that no member ever joined.
    pub(super) fn reset_group(&mut self, group_id: &str, now: Now, records: &mut Records) {
        if let Some(mut change) = self.change::<ConsumerGroup>(group_id, now, records) {
            change.clear();
        }
        if let Some(mut change) = self.change::<StreamsGroup>(group_id, now, records) {
            change.clear();
        }

        let Some(entry) = self.groups.get_mut(group_id) else { return };
        let was_stored = std::mem::take(&mut entry.stored);
        if let Group::Classic(group) =
            std::mem::replace(&mut entry.group, Group::Classic(ClassicGroup::new(now.wall_ms)))
        {
            cancel_timers(group, &mut self.timers);
            if was_stored {
                records.delete(|buf| put_group_key(buf, group_id));
            }
        }
    }
}

fn matches_filter(allowed: &[String], name: &str) -> bool {
    allowed.is_empty() || allowed.iter().any(|allowed| allowed.trim().eq_ignore_ascii_case(name))
}

fn cancel_timers<W: Waiters>(mut group: ClassicGroup<W>, timers: &mut Timers<TimerKey>) {
    for pending in group.pending_joins.values_mut() {
        pending.cancel(timers);
    }
    for member in group.members.values_mut() {
        member.session.cancel(timers);
    }
    let join = group.join_phase.map(|phase| phase.timer());
    for timer in join.into_iter().chain(group.sync_timer) {
        timers.cancel(timer);
    }
}

fn describe_member<W: Waiters>(member: &Member<W>, protocol: Option<&str>) -> MemberDescription {
    MemberDescription {
        member_id: member.id.to_string(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        metadata: protocol.map(|name| member.metadata(name)).unwrap_or_default(),
        assignment: member.assignment.clone(),
    }
}
