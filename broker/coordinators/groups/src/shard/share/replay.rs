//! Rebuilds share groups from their records.

use bytes::Bytes;

use super::ShareChange;
use crate::effects::Waiters;
use crate::records::DecodeError;
use crate::shard::{Entry, Group, Shard};
use crate::share::ShareGroup;
use crate::share::records::{ShareKey, replay};

impl<W: Waiters> Shard<W> {
    pub(in crate::shard) fn replay_share(
        &mut self,
        id: &str,
        key: ShareKey<String>,
        value: Option<Bytes>,
        wall_ms: i64,
    ) -> Result<(), DecodeError> {
        match (self.groups.get_mut(id).map(|entry| &mut entry.group), value) {
            (Some(Group::Share(group)), Some(value)) => replay(group, key, value)?,
            (_, Some(value)) => {
                let mut group = ShareGroup::new();
                replay(&mut group, key, value)?;
                self.groups
                    .insert(id.into(), Entry { group: Group::Share(group), stored: true, ..Entry::new(wall_ms) });
            }
            // Each of these two tombstones is the last of those that are written with it.
            (Some(Group::Share(group)), None) => match key {
                ShareKey::Member(member) => drop(group.members.remove(&*member)),
                ShareKey::Epoch => drop(self.groups.remove(id)),
                ShareKey::AssignmentEpoch | ShareKey::Target(_) | ShareKey::Current(_) | ShareKey::Partitions => {}
            },
            (_, None) => {}
        }

        Ok(())
    }
}

impl ShareChange<'_> {
    /// Starts the timers after the last record was replayed.
    pub(in crate::shard) fn loaded(&mut self) {
        for id in self.group.members.keys().cloned().collect::<Vec<_>>().iter() {
            self.restart_session(id);
        }
    }
}
