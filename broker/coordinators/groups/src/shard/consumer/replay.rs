//! Rebuilds consumer groups from their records. After compaction these come in any order.

use std::sync::Arc;

use bytes::Bytes;

use super::ConsumerChange;
use crate::consumer::ConsumerGroup;
use crate::effects::Waiters;
use crate::records::DecodeError;
use crate::records::consumer_group::{
    AssignmentEpoch, ConsumerKey, Current, Epoch, Matches, MemberState, Subscription, Value,
};
use crate::shard::{Entry, Group, Shard};
use crate::types::Assignment;

impl<W: Waiters> Shard<W> {
    pub(in crate::shard) fn replay_consumer(
        &mut self,
        id: &str,
        key: ConsumerKey<String>,
        value: Bytes,
        wall_ms: i64,
    ) -> Result<(), DecodeError> {
        type Apply = Box<dyn FnOnce(&mut ConsumerGroup)>;
        fn decode<V: Value + 'static>(
            value: Bytes,
            apply: impl FnOnce(&mut ConsumerGroup, V) + 'static,
        ) -> Result<Apply, DecodeError> {
            V::decode(value).map(|value| Box::new(|group: &mut ConsumerGroup| apply(group, value)) as Apply)
        }

        let apply = match key {
            ConsumerKey::Epoch => decode(value, |group, epoch: Epoch| group.epoch = epoch),
            ConsumerKey::AssignmentEpoch => decode(value, |group, epoch: AssignmentEpoch| group.assignment = epoch),
            ConsumerKey::Regex(regex) => {
                decode(value, |group, matches: Matches| drop(group.regexes.insert(regex, matches)))
            }
            ConsumerKey::Member(id) => {
                decode(value, |group, v: Subscription| group.members.entry(id.into()).or_default().subscription = v)
            }
            ConsumerKey::Target(id) => {
                decode(value, |group, v: Assignment| group.members.entry(id.into()).or_default().target = v)
            }
            ConsumerKey::Current(id) => {
                decode(value, |group, v: Current| group.members.entry(id.into()).or_default().current = v)
            }
        }?;

        let entry = self.groups.entry(Arc::from(id)).or_insert_with(|| Entry::new(wall_ms));
        if !matches!(entry.group, Group::Consumer(_)) {
            entry.group = Group::Consumer(ConsumerGroup::new(1));
            entry.stored = true;
        }
        if let Group::Consumer(group) = &mut entry.group {
            apply(group);
        }
        Ok(())
    }

    pub(in crate::shard) fn replay_consumer_tombstone(&mut self, id: &str, key: ConsumerKey<String>, wall_ms: i64) {
        let Some(Entry { group: Group::Consumer(group), .. }) = self.groups.get_mut(id) else { return };
        match key {
            ConsumerKey::Epoch => self.replay_group_tombstone(id, wall_ms),
            ConsumerKey::AssignmentEpoch => group.assignment = AssignmentEpoch(0, 0),
            ConsumerKey::Regex(regex) => drop(group.regexes.remove(&regex)),
            ConsumerKey::Member(id) => drop(group.members.remove(&*id)),
            ConsumerKey::Target(id) => {
                if let Some(member) = group.members.get_mut(&*id) {
                    member.target.clear();
                }
            }
            ConsumerKey::Current(id) => {
                if let Some(member) = group.members.get_mut(&*id) {
                    member.current = Current::default();
                }
            }
        }
    }
}

impl ConsumerChange<'_> {
    /// Starts the timers after the last record was replayed.
    pub(in crate::shard) fn loaded(&mut self) {
        self.group.reindex();
        let members = self.group.members.iter();
        for (id, is_revoking) in
            members.map(|(id, member)| (id.clone(), is_revoking(&member.current))).collect::<Vec<_>>()
        {
            self.restart_session(&id);
            self.set_deadline(&id, is_revoking);
        }
    }
}

fn is_revoking(current: &Current) -> bool {
    current.state == MemberState::Revoking && current.epoch >= 0
}
