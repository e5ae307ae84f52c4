//! A member of a streams group and its way to the target assignment (`streams/CurrentAssignmentBuilder.java`).

use std::collections::BTreeMap;

use millrace_schema::records::StreamsGroupMemberMetadataValue as MemberMetadata;

use super::task_offsets::ReportedOffsets;
use super::tasks::{Role, Task, Tasks};
use crate::assignment_repeat::AssignmentRepeat;
use crate::member_timers::MemberTimers;
use crate::types::sanitize;

/// The epoch of a static member that has left, and whose tasks wait for its return.
pub const LEFT_STATIC: i32 = -2;

/// The discriminants are Kafka's, and are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberState {
    #[default]
    Stable = 1,
    /// The member must revoke tasks before it gets the next epoch.
    Revoking = 2,
    /// Other members still have tasks of its target.
    Waiting = 3,
}

/// Tasks with the epoch in which the member received each. It is 0 for standbys.
pub type Owned = BTreeMap<Task, i32>;

/// How far a member has come towards its target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Owned,
    pub revoking: Owned,
}

impl Current {
    pub fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

#[derive(Debug, Default)]
pub struct Member {
    pub metadata: MemberMetadata,
    pub target: Tasks,
    pub current: Current,
    pub offsets: ReportedOffsets,
    pub timers: MemberTimers,
    repeat: AssignmentRepeat,
}

impl Member {
    /// Identifies the member in rebalance reasons.
    pub fn label(&self) -> String {
        let MemberMetadata { client_id, client_host, .. } = &self.metadata;
        format!("client {} at {}", sanitize(client_id), client_host.trim_start_matches('/'))
    }

    pub fn has_left(&self) -> bool {
        self.current.epoch == LEFT_STATIC
    }

    pub fn is_reconciled(&self, assignment_epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == assignment_epoch
    }

    /// Whether a heartbeat may have this epoch. The previous one is valid if the response to it was lost.
    pub fn accepts(&self, epoch: i32, owned: Option<&Tasks>) -> bool {
        let Current { assigned, previous_epoch, .. } = &self.current;
        epoch == 0
            || epoch == self.current.epoch
            || (epoch == *previous_epoch
                && owned.is_some_and(|owned| owned.iter().all(|task| assigned.contains_key(task))))
    }

    /// Returns whether this response must have the assignment, and schedules its repetition.
    pub fn schedule_assignment(&mut self, is_new: bool, owned: Option<&Tasks>, now_ms: i64, interval_ms: i32) -> bool {
        let is_reported = owned.map(|owned| self.current.assigned.keys().eq(owned));
        self.repeat.on_heartbeat(is_new, is_reported, now_ms, interval_ms)
    }

    /// The next step: the member first revokes what it must lose, then gets the new epoch and the tasks that are
    /// free. `owned` is what it reports; `None` means unchanged.
    pub fn next(&self, assignment_epoch: i32, is_free: impl Fn(&Task) -> bool, owned: Option<&Tasks>) -> Current {
        let now = &self.current;
        if may_own_any(owned, &now.revoking) {
            return now.clone();
        }

        let (mut assigned, revoking): (Owned, Owned) =
            now.assigned.clone().into_iter().partition(|(task, _)| self.target.contains(task));
        if may_own_any(owned, &revoking) {
            return Current {
                epoch: now.epoch,
                previous_epoch: now.epoch,
                state: MemberState::Revoking,
                assigned,
                revoking,
            };
        }

        let mut state = MemberState::Stable;
        for task in self.target.iter().filter(|task| !now.assigned.contains_key(task)) {
            if is_free(task) {
                assigned.insert(task.clone(), if task.role == Role::Active { assignment_epoch } else { 0 });
            } else {
                state = MemberState::Waiting;
            }
        }

        let previous_epoch = if now.epoch == assignment_epoch { now.previous_epoch } else { now.epoch };
        Current { epoch: assignment_epoch, previous_epoch, state, assigned, revoking: Owned::new() }
    }
}

fn may_own_any(owned: Option<&Tasks>, tasks: &Owned) -> bool {
    !tasks.is_empty() && owned.is_none_or(|owned| tasks.keys().any(|task| owned.contains(task)))
}
