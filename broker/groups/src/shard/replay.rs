//! Rebuilds a shard from its partition, and takes the snapshot for a rewrite.

use std::sync::Arc;

use bytes::Bytes;
use millrace_coordinator::{Now, Records};

use super::{Entry, Group, Shard, group_record_size};
use crate::classic::{ClassicGroup, State};
use crate::effects::{Effects, Waiters};
use crate::records::{DecodeError, GroupMetadata, Key, OffsetValue, put_group_key, put_offset_key};

/// A record that cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("a record has no key")]
    NoKey,
    #[error("failed to decode a record: {0}")]
    Decode(#[from] DecodeError),
}

impl<W: Waiters> Shard<W> {
    /// Applies one record of the log. An invalid record changes no group, so the caller may continue.
    pub fn replay(&mut self, key: Option<Bytes>, value: Option<Bytes>, wall_ms: i64) -> Result<(), ReplayError> {
        let key = Key::decode(key.ok_or(ReplayError::NoKey)?);
        if key.is_err() {
            self.has_unknown_records = true;
        }
        match (key?, value) {
            (Key::Unknown { .. }, _) => self.has_unknown_records = true,
            (Key::Offset { group, topic, partition }, Some(value)) => {
                let value = OffsetValue::decode(value)?;
                if !self.groups.contains_key(&*group) {
                    self.groups.insert(Arc::from(&*group), Entry::new(wall_ms));
                }
                self.put_offset(&group, &topic, partition, value);
            }
            (Key::Offset { group, topic, partition }, None) => {
                self.remove_offset(&group, &topic, partition);
                self.remove_if_unused(&group);
            }
            (Key::Group { group }, Some(value)) => self.replay_group(&group, value, wall_ms)?,
            (Key::Group { group }, None) => self.replay_group_tombstone(&group, wall_ms),
        }
        Ok(())
    }

    fn replay_group(&mut self, id: &str, value: Bytes, wall_ms: i64) -> Result<(), ReplayError> {
        let group = ClassicGroup::restore(GroupMetadata::decode(value.clone())?);
        // Copy the value so that it does not keep its whole batch alive.
        let value = Bytes::copy_from_slice(&value);
        let entry = self.groups.entry(Arc::from(id)).or_insert_with(|| Entry::new(wall_ms));
        entry.group = Group::Classic(group);
        self.live_bytes += group_record_size(id, &value);
        if let Some(old) = entry.stored.replace(value) {
            self.live_bytes -= group_record_size(id, &old);
        }
        Ok(())
    }

    fn replay_group_tombstone(&mut self, id: &str, wall_ms: i64) {
        let Some(entry) = self.groups.get_mut(id) else {
            return;
        };
        entry.group = Group::Classic(ClassicGroup::new(wall_ms));
        if let Some(old) = entry.stored.take() {
            self.live_bytes -= group_record_size(id, &old);
        }
        self.remove_if_unused(id);
    }

    /// Starts the session timers after the last record was replayed.
    pub fn loaded(&mut self, now: Now, out: &mut Effects<W>) {
        let ids: Vec<Arc<str>> = self.groups.keys().cloned().collect();
        for id in ids {
            let Some(mut transition) = self.transition(&id, now, out) else {
                continue;
            };
            let members: Vec<Arc<str>> = transition.group.members.keys().cloned().collect();
            for member in &members {
                transition.restart_session(member, None);
            }
            if transition.group.state == State::Stable && members.len() > transition.settings.max_size {
                transition.prepare_rebalance("the loaded group exceeds group.max.size");
            }
        }
    }

    /// Whether [`snapshot`](Self::snapshot) covers every live record of the log.
    pub fn can_be_rewritten(&self) -> bool {
        !self.has_unknown_records
    }

    /// Records whose replay yields the same state as a replay of the log.
    pub fn snapshot(&self) -> Records {
        let mut records = Records::default();
        for (id, entry) in &self.groups {
            if let Some(stored) = &entry.stored {
                records.put(|buf| put_group_key(buf, id), |buf| buf.extend_from_slice(stored));
            }
            for (topic, partition, value) in entry.offsets.iter() {
                records.put(|buf| put_offset_key(buf, id, topic, partition), |buf| value.encode(buf));
            }
        }
        records
    }

    /// Recomputes [`live_bytes`](Self::live_bytes) from scratch.
    #[cfg(test)]
    pub(super) fn counted_live_bytes(&self) -> u64 {
        let entry_size = |(id, entry): (&Arc<str>, &Entry<W>)| {
            let stored = entry.stored.as_ref().map_or(0, |value| group_record_size(id, value));
            let offset_size = |(topic, _, value)| super::offsets::offset_record_size(id, topic, value);
            stored + entry.offsets.iter().map(offset_size).sum::<u64>()
        };
        self.groups.iter().map(entry_size).sum()
    }
}
