//! Tracks when each follower last responded, and when the leader last contacted this node.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::clock::Clock;
use crate::raft::RaftId;

/// The leader's view of a follower. Times are Unix ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerProgress {
    pub fetched_ms: i64,
    /// −1 if it has never caught up.
    pub caught_up_ms: i64,
}

/// Shared by the Raft client, the Raft service and DescribeQuorum. Holds one entry per controller ever reached.
pub struct PeerActivity {
    clock: Clock,
    replicas: Mutex<BTreeMap<RaftId, FollowerProgress>>,
    last_append: Mutex<Option<LastAppend>>,
}

/// The latest append request from a leader.
#[derive(Debug, Clone, Copy)]
struct LastAppend {
    term: u64,
    leader: RaftId,
    at: Instant,
}

impl PeerActivity {
    pub fn new(clock: Clock) -> PeerActivity {
        PeerActivity { clock, replicas: Mutex::default(), last_append: Mutex::default() }
    }

    pub fn now_ms(&self) -> i64 {
        (self.clock)()
    }

    /// Records a response to an append sent at `sent_ms`. `caught_up`: the follower then had the leader's whole log.
    pub fn record_response(&self, id: RaftId, sent_ms: i64, caught_up: bool) {
        let fetched_ms = self.now_ms();
        let mut replicas = self.replicas.lock();
        let progress = replicas.entry(id).or_insert(FollowerProgress { fetched_ms, caught_up_ms: -1 });
        progress.fetched_ms = fetched_ms;
        if caught_up {
            progress.caught_up_ms = progress.caught_up_ms.max(sent_ms);
        }
    }

    pub fn progress(&self, id: RaftId) -> Option<FollowerProgress> {
        self.replicas.lock().get(&id).copied()
    }

    /// Records an append from the leader of `term`. A stale leader of an earlier term is ignored.
    pub fn record_append(&self, term: u64, leader: RaftId) {
        let mut last_append = self.last_append.lock();
        if last_append.is_none_or(|last| last.term <= term) {
            *last_append = Some(LastAppend { term, leader, at: Instant::now() });
        }
    }

    /// Whether the leader contacted this node within `limit`.
    pub fn leader_seen_within(&self, limit: Duration) -> bool {
        self.last_append.lock().is_some_and(|last| last.at.elapsed() <= limit)
    }

    /// The latest leader, if its term is after `term`, and how long it has been silent.
    pub fn leader_after(&self, term: u64) -> Option<(RaftId, Duration)> {
        self.last_append.lock().filter(|last| last.term > term).map(|last| (last.leader, last.at.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn appends_from_a_stale_leader_are_ignored() {
        let activity = PeerActivity::new(Arc::new(|| 0));
        let leader = |after| activity.leader_after(after).map(|(leader, _)| leader);
        assert!(leader(0).is_none() && !activity.leader_seen_within(Duration::MAX));
        activity.record_append(3, 7);
        activity.record_append(2, 8);
        assert_eq!((leader(0), leader(2), leader(3)), (Some(7), Some(7), None));
        activity.record_append(4, 8);
        assert_eq!((leader(3), leader(4)), (Some(8), None));
        assert!(activity.leader_seen_within(Duration::MAX));
    }
}
