//! Incremental fetch sessions (KIP-227; Kafka's `FetchSession`, `FetchContext`, `FetchSessionCacheShard`).
//!
//! A session caches a client's partitions and the offsets last sent for them, so that requests and responses carry only
//! changes. The cache limits both sessions and total partitions. When it is full, a client gets session id 0 and keeps
//! sending full requests.
//!
//! Lock order: cache, session, partition. Neither of the first two is held while partitions are read.

mod cache;
mod due;
mod partitions;

use std::sync::Arc;

use millrace_replica::{ChangeFeed, DelayedFetch};
use parking_lot::Mutex;

pub use cache::FetchSessions;
use due::DuePartitions;
pub use due::{IdlePartition, Versions};
use partitions::NOTHING_SENT;
pub use partitions::{PartitionMap, PartitionRequest, Target, TargetTopic, Targets, TopicKey};

/// Epoch of a full request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// Epoch of a full request without a session. It closes the session that it names.
pub const FINAL_EPOCH: i32 = -1;
pub const NO_SESSION: i32 = 0;

/// The session fields of a Fetch request.
#[derive(Debug)]
pub struct SessionRequest {
    /// [`NO_SESSION`] or a session id.
    pub id: i32,
    pub epoch: i32,
    /// Whether topics are identified by id (v13 and later).
    pub by_topic_id: bool,
    /// Set for a follower. Consumers cannot evict its session, which also tracks the changed partitions.
    pub follower: Option<Follower>,
    /// The partitions in request order. The last of several duplicates wins.
    pub partitions: Vec<(TopicKey, i32, PartitionRequest)>,
    /// Partitions to remove from the session.
    pub forgotten: Vec<(TopicKey, i32)>,
}

/// The follower that sent a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    /// The fetcher's client id. A fetcher has one connection at a time.
    pub fetcher: String,
    /// Whether to send high watermark changes at once, because consumers fetch from this follower (KIP-392).
    pub eager: bool,
    /// Connection id. Newer connections have higher ids.
    pub connection: u64,
}

/// After one of these errors the client falls back to a full request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionError {
    /// `FETCH_SESSION_ID_NOT_FOUND`.
    NotFound,
    /// `INVALID_FETCH_SESSION_EPOCH`: the epoch is not the expected one.
    InvalidEpoch,
    /// `FETCH_SESSION_TOPIC_ID_ERROR`: the request switched between topic names and topic ids.
    TopicIdMismatch,
}

/// How a request relates to a session.
#[derive(Debug)]
pub enum FetchContext {
    /// A full request without a session.
    Sessionless(PartitionMap),
    /// A full request that opens a session. [`FetchContext::finish`] creates it.
    Full {
        partitions: PartitionMap,
        by_topic_id: bool,
        /// Set for a follower.
        feed: Option<Arc<ChangeFeed>>,
    },
    /// A request within a session.
    Incremental {
        session: Arc<Session>,
        /// The session must still have this epoch when the response is built.
        epoch: i32,
        /// Slots of the partitions in a follower's request, or all slots when a full scan is due.
        due: Vec<u32>,
    },
}

/// The part of a partition's read result that the session needs.
#[derive(Debug, Clone, Copy)]
pub struct Outcome {
    /// -1 if unknown.
    pub high_watermark: i64,
    /// -1 if unknown.
    pub log_start: i64,
    /// Whether the result has records.
    pub data: bool,
    pub error: bool,
    /// Forces the partition into the response: it has a diverging epoch or a preferred read replica.
    pub urgent: bool,
}

/// The session fields of a Fetch response.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionResponse {
    pub session_id: i32,
    /// A top-level error. The response then has no partitions.
    pub error: Option<SessionError>,
    /// Which partitions to include, in the order of [`Targets`]. `None` includes all.
    pub included: Option<Vec<bool>>,
}

#[derive(Debug)]
pub struct Session {
    id: i32,
    by_topic_id: bool,
    /// Set for a follower.
    feed: Option<Arc<ChangeFeed>>,
    created_ms: i64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    epoch: i32,
    partitions: PartitionMap,
    last_full_scan_ms: i64,
    /// Set for a consumer.
    due: Option<DuePartitions>,
}

/// Wraps from `i32::MAX` to 1.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        negative if negative < 0 => FINAL_EPOCH,
        other => other + 1,
    }
}

impl FetchContext {
    /// All partitions, in read order.
    pub fn targets(&self) -> Targets {
        match self {
            FetchContext::Sessionless(partitions) | FetchContext::Full { partitions, .. } => partitions.targets(),
            FetchContext::Incremental { session, .. } => session.state.lock().partitions.targets(),
        }
    }

    /// The partitions that a consumer's request must read, in read order. The bytes that become readable in the others
    /// count towards `fetch`. `None` if the session has a newer request.
    pub fn due_targets(&self, versions: Versions, fetch: &Arc<DelayedFetch>) -> Option<Targets> {
        let FetchContext::Incremental { session, epoch, .. } = self else { return Some(self.targets()) };
        let State { epoch: current, partitions, due, .. } = &mut *session.state.lock();
        if current != epoch {
            return None;
        }

        Some(match due {
            Some(due) => due.targets(partitions, versions, fetch),
            None => partitions.targets(),
        })
    }

