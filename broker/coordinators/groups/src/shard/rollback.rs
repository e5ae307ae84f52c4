//! Removes the members that have outlived a rollback of the cluster. Their positions belong to the abandoned history, so
//! they must not commit them. When they join again, they continue at the restored offsets.

use millrace_coordinator::Now;
use millrace_metadata::ErrorCode;
use millrace_metadata::limits::follows_rollback;

use super::{Group, Shard};
use crate::config::MAX_STRING;
use crate::effects::{Effects, Waiters};
use crate::streams::group::StreamsGroup;

const CAUSE: &str = "joined before the cluster was restored";
/// How long a removed member takes from its first error to its JoinGroup.
const REJOIN_MS: i64 = 10_000;
const REJOINING_GROUPS_MAX: usize = 1_000;

impl<W: Waiters> Shard<W> {
    /// Sets the leader epoch in which the shard is loaded.
    pub(crate) fn at_epoch(self, coordinator_epoch: i32) -> Shard<W> {
        Shard { coordinator_epoch, ..self }
    }

    pub(crate) fn replay_history(&mut self, predates_rollback: bool) {
        self.is_rolled_back = predates_rollback;
    }

    /// A member of aiokafka that learns of its removal commits once more, without a generation, as an admin tool does.
    /// An empty group would accept that. Call this for each heartbeat and commit of the classic protocol.
    pub(super) fn check_removed_member(&mut self, id: &str, generation: i32, now: Now) -> Result<(), ErrorCode> {
        // The member may return after the coordinator has moved again, or to a partition without records.
        let is_restored = follows_rollback(self.coordinator_epoch);
        if !is_restored || self.groups.get(id).is_some_and(|entry| entry.group.member_count() > 0) {
            return Ok(());
        }

        self.rejoining.retain(|_, until_ms| *until_ms > now.monotonic_ms);
        if generation < 0 && self.rejoining.contains_key(id) {
            return Err(ErrorCode::UnknownMemberId);
        }
        if generation >= 0 && id.len() <= MAX_STRING && self.rejoining.len() < REJOINING_GROUPS_MAX {
            self.rejoining.insert(id.into(), now.monotonic_ms + REJOIN_MS);
        }
        Ok(())
    }

    /// This writes records in the new epoch, so later loads remove nobody.
    pub(super) fn remove_outdated_members(&mut self, id: &str, now: Now, out: &mut Effects<W>) {
        let members = match self.groups.get(id).map(|entry| &entry.group) {
            Some(Group::Classic(group)) => Vec::from_iter(group.members.keys().cloned()),
            Some(Group::Consumer(group)) => Vec::from_iter(group.members.keys().cloned()),
            Some(Group::Streams(group)) => Vec::from_iter(group.members.keys().cloned()),
            // The brokers keep a share group's positions.
            Some(Group::Share(_)) | None => return,
        };
        if members.is_empty() {
            return;
        }

        if self.consumer_group(id).is_some() {
            self.fence(id, &members, CAUSE, now, out);
        } else if let Some(mut change) = self.change::<StreamsGroup>(id, now, &mut out.records) {
            for member in &members {
                change.fence(member, CAUSE);
            }
        } else if let Some(mut transition) = self.transition(id, now, out) {
            for member in &members {
                transition.remove_member(member);
            }
            transition.prepare_rebalance(format!("all members {CAUSE}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use millrace_metadata::limits::ROLLBACK_EPOCH_GAP;

    use super::*;

    struct NoWaiters;

    impl Waiters for NoWaiters {
        type Join = ();
        type Sync = ();
    }

    #[test]
    fn a_commit_without_a_generation_is_refused_only_while_a_removed_member_rejoins() {
        for (epoch, refusal) in [(1, Ok(())), (ROLLBACK_EPOCH_GAP, Err(ErrorCode::UnknownMemberId))] {
            let (_sender, images) = tokio::sync::watch::channel(Arc::default());
            let mut shard = Shard::<NoWaiters>::new(Arc::default(), Box::new(|| [0; 16]), images).at_epoch(epoch);
            shard.replay_history(false);

            let steps = [
                ("a", -1, 0, Ok(())),
                ("a", 3, 0, Ok(())),
                ("a", -1, 1, refusal),
                ("b", -1, 1, Ok(())),
                ("a", -1, REJOIN_MS, Ok(())),
            ];
            for (group, generation, monotonic_ms, expected) in steps {
                assert_eq!(shard.check_removed_member(group, generation, Now { monotonic_ms, wall_ms: 0 }), expected);
            }
        }
    }
}
