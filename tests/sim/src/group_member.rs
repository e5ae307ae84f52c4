//! A member of a consumer group (KIP-848), as a client sees itself.

use std::collections::BTreeSet;

use millrace_groups::types::{Assignment, ConsumerHeartbeat, ConsumerHeartbeatResponse};

/// The member epochs of a leaving member, and of a static one that will return.
const LEAVE: i32 = -1;
const LEAVE_STATIC: i32 = -2;

/// The simulation's regular expression, which matches every topic that is not internal.
pub const ALL_TOPICS: &str = "t.*";

/// A slow member exceeds its rebalance timeout. The others' timeout is longer than any run.
const SLOW_REBALANCE_TIMEOUT_MS: i32 = 700;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

#[derive(Debug, Clone, Default)]
pub struct GroupMember {
    pub group: String,
    pub id: String,
    pub instance: Option<String>,
    pub assignor: Option<String>,
    /// Empty if it subscribes to [`ALL_TOPICS`].
    pub topics: BTreeSet<String>,
    /// It revokes nothing while faults occur.
    pub is_slow: bool,
    pub epoch: i32,
    /// The coordinator's latest assignment.
    pub assigned: Assignment,
    /// What it consumes: the assignment, and what it has yet to revoke.
    pub owned: Assignment,
    /// What the coordinator is known to have been told. `None` makes the next heartbeat a full one.
    reported: Option<Assignment>,
    pub has_stopped: bool,
    /// The number of the latest heartbeat, and when it was sent in µs.
    pub sent: (u64, u64),
}

impl GroupMember {
    pub fn new(group: String, id: String) -> GroupMember {
        GroupMember { group, id, ..GroupMember::default() }
    }

    /// Identifies the owner of a partition. A static member hands its partitions to its successor.
    pub fn owner(&self) -> &str {
        self.instance.as_deref().unwrap_or(&self.id)
    }

    pub fn subscribes(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.contains(topic)
    }

    pub fn subscribe(&mut self, topics: BTreeSet<String>) {
        (self.topics, self.reported) = (topics, None);
    }

    /// The next heartbeat. Like Java's client, it omits the fields that have not changed.
    pub fn heartbeat(&mut self, now: u64) -> ConsumerHeartbeat {
        self.sent = (self.sent.0 + 1, now);
        let is_full = self.reported.is_none();
        let is_changed = self.reported.replace(self.owned.clone()).as_ref() != Some(&self.owned);
        let rebalance_timeout_ms = if self.is_slow { SLOW_REBALANCE_TIMEOUT_MS } else { REBALANCE_TIMEOUT_MS };
        ConsumerHeartbeat {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rack_id: None,
            client_id: self.id.clone(),
            client_host: "/simulated".to_owned(),
            rebalance_timeout_ms: is_full.then_some(rebalance_timeout_ms),
            topics: is_full.then(|| self.topics.clone()),
            regex: is_full.then(|| if self.topics.is_empty() { ALL_TOPICS } else { "" }.to_owned()),
            assignor: self.assignor.clone().filter(|_| is_full),
            owned: is_changed.then(|| self.owned.clone()),
        }
    }

    pub fn accept(&mut self, response: ConsumerHeartbeatResponse) {
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.owned.extend(&assignment);
            self.assigned = assignment;
        }
    }

    pub fn revoke(&mut self) {
        self.owned.clone_from(&self.assigned);
    }

    /// The last heartbeat failed, or its outcome is unknown.
    pub fn resend_all(&mut self) {
        self.reported = None;
    }

    /// Gives up all partitions. The next heartbeat joins again, under the same id.
    pub fn reset(&mut self) {
        (self.epoch, self.assigned, self.owned, self.reported) = (0, Assignment::new(), Assignment::new(), None);
    }

    /// Stops consuming, and returns the heartbeat that says so.
    pub fn leave(&mut self, now: u64) -> ConsumerHeartbeat {
        self.reset();
        self.has_stopped = true;
        let member_epoch = if self.instance.is_some() { LEAVE_STATIC } else { LEAVE };
        ConsumerHeartbeat { member_epoch, ..self.heartbeat(now) }
    }
}
