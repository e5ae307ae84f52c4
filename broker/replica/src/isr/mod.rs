//! What a leader knows of the other replicas, and who is in sync (`Partition.scala`, `Replica.scala`).

mod proposal;
mod shrink_expand;

use std::sync::{Arc, Weak};

use millrace_metadata::{NodeId, Nodes};

use self::proposal::Pending;
use crate::change_feed::{Feed, News, Subscriber};
use crate::shared::Brokers;
use crate::state::PartitionState;

/// The end of a replica that has not fetched since this leader began.
const UNKNOWN: i64 = -1;
/// Longer ago than any limit.
const NEVER_MS: i64 = i64::MIN / 2;
/// Producers wait for a replica that is about to join for this part of `replica.lag.time.max.ms` at most. Kafka waits
/// for all of it (`Replica.isCaughtUp`): whoever comes back within that time with gigabytes to fetch holds up acks=all.
const PACE_SHARE: i64 = 10;

/// A replica in sync that a consumer may read from (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    pub id: NodeId,
    /// It holds everything below this offset.
    pub end: i64,
    /// When it last had everything, in the time that replication goes by.
    pub caught_up_ms: i64,
}

/// Another replica, by its last fetch.
#[derive(Debug)]
struct Remote {
    id: NodeId,
    /// Registration that it fetched with, −1 if it did not say.
    broker_epoch: i64,
    /// It holds everything below this offset durably.
    end: i64,
    log_start: i64,
    /// When it last had everything, in ms of steady time.
    caught_up_ms: i64,
    /// This log's durable end at its last fetch, and when that was.
    leader_end: i64,
    fetched_ms: i64,
    /// Out of sync but about to join: the high watermark waits for it, or it would never reach a moving one.
    joining: bool,
    feed: Option<(Weak<Feed>, u32)>,
}

impl Remote {
    fn new(id: NodeId, caught_up_ms: i64) -> Remote {
        Remote {
            id,
            broker_epoch: -1,
            end: UNKNOWN,
            log_start: UNKNOWN,
            caught_up_ms,
            leader_end: 0,
            fetched_ms: NEVER_MS,
            joining: false,
            feed: None,
        }
    }

    /// It left the in-sync set. That it had everything before says nothing of what it has when it comes back: until it
    /// has caught up once more, nobody waits for it.
    fn left(&mut self) {
        self.caught_up_ms = NEVER_MS;
        self.fetched_ms = NEVER_MS;
    }

    fn is_caught_up(&self, leader_end: i64, cx: &FetchCx<'_>) -> bool {
        self.had_all_within(cx.lag_time_max_ms, leader_end, cx)
    }

    /// Out of sync, but so near that the others can wait for it.
    fn keeps_pace(&self, leader_end: i64, cx: &FetchCx<'_>) -> bool {
        self.had_all_within(cx.lag_time_max_ms / PACE_SHARE, leader_end, cx)
    }

    fn had_all_within(&self, ms: i64, leader_end: i64, cx: &FetchCx<'_>) -> bool {
        self.end >= leader_end || cx.now_ms.saturating_sub(self.caught_up_ms) <= ms
    }

    /// Whoever fetches now is told of what comes after. False if the fetch came on a connection that its sender has given
    /// up for a younger one: a process that was stopped for a while finds requests of both, and takes them in any order.
    fn subscribe(&mut self, subscriber: Subscriber<'_>) -> bool {
        let known = self.feed.as_ref().and_then(|(feed, slot)| Some((feed.upgrade()?, *slot)));
        if let Some((known, slot)) = known {
            if subscriber.feed.is_before(&known) {
                return false;
            }
            if Arc::ptr_eq(&known, subscriber.feed) && slot == subscriber.slot {
                return true;
            }
        }
        self.feed = Some((Arc::downgrade(subscriber.feed), subscriber.slot));
        true
    }

    fn tell(&self, news: News) {
        if let Some((feed, slot)) = &self.feed
            && let Some(feed) = feed.upgrade()
        {
            feed.push(*slot, news);
        }
    }
}

/// Circumstances of a look at the replicas.
pub(crate) struct FetchCx<'a> {
    pub now_ms: i64,
    pub lag_time_max_ms: i64,
    pub brokers: &'a Brokers,
}

/// What a leader's own log adds to the picture.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderLog {
    pub durable_end: i64,
    pub high_watermark: i64,
    /// End of the log when the leader's epoch began.
    pub epoch_start: i64,
}

/// A replica's fetch as far as it tells of that replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaPosition<'a> {
    pub id: NodeId,
    pub broker_epoch: i64,
    pub end: i64,
    pub log_start: i64,
    pub subscriber: Option<Subscriber<'a>>,
}

/// Why a fetch says nothing of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BadReplica {
    Unknown,
    /// From before the replica's broker was registered again.
    Stale,
}

/// The other replicas of a partition that this broker leads.
#[derive(Debug)]
pub(crate) struct Remotes {
    node: NodeId,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: Nodes,
    pending: Option<Pending>,
    list: Vec<Remote>,
}

impl Remotes {
    /// At the beginning of a leader epoch.
    pub(crate) fn new(node: NodeId, state: &PartitionState, now_ms: i64) -> Remotes {
        let mut remotes = Remotes {
            node,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr: state.isr.clone(),
            pending: None,
            list: Vec::new(),
        };
        remotes.set_replicas(state, now_ms);
        remotes
    }

