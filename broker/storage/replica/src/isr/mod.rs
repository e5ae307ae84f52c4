//! The leader's view of its followers and of the ISR (`Partition.scala`, `Replica.scala`). `shrink_expand` decides on
//! changes; `proposal` tracks a change until the controller commits it.

mod proposal;
mod shrink_expand;

use std::sync::{Arc, Weak};

use millrace_metadata::{NodeId, Nodes};

use self::proposal::PendingChange;
use crate::change_feed::{Change, ChangeFeed, Subscriber};
use crate::shared::Brokers;
use crate::state::PartitionState;

/// The offsets of a follower that has not fetched in this leader epoch.
const UNKNOWN: i64 = -1;
/// A time before any timeout.
const NEVER_MS: i64 = i64::MIN / 2;
/// The high watermark waits for a joining follower for at most `replica.lag.time.max.ms` divided by this. Kafka waits
/// the full time (`Replica.isCaughtUp`), so a follower that returns within it with gigabytes to fetch stalls acks=all.
const JOIN_LAG_DIVISOR: i64 = 10;

/// An in-sync follower that a consumer may read from (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadReplica {
    pub id: NodeId,
    /// The follower's log end offset.
    pub end: i64,
    /// When it was last caught up, in monotonic ms.
    pub caught_up_ms: i64,
}

/// A follower as of its last fetch.
#[derive(Debug)]
struct FollowerState {
    id: NodeId,
    /// The broker epoch in its fetch, −1 if absent.
    broker_epoch: i64,
    /// All offsets below this are durable on the follower.
    end: i64,
    log_start: i64,
    /// When it was last caught up, in monotonic ms.
    caught_up_ms: i64,
    /// The leader's durable end offset at the follower's last fetch, and the time of that fetch.
    leader_end: i64,
    fetched_ms: i64,
    /// Not in the ISR but about to join. The high watermark waits for it; otherwise it could never reach a moving one.
    joining: bool,
    /// It has not caught up since [`IsrTracker::expel`].
    is_expelled: bool,
    feed: Option<(Weak<ChangeFeed>, u32)>,
}

impl FollowerState {
    fn new(id: NodeId, caught_up_ms: i64) -> FollowerState {
        FollowerState {
            id,
            broker_epoch: -1,
            end: UNKNOWN,
            log_start: UNKNOWN,
            caught_up_ms,
            leader_end: 0,
            fetched_ms: NEVER_MS,
            joining: false,
            is_expelled: false,
            feed: None,
        }
    }

    /// Forgets that the follower was caught up, which says nothing about its state when it returns. The high watermark
    /// does not wait for it until it catches up again.
    fn reset_caught_up(&mut self) {
        self.caught_up_ms = NEVER_MS;
        self.fetched_ms = NEVER_MS;
    }

    fn is_caught_up(&self, leader_end: i64, cx: &IsrContext<'_>) -> bool {
        self.was_caught_up_within(cx.lag_time_max_ms, leader_end, cx)
    }

    /// Whether an out-of-sync follower is close enough for the high watermark to wait for it.
    fn is_nearly_caught_up(&self, leader_end: i64, cx: &IsrContext<'_>) -> bool {
        self.was_caught_up_within(cx.lag_time_max_ms / JOIN_LAG_DIVISOR, leader_end, cx)
    }

    fn was_caught_up_within(&self, ms: i64, leader_end: i64, cx: &IsrContext<'_>) -> bool {
        self.end >= leader_end || cx.now_ms.saturating_sub(self.caught_up_ms) <= ms
    }

    /// Registers the feed to notify of later changes. False if the fetch came on a connection that the follower has
    /// replaced: a leader that was paused finds requests on both connections and handles them in any order.
    fn subscribe(&mut self, subscriber: Subscriber<'_>) -> bool {
        let known = self.feed.as_ref().and_then(|(feed, slot)| Some((feed.upgrade()?, *slot)));
        if let Some((known, slot)) = known {
            if subscriber.feed.mark_if_superseded_by(&known) {
                return false;
            }
            if Arc::ptr_eq(&known, subscriber.feed) && slot == subscriber.slot {
                return true;
            }
        }
        self.feed = Some((Arc::downgrade(subscriber.feed), subscriber.slot));
        true
    }

