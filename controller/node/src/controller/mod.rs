//! A controller from start to end.

mod startup;
mod storage;
mod tasks;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use millrace_metadata::features::Feature;
use millrace_metadata::{ApiError, Command, DirId, Image, Reply};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::client::active_controller::Active;
use crate::client::voter_change::change;
use crate::leader::broker_liveness::Presence;
use crate::leader::observers::add_observers;
use crate::quorum::describe::{QuorumInfo, quorum_info};
use crate::quorum::identity::Identity;
use crate::quorum::membership::Members;
use crate::quorum::voter_change::{Change, Kind, NewVoter, VoterId};
use crate::raft::Raft;
use crate::raft::leadership::{backed_term, died, hand_over};
use crate::raft::peer_activity::Contacts;

/// How long a shutdown waits for the store to close.
const CLOSE_WAIT: Duration = Duration::from_secs(2);

/// A running controller.
pub struct Controller {
    raft: Raft,
    identity: Identity,
    active: Active,
    stop_serving: Option<watch::Sender<()>>,
    images: watch::Receiver<Arc<Image>>,
    tasks: Vec<JoinHandle<()>>,
    members: Members,
    contacts: Arc<Contacts>,
    presence: Arc<Presence>,
    features: &'static [Feature],
    handed_over: AtomicBool,
    unclean_elections: Arc<AtomicU64>,
    lease: Duration,
    closed: oneshot::Receiver<()>,
}

impl Controller {
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// The latest image, and word of each new one. A watcher that is slow skips images and misses no facts.
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.images.clone()
    }

    /// Has the command decided. The answer comes when its effect is agreed and the local image shows it.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if nobody led for a while: nothing was done. `REQUEST_TIMED_OUT` if the active controller was
    /// lost meanwhile, `UNKNOWN_SERVER_ERROR` if the metadata log failed: what became of the command is unknown.
    pub async fn submit(&self, command: Command) -> Result<Reply, ApiError> {
        self.active.submit(command).await
    }

    /// The state of the quorum, as this node knows it.
    pub fn quorum(&self) -> QuorumInfo {
        let mut quorum = quorum_info(&self.raft, &self.images, &self.contacts);
        let image = Arc::clone(&self.images.borrow());
        add_observers(&mut quorum, &image, &self.presence, self.contacts.now_ms());
        quorum
    }

    /// Whether this node is the active controller, as far as it knows, and able to decide.
    pub fn leads(&self) -> bool {
        backed_term(&self.raft, self.lease).is_some()
    }

    /// Leaders that this node chose among replicas that were not in sync, since it started.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }

    /// Returns why, when the metadata log failed: nothing is agreed or applied here any more until a restart.
    pub async fn failed(&self) -> String {
        died(&self.raft).await
    }

    /// The way to the active controller.
    pub(crate) fn active(&self) -> &Active {
        &self.active
    }

    /// Makes another controller a voter; returns when that is agreed. The active controller does it, whichever that is
    /// (KIP-853).
    ///
    /// # Errors
    /// `DUPLICATE_VOTER`; `INVALID_REQUEST` or `INCONSISTENT_CLUSTER_ID` if it is not what was said of it;
    /// `REQUEST_TIMED_OUT` if it cannot be reached or did not catch up within `limit`.
    pub async fn add_voter(&self, voter: NewVoter, limit: Duration) -> Result<(), ApiError> {
        change(&self.active, Some(&self.members), Change::add(voter, limit)).await
    }

    /// Takes a voter's vote away; a leader hands over first (KIP-853).
    ///
    /// # Errors
    /// `VOTER_NOT_FOUND`; `INVALID_REQUEST` for the last voter; `REQUEST_TIMED_OUT` if it was not agreed within
    /// `limit`.
    pub async fn remove_voter(&self, voter: VoterId, limit: Duration) -> Result<(), ApiError> {
        change(&self.active, Some(&self.members), Change { kind: Kind::Remove(voter), limit }).await
    }

    /// The id of this controller's metadata directory.
    pub fn dir_id(&self) -> DirId {
        self.identity.dir
    }

    /// A leader hands its leadership to the voter that is the furthest, so that nobody waits for an election timeout.
    pub(crate) async fn hand_over(&self) {
        // Once is enough: nobody who did not take it then will take it now.
        if !self.handed_over.swap(true, Ordering::Relaxed) {
            hand_over(&self.raft).await;
        }
    }

    /// Stops. What was answered is durable already, so there is nothing to lose.
    pub async fn shutdown(mut self) {
        self.hand_over().await;
        drop(self.stop_serving.take());
        drop(self.active);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "the metadata log did not stop cleanly");
        }
        for task in self.tasks {
            task.abort();
            // Cancelled is what it shall be.
            drop(task.await);
        }
        drop(self.raft);
        // Until the last reader has let go, the directory is locked.
        if tokio::time::timeout(CLOSE_WAIT, self.closed).await.is_err() {
            tracing::warn!("the metadata log is still in use after {CLOSE_WAIT:?}");
        }
    }
}

#[cfg(test)]
impl Controller {
    pub(crate) fn first_log_index(&self) -> u64 {
        use openraft::async_runtime::watch::WatchReceiver;
        self.raft.metrics().borrow_watched().purged.as_ref().map_or(0, |id| id.index() + 1)
    }

    /// Leaves the failure detector as the only trigger of elections.
    pub(crate) fn disable_election_timeout(&self) {
        self.raft.runtime_config().elect(false);
    }
}