    /// Leaves these partitions out of [`FetchContext::due_targets`] until they change.
    pub fn watch_idle<'a>(&self, idle: impl Iterator<Item = IdlePartition<'a>>) {
        let FetchContext::Incremental { session, epoch, .. } = self else { return };
        let State { epoch: current, due, .. } = &mut *session.state.lock();
        if let Some(due) = due.as_mut().filter(|_| current == epoch) {
            for partition in idle {
                due.watch(partition);
            }
        }
    }

    pub fn is_incremental(&self) -> bool {
        matches!(self, FetchContext::Incremental { .. })
    }

    /// The change feed of a follower's session. `None` for consumers and sessionless followers.
    pub fn feed(&self) -> Option<Arc<ChangeFeed>> {
        match self {
            FetchContext::Sessionless(_) => None,
            FetchContext::Full { feed, .. } => feed.clone(),
            FetchContext::Incremental { session, .. } => session.feed.clone(),
        }
    }

    /// The slots that a follower's request must read, in addition to those from the change feed.
    pub fn due(&self) -> Vec<u32> {
        match self {
            FetchContext::Sessionless(partitions) | FetchContext::Full { partitions, .. } => partitions.slots(),
            FetchContext::Incremental { due, .. } => due.clone(),
        }
    }

    /// The partitions in `slots`, in that order.
    pub fn targets_of(&self, slots: &[u32]) -> Targets {
        match self {
            FetchContext::Sessionless(partitions) | FetchContext::Full { partitions, .. } => {
                partitions.targets_of(slots)
            }
            FetchContext::Incremental { session, .. } => session.state.lock().partitions.targets_of(slots),
        }
    }

    /// Caches the name that a topic id resolved to.
    pub fn cache_topic_name(&mut self, key: &TopicKey, name: &Arc<str>) {
        match self {
            FetchContext::Sessionless(_) => {}
            FetchContext::Full { partitions, .. } => partitions.learn_name(key, name),
            FetchContext::Incremental { session, .. } => session.state.lock().partitions.learn_name(key, name),
        }
    }

    /// The empty response for a client over its quota. Creates no session (`FetchContext.getThrottledResponse`).
    pub fn throttled_response(self) -> SessionResponse {
        match self {
            FetchContext::Sessionless(_) | FetchContext::Full { .. } => {
                SessionResponse { session_id: NO_SESSION, error: None, included: Some(Vec::new()) }
            }
            FetchContext::Incremental { session, epoch, .. } => {
                session.incremental_response(epoch, &Targets::default(), &[])
            }
        }
    }

    /// Selects the partitions for the response and caches what is sent. `outcomes` follows the order of `targets`.
    pub fn finish(
        self,
        sessions: &FetchSessions,
        now_ms: i64,
        targets: &Targets,
        outcomes: &[Outcome],
    ) -> SessionResponse {
        match self {
            FetchContext::Sessionless(_) => SessionResponse { session_id: NO_SESSION, error: None, included: None },
            FetchContext::Full { mut partitions, by_topic_id, feed } => {
                for (target, outcome) in targets.partitions.iter().zip(outcomes) {
                    if let Some(sent) = partitions.sent(target.slot) {
                        sent.high_watermark = outcome.high_watermark;
                        sent.log_start = outcome.log_start;
                    }
                }
                let session_id = sessions.create(now_ms, feed, by_topic_id, partitions);
                SessionResponse { session_id, error: None, included: None }
            }
            FetchContext::Incremental { session, epoch, .. } => session.incremental_response(epoch, targets, outcomes),
        }
    }
}

impl Session {
    /// Consumers cannot evict a privileged session.
    fn is_privileged(&self) -> bool {
        self.feed.is_some()
    }

    fn incremental_response(&self, epoch: i32, targets: &Targets, outcomes: &[Outcome]) -> SessionResponse {
        let mut state = self.state.lock();
        if state.epoch != epoch {
            return SessionResponse {
                session_id: self.id,
                error: Some(SessionError::InvalidEpoch),
                included: Some(Vec::new()),
            };
        }

        let mut included = Vec::with_capacity(outcomes.len());
        for (target, outcome) in targets.partitions.iter().zip(outcomes) {
            included.push(state.partitions.sent(target.slot).is_none_or(|sent| update_sent(sent, outcome)));

            // Followers are served from the change feed, so the read order does not apply to them.
            if outcome.data && self.feed.is_none() {
                state.partitions.move_to_end(target.slot);
            }
        }
        SessionResponse { session_id: self.id, error: None, included: Some(included) }
    }
}

/// Caches the offsets of `outcome`. Returns whether the response must include the partition.
fn update_sent(sent: &mut partitions::Sent, outcome: &Outcome) -> bool {
    let moved = sent.high_watermark != outcome.high_watermark || sent.log_start != outcome.log_start;
    sent.high_watermark = outcome.high_watermark;
    sent.log_start = outcome.log_start;
    if outcome.error {
        // Forces the next result after an error into the response.
        sent.high_watermark = NOTHING_SENT.high_watermark;
    }
    moved || outcome.data || outcome.error || outcome.urgent
}

#[doc(hidden)]
pub use crate::compat::in_fetch_sessions::*;

#[cfg(test)]
mod tests;