    fn notify(&self, change: Change) {
        if let Some((feed, slot)) = &self.feed
            && let Some(feed) = feed.upgrade()
        {
            feed.push(*slot, change);
        }
    }
}

/// Inputs for evaluating followers.
pub(crate) struct IsrContext<'a> {
    pub now_ms: i64,
    pub lag_time_max_ms: i64,
    pub brokers: &'a Brokers,
}

/// The leader's own offsets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderOffsets {
    pub durable_end: i64,
    pub high_watermark: i64,
    /// Log end offset at the start of the leader epoch.
    pub epoch_start: i64,
}

/// What a fetch reveals about the follower that sent it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FollowerPosition<'a> {
    pub id: NodeId,
    pub broker_epoch: i64,
    pub end: i64,
    pub log_start: i64,
    pub subscriber: Option<Subscriber<'a>>,
}

/// Why a follower's fetch is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InvalidFollower {
    Unknown,
    /// The fetch has an outdated broker epoch.
    Stale,
}

/// The followers and the ISR of a partition that this broker leads.
#[derive(Debug)]
pub(crate) struct IsrTracker {
    node: NodeId,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: Nodes,
    pending: Option<PendingChange>,
    followers: Vec<FollowerState>,
    /// The high watermark of a provisional leader stops here.
    pub commit_limit: Option<i64>,
}

impl IsrTracker {
    /// Creates the tracker for a new leader epoch.
    pub(crate) fn new(node: NodeId, state: &PartitionState, now_ms: i64) -> IsrTracker {
        let mut tracker = IsrTracker {
            node,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr: state.isr.clone(),
            pending: None,
            followers: Vec::new(),
            commit_limit: None,
        };
        tracker.set_replicas(state, now_ms);
        tracker
    }

    fn set_replicas(&mut self, state: &PartitionState, now_ms: i64) {
        self.followers.retain(|follower| state.replicas.contains(&follower.id));
        for id in state.replicas.iter().filter(|id| **id != self.node) {
            if !self.followers.iter().any(|follower| follower.id == *id) {
                let caught_up = if state.isr.contains(id) { now_ms } else { NEVER_MS };
                self.followers.push(FollowerState::new(*id, caught_up));
            }
        }
        self.followers.shrink_to_fit();
    }

    /// Applies a metadata change. A new leader epoch resets the followers' positions but keeps their feeds.
    pub(crate) fn update(&mut self, state: &PartitionState, now_ms: i64) {
        if state.leader_epoch != self.leader_epoch {
            let previous = std::mem::take(&mut self.followers);
            *self = IsrTracker::new(self.node, state, now_ms);
            for before in previous {
                if let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == before.id) {
                    follower.feed = before.feed;
                    follower.notify(Change::Urgent);
                } else {
                    before.notify(Change::Urgent);
                }
            }
            return;
        }

        if state.partition_epoch != self.partition_epoch {
            self.partition_epoch = state.partition_epoch;
            let before = std::mem::replace(&mut self.isr, state.isr.clone());
            self.pending = None;
            for follower in &mut self.followers {
                if before.contains(&follower.id) && !self.isr.contains(&follower.id) {
                    follower.reset_caught_up();
                }
            }
        }

