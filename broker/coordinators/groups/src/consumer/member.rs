//! A member of a consumer group and its way to the target assignment (`CurrentAssignmentBuilder.java`).

use millrace_metadata::{ErrorCode, TopicId};

use crate::assignment_repeat::AssignmentRepeat;
use crate::member_timers::MemberTimers;
use crate::records::consumer_group::{Current, MemberState, Owned, Subscription};
use crate::types::{Assignment, OffsetCommit, sanitize};

/// The epoch of a static member that has left and keeps its partitions until its session expires.
pub const LEFT_STATIC: i32 = -2;

#[derive(Debug, Default)]
pub struct Member {
    pub subscription: Subscription,
    pub target: Assignment,
    pub current: Current,
    pub timers: MemberTimers,
    pub repeat: AssignmentRepeat,
}

impl Member {
    /// Identifies the member in rebalance reasons.
    pub fn label(&self) -> String {
        let Subscription { client_id, client_host, .. } = &self.subscription;
        format!("client {} at {}", sanitize(client_id), client_host.trim_start_matches('/'))
    }

    pub fn is_classic(&self) -> bool {
        self.subscription.classic.is_some()
    }

    pub fn is_reconciled(&self, assignment_epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == assignment_epoch
    }

    /// Whether a heartbeat may have this epoch. The previous one is valid if the response to it was lost.
    pub fn accepts(&self, epoch: i32, owned: Option<&Assignment>) -> bool {
        let Current { assigned, previous_epoch, .. } = &self.current;
        epoch == 0
            || epoch == self.current.epoch
            || (epoch == *previous_epoch
                && epoch < self.current.epoch
                && owned.is_some_and(|owned| owned.iter().all(|partition| assigned.contains_key(partition))))
    }

    /// An older epoch may commit the partitions that the member has owned since then (KIP-1251).
    pub fn may_commit(&self, commit: &OffsetCommit) -> bool {
        let epoch = self.current.epoch;
        let mut partitions = commit.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.id, p.index)));
        commit.generation == epoch
            || (commit.generation < epoch && partitions.all(|p| self.has_owned_since(p, commit.generation)))
    }

    fn has_owned_since(&self, partition: (TopicId, i32), epoch: i32) -> bool {
        let Current { assigned, revoking, .. } = &self.current;
        assigned.get(&partition).or(revoking.get(&partition)).is_some_and(|since| *since <= epoch)
    }

    /// The error for a commit or an offset fetch with the wrong epoch.
    pub fn stale_epoch(&self) -> ErrorCode {
        if self.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }

    /// The next step: the member first revokes what it must lose, then gets the new epoch and the partitions that are
    /// not `taken`. `owned` is what it reports; `None` means unchanged.
    pub fn next(
        &self,
        assignment_epoch: i32,
        taken: &Assignment,
        is_subscribed: impl Fn(&TopicId) -> bool,
        owned: Option<&Assignment>,
    ) -> Current {
        let now = &self.current;
        let is_revoking = may_own_any(owned, &now.revoking);
        let (mut assigned, mut revoking): (Owned, Owned) =
            (now.assigned.clone().into_iter()).partition(|(partition, _)| {
                is_subscribed(&partition.0) && (is_revoking || self.target.contains(partition))
            });
        if is_revoking {
            revoking.extend(&now.revoking);
        }
        if may_own_any(owned, &revoking) {
            let previous_epoch = if revoking == now.revoking { now.previous_epoch } else { now.epoch };
            return Current { epoch: now.epoch, previous_epoch, state: MemberState::Revoking, assigned, revoking };
        }

        let mut state = MemberState::Stable;
        for partition in self.target.iter().filter(|p| is_subscribed(&p.0) && !now.assigned.contains_key(p)) {
            if taken.contains(partition) && !now.revoking.contains_key(partition) {
                state = MemberState::Waiting;
            } else {
                assigned.insert(*partition, assignment_epoch);
            }
        }

        let previous_epoch = if now.epoch == assignment_epoch { now.previous_epoch } else { now.epoch };
        Current { epoch: assignment_epoch, previous_epoch, state, assigned, revoking: Owned::new() }
    }
}

fn may_own_any(owned: Option<&Assignment>, partitions: &Owned) -> bool {
    !partitions.is_empty() && owned.is_none_or(|owned| partitions.keys().any(|p| owned.contains(p)))
}
