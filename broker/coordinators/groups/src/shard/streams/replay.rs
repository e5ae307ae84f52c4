//! Rebuilds streams groups from their records. After compaction these come in any order.

use std::sync::Arc;

use bytes::Bytes;
use millrace_schema::records::StreamsGroupCurrentMemberAssignmentValue;
use millrace_schema::{DecodeError, RecordValue};

use super::StreamsChange;
use crate::effects::Waiters;
use crate::records::streams_group::{StreamsKey, read_target};
use crate::shard::{Entry, Group, Shard};
use crate::streams::group::StreamsGroup;
use crate::streams::member::{Current, Member};
use crate::streams::topology;

impl<W: Waiters> Shard<W> {
    pub(in crate::shard) fn replay_streams(
        &mut self,
        id: &str,
        key: StreamsKey<String>,
        value: Bytes,
        wall_ms: i64,
    ) -> Result<(), DecodeError> {
        if let Some(Entry { group: Group::Streams(group), .. }) = self.groups.get_mut(id) {
            return apply(group, key, value);
        }
        let mut group = StreamsGroup::new();
        apply(&mut group, key, value)?;
        let entry = self.groups.entry(Arc::from(id)).or_insert_with(|| Entry::new(wall_ms));
        entry.group = Group::Streams(group);
        entry.stored = true;
        Ok(())
    }

    pub(in crate::shard) fn replay_streams_tombstone(&mut self, id: &str, key: StreamsKey<String>, wall_ms: i64) {
        let Some(Entry { group: Group::Streams(group), .. }) = self.groups.get_mut(id) else { return };
        match key {
            StreamsKey::Metadata => self.replay_group_tombstone(id, wall_ms),
            StreamsKey::Topology => group.topology = None,
            StreamsKey::AssignmentEpoch => group.assignment = Default::default(),
            StreamsKey::Member(id) => drop(group.remove(&id.into())),
            StreamsKey::Target(id) => {
                if let Some(member) = group.members.get_mut(&*id) {
                    member.target.clear();
                }
            }
            StreamsKey::Current(id) if group.members.contains_key(&*id) => {
                group.set_current(&id.into(), Current::default())
            }
            StreamsKey::Current(_) => {}
        }
    }
}

fn apply(group: &mut StreamsGroup, key: StreamsKey<String>, value: Bytes) -> Result<(), DecodeError> {
    fn member(group: &mut StreamsGroup, id: String) -> &mut Member {
        group.members.entry(id.into()).or_default()
    }
    // The right side of an assignment runs first, so an invalid value adds no member.
    match key {
        StreamsKey::Metadata => group.metadata = RecordValue::decode(value)?,
        StreamsKey::AssignmentEpoch => group.assignment = RecordValue::decode(value)?,
        StreamsKey::Topology => {
            group.topology =
                Some(Arc::new(RecordValue::decode(value)?)).filter(|found| topology::validate(found).is_ok())
        }
        StreamsKey::Member(id) => member(group, id).metadata = RecordValue::decode(value)?,
        StreamsKey::Target(id) => member(group, id).target = read_target(RecordValue::decode(value)?),
        StreamsKey::Current(id) => {
            group.set_current(&id.into(), StreamsGroupCurrentMemberAssignmentValue::decode(value)?.into())
        }
    }

    Ok(())
}

impl StreamsChange<'_> {
    /// Starts the timers after the last record was replayed.
    pub(in crate::shard) fn loaded(&mut self) {
        for id in self.group.members.keys().cloned().collect::<Vec<_>>() {
            self.restart_session(&id);
            self.reset_deadline(&id);
        }
    }
}
