//! What this broker has seen of a link. It outlasts the link's versions, so that a paused link still has its lag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use millrace_metadata::link::Link;
use millrace_metadata::{ApiError, Image, NodeId, TopicId};
use millrace_replica::copy::{CopiedTxn, SourceEnds};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::comparison::{COMPARISON, Comparison};
use crate::documents;

#[derive(Default)]
pub(crate) struct Reports {
    pub partitions: Mutex<BTreeMap<(TopicId, i32), PartitionReport>>,
    pub copied_bytes: AtomicU64,
    pub coordinator: Mutex<Option<CoordinatorReport>>,
    pub requests: RoundRequests,
    /// The stored comparison, with the version of its document.
    parsed: Mutex<(Option<u64>, Arc<Comparison>)>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionReport {
    /// With the wall-clock time of the response.
    pub source: Option<(SourceEnds, i64)>,
    pub error: Option<String>,
    pub aborted: Vec<CopiedTxn>,
    /// Set while the source is known to continue the copy.
    pub verified: Option<Verification>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Verification {
    pub attempt: CopyAttempt,
    /// The epoch of the source's leader that has responded; −1 if the source has no epochs.
    pub source_epoch: i32,
    /// When the fetch was sent.
    pub sent_at: Instant,
}

/// A leader compares its last batch with the source's again whenever one of these changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CopyAttempt {
    pub link_version: i32,
    pub copy_version: i32,
    pub leader_epoch: i32,
}

#[derive(Debug, Clone)]
pub(crate) struct CoordinatorReport {
    /// Whether this coordinator has reached the source.
    pub is_refreshed: bool,
    pub comparison: Arc<Comparison>,
}

impl Reports {
    pub fn update<T>(&self, partition: (TopicId, i32), change: impl FnOnce(&mut PartitionReport) -> T) -> T {
        change(self.partitions.lock().entry(partition).or_default())
    }

    /// That of the last round on `broker`, which is this one, or else the stored one.
    pub fn report(&self, image: &Image, link: &Link, broker: NodeId) -> CoordinatorReport {
        if let Some(report) = self.coordinator.lock().clone().filter(|_| coordinator(image, link) == Some(broker)) {
            return report;
        }

        let version = image.documents().get(&documents::key(link, COMPARISON)).map(|document| document.version);
        let mut parsed = self.parsed.lock();
        if parsed.0 != version {
            // The default says that the source was never reached.
            *parsed = (version, Arc::new(documents::read(image, link, COMPARISON).unwrap_or_default()));
        }
        CoordinatorReport { is_refreshed: false, comparison: parsed.1.clone() }
    }
}

/// The broker that follows the source's topics and groups. Two may do so for a moment, so every command names the
/// version that it was decided for.
pub(crate) fn coordinator(image: &Image, link: &Link) -> Option<NodeId> {
    let position = link.id.checked_rem(image.live_brokers().count() as u64)?;
    image.live_brokers().nth(position as usize).map(|broker| broker.id)
}

/// The requests that wait for the coordinator's next round. There is at most one for each request of a client.
#[derive(Default)]
pub(crate) struct RoundRequests {
    waiting: Mutex<Vec<RoundRequest>>,
    arrival: Notify,
}

/// What becomes of the offsets that a moving group has committed on this cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MovedOffsets {
    Replaced,
    Kept,
}

/// The groups to move.
pub(crate) type Moves = BTreeMap<String, MovedOffsets>;

pub(crate) struct RoundRequest {
    pub moves: Moves,
    pub reply: oneshot::Sender<Result<(), ApiError>>,
}

impl RoundRequests {
    /// `None` if no whole round has run within `limit`.
    pub async fn run(&self, moves: Moves, limit: Duration) -> Option<Result<(), ApiError>> {
        let rounds = async {
            // A change of the link interrupts a round.
            loop {
                if let Ok(result) = self.add(moves.clone()).await {
                    return result;
                }
            }
        };
        timeout(limit, rounds).await.ok()
    }

    fn add(&self, moves: Moves) -> oneshot::Receiver<Result<(), ApiError>> {
        let (reply, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.retain(|request| !request.reply.is_closed());
        waiting.push(RoundRequest { moves, reply });

        self.arrival.notify_one();
        receiver
    }

    pub async fn arrived(&self) {
        while self.waiting.lock().is_empty() {
            self.arrival.notified().await;
        }
    }

    pub fn take(&self) -> Vec<RoundRequest> {
        self.waiting.lock().drain(..).filter(|request| !request.reply.is_closed()).collect()
    }
}