    fn set_replicas(&mut self, state: &PartitionState, now_ms: i64) {
        self.list.retain(|remote| state.replicas.contains(&remote.id));
        for id in state.replicas.iter().filter(|id| **id != self.node) {
            if !self.list.iter().any(|remote| remote.id == *id) {
                let caught_up = if state.isr.contains(id) { now_ms } else { NEVER_MS };
                self.list.push(Remote::new(*id, caught_up));
            }
        }
        self.list.shrink_to_fit();
    }

    /// The metadata changed. A new leader epoch forgets what the replicas had; feeds stay registered.
    pub(crate) fn update(&mut self, state: &PartitionState, now_ms: i64) {
        if state.leader_epoch != self.leader_epoch {
            let feeds = std::mem::take(&mut self.list);
            *self = Remotes::new(self.node, state, now_ms);
            for before in feeds {
                if let Some(remote) = self.list.iter_mut().find(|remote| remote.id == before.id) {
                    remote.feed = before.feed;
                    remote.tell(News::Urgent);
                } else {
                    before.tell(News::Urgent);
                }
            }
            return;
        }
        if state.partition_epoch != self.partition_epoch {
            self.partition_epoch = state.partition_epoch;
            let before = std::mem::replace(&mut self.isr, state.isr.clone());
            self.pending = None;
            for remote in &mut self.list {
                if before.contains(&remote.id) && !self.isr.contains(&remote.id) {
                    remote.left();
                }
            }
        }
        for gone in self.list.iter().filter(|remote| !state.replicas.contains(&remote.id)) {
            gone.tell(News::Urgent);
        }
        self.set_replicas(state, now_ms);
        for remote in &mut self.list {
            remote.joining &= !self.isr.contains(&remote.id);
        }
    }

    fn counts(&self, remote: &Remote) -> bool {
        let grown = self.pending.as_ref().is_some_and(|p| p.grows && p.isr.contains(&remote.id));
        grown || remote.joining || self.isr.contains(&remote.id)
    }

    /// The offset below which everybody who counts has everything durably, given this log's own durable end.
    pub(crate) fn floor(&self, own: i64) -> i64 {
        self.list.iter().filter(|remote| self.counts(remote)).map(|remote| remote.end).fold(own, i64::min)
    }

    /// Replicas in sync as the controller has it.
    pub(crate) fn in_sync(&self) -> usize {
        self.isr.len()
    }

    /// Checks who fetches, before anything is read.
    pub(crate) fn check(&self, position: ReplicaPosition<'_>) -> Result<(), BadReplica> {
        let remote = self.list.iter().find(|remote| remote.id == position.id).ok_or(BadReplica::Unknown)?;
        match position.broker_epoch != -1 && position.broker_epoch < remote.broker_epoch {
            true => Err(BadReplica::Stale),
            false => Ok(()),
        }
    }

    /// Takes in that a replica fetches. True if the in-sync set shall change.
    pub(crate) fn fetched(&mut self, position: ReplicaPosition<'_>, log: LeaderLog, cx: &FetchCx<'_>) -> bool {
        let Some(at) = self.list.iter().position(|remote| remote.id == position.id) else {
            return false;
        };
        let remote = &mut self.list[at];
        // In one step: whose position is known here hears of all that follows.
        if !position.subscriber.is_none_or(|subscriber| remote.subscribe(subscriber)) {
            return false;
        }
        if remote.broker_epoch != position.broker_epoch && !self.isr.contains(&position.id) {
            // Another incarnation: what the one before had may be gone.
            remote.left();
        }
        remote.broker_epoch = position.broker_epoch;
        remote.log_start = position.log_start;
        remote.end = position.end;
        if position.end >= log.durable_end {
            remote.caught_up_ms = remote.caught_up_ms.max(cx.now_ms);
        } else if position.end >= remote.leader_end {
            remote.caught_up_ms = remote.caught_up_ms.max(remote.fetched_ms);
        }
        remote.leader_end = log.durable_end;
        remote.fetched_ms = cx.now_ms;
        self.consider(at, log, cx)
    }

    /// Replicas in sync that hold `offset`.
    pub(crate) fn holders(&self, offset: i64) -> Vec<Holder> {
        let holds = |remote: &&Remote| remote.end >= offset && self.isr.contains(&remote.id);
        let holder = |remote: &Remote| Holder { id: remote.id, end: remote.end, caught_up_ms: remote.caught_up_ms };
        self.list.iter().filter(holds).map(holder).collect()
    }

    /// Tells those feeds whose replica has not everything below `end` of what became readable.
    pub(crate) fn tell_behind(&self, end: i64) {
        self.list.iter().filter(|remote| remote.end < end).for_each(|remote| remote.tell(News::Urgent));
    }

    pub(crate) fn tell_all(&self, news: News) {
        self.list.iter().for_each(|remote| remote.tell(news));
    }

    /// Smallest log start of the replicas whose brokers are alive; none is waited for if there are none.
    pub(crate) fn lowest_log_start(&self, brokers: &Brokers) -> i64 {
        let alive = self.list.iter().filter(|remote| brokers.may_join(remote.id, -1));
        alive.map(|remote| remote.log_start).min().unwrap_or(i64::MAX)
    }
}

impl Drop for Remotes {
    /// Whoever waits for news learns that they do not come from here any more.
    fn drop(&mut self) {
        self.tell_all(News::Urgent);
    }
}
