//! What a group member has printed, and what its group has committed.

use std::collections::BTreeSet;

use millrace_client::consumer::GroupMember;
use millrace_client::position::{Position, Positions};
use millrace_client::{Error, TopicPartition};

#[derive(Default)]
pub struct GroupOffsets {
    /// As this member last read or committed them.
    committed: Positions,
    uncommitted: Positions,
}

impl GroupOffsets {
    pub fn get(&self, partition: &TopicPartition) -> Option<Position> {
        self.uncommitted.get(partition).or(self.committed.get(partition)).copied()
    }

    pub fn set(&mut self, partition: TopicPartition, position: Position) {
        self.uncommitted.insert(partition, position);
    }

    /// Returns false if a rebalance prevented it.
    pub async fn commit(&mut self, member: &mut GroupMember) -> Result<bool, Error> {
        let is_committed = self.uncommitted.is_empty() || member.commit_positions(&self.uncommitted).await?;
        if is_committed {
            self.committed.append(&mut self.uncommitted);
        }
        Ok(is_committed)
    }

    /// Call it after each join. Returns false if another member continues a partition with uncommitted offsets.
    ///
    /// The other uncommitted offsets stay. A slow reader of the output can make every session expire before its commit.
    pub async fn refresh(&mut self, member: &GroupMember, assigned: &BTreeSet<TopicPartition>) -> Result<bool, Error> {
        let mut uncommitted = std::mem::take(&mut self.uncommitted);
        let committed = member.committed_positions().await?;

        let count = uncommitted.len();
        uncommitted.retain(|key, _| assigned.contains(key) && committed.get(key) == self.committed.get(key));
        *self = GroupOffsets { committed, uncommitted };
        Ok(self.uncommitted.len() == count)
    }
}