        for removed in self.followers.iter().filter(|follower| !state.replicas.contains(&follower.id)) {
            removed.notify(Change::Urgent);
        }
        self.set_replicas(state, now_ms);
        for follower in &mut self.followers {
            follower.joining &= !self.isr.contains(&follower.id);
        }
    }

    fn limits_high_watermark(&self, follower: &FollowerState) -> bool {
        let being_added = self.pending.as_ref().is_some_and(|p| p.expands && p.isr.contains(&follower.id));
        being_added || follower.joining || self.isr.contains(&follower.id)
    }

    /// The highest possible high watermark: the smallest durable end offset among the leader, the ISR, its pending
    /// additions and joining followers.
    pub(crate) fn max_high_watermark(&self, leader_end: i64) -> i64 {
        self.followers
            .iter()
            .filter(|follower| self.limits_high_watermark(follower))
            .map(|follower| follower.end)
            .chain(self.commit_limit)
            .fold(leader_end, i64::min)
    }

    /// Asserts that the high watermark may advance to `to`.
    pub(crate) fn debug_check_commit(&self, to: i64) {
        debug_assert!(self.is_durable_on(&self.isr, to), "committed records are durable on the whole ISR");
        debug_assert!(
            self.pending.as_ref().is_none_or(|pending| self.is_durable_on(&pending.isr, to)),
            "committed records are durable on the proposed ISR"
        );
        debug_assert!(self.commit_limit.is_none_or(|limit| to <= limit), "a provisional leader stops at its limit");
    }

    fn is_durable_on(&self, isr: &Nodes, to: i64) -> bool {
        self.followers.iter().all(|follower| follower.end >= to || !isr.contains(&follower.id))
    }

    /// Size of the committed ISR.
    pub(crate) fn isr_size(&self) -> usize {
        self.isr.len()
    }

    /// Validates the id and broker epoch of a fetching follower, before the read.
    pub(crate) fn check(&self, position: FollowerPosition<'_>) -> Result<(), InvalidFollower> {
        let follower =
            self.followers.iter().find(|follower| follower.id == position.id).ok_or(InvalidFollower::Unknown)?;
        if position.broker_epoch != -1 && position.broker_epoch < follower.broker_epoch {
            Err(InvalidFollower::Stale)
        } else {
            Ok(())
        }
    }

    /// Records a follower's fetch. True if there is an ISR change to propose.
    pub(crate) fn fetched(&mut self, position: FollowerPosition<'_>, log: LeaderOffsets, cx: &IsrContext<'_>) -> bool {
        let Some(at) = self.followers.iter().position(|follower| follower.id == position.id) else {
            return false;
        };

        let follower = &mut self.followers[at];
        // Subscribe and record the position in one step, so that the follower misses no later change.
        if !position.subscriber.is_none_or(|subscriber| follower.subscribe(subscriber)) {
            return false;
        }

        if follower.broker_epoch != position.broker_epoch && !self.isr.contains(&position.id) {
            // The broker restarted and may have lost data.
            follower.reset_caught_up();
        }
        follower.broker_epoch = position.broker_epoch;
        follower.log_start = position.log_start;
        follower.end = position.end;
        if position.end >= log.durable_end {
            follower.caught_up_ms = follower.caught_up_ms.max(cx.now_ms);
        } else if position.end >= follower.leader_end {
            follower.caught_up_ms = follower.caught_up_ms.max(follower.fetched_ms);
        }

        follower.leader_end = log.durable_end;
        follower.fetched_ms = cx.now_ms;
        follower.is_expelled &= follower.caught_up_ms == NEVER_MS;

        // Another change may have been pending when it was expelled.
        let shrinks = follower.is_expelled && self.maybe_shrink(log, cx);
        self.maybe_expand(at, log, cx) | shrinks
    }

    /// In-sync followers whose log reaches `offset`.
    pub(crate) fn read_replicas(&self, offset: i64) -> Vec<ReadReplica> {
        self.followers
            .iter()
            .filter(|follower| follower.end >= offset && self.isr.contains(&follower.id))
            .map(|follower| ReadReplica { id: follower.id, end: follower.end, caught_up_ms: follower.caught_up_ms })
            .collect()
    }

    /// Wakes the fetches of followers that are behind offset `end`.
    pub(crate) fn notify_behind(&self, end: i64) {
        for follower in self.followers.iter().filter(|follower| follower.end < end) {
            follower.notify(Change::Urgent);
        }
    }

    pub(crate) fn notify_all(&self, change: Change) {
        for follower in self.followers.iter() {
            follower.notify(change);
        }
    }

    /// Smallest log start offset among live followers; `i64::MAX` if there are none.
    pub(crate) fn lowest_log_start(&self, brokers: &Brokers) -> i64 {
        let alive = self.followers.iter().filter(|follower| brokers.is_isr_eligible(follower.id, -1));
        alive.map(|follower| follower.log_start).min().unwrap_or(i64::MAX)
    }
}

impl Drop for IsrTracker {
    /// Wakes waiting follower fetches, so that they see the loss of leadership.
    fn drop(&mut self) {
        self.notify_all(Change::Urgent);
    }
}
