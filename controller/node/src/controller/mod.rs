//! The controller's public interface, and its shutdown.

mod startup;
mod storage;
mod tasks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use millrace_metadata::features::Feature;
use millrace_metadata::{ApiError, Command, DirId, Image, Reply, VoterAddress};
use millrace_tasks::blocking;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::client::active_controller::ActiveController;
use crate::client::voter_change::change_voters;
use crate::leader::broker_liveness::BrokerLiveness;
use crate::leader::observers::describe_quorum;
use crate::quorum::describe::QuorumInfo;
use crate::quorum::identity::Identity;
use crate::quorum::membership::MembershipManager;
use crate::quorum::own_vote::{Candidacy, awaits_vote};
use crate::quorum::vote_gate::VoteGate;
use crate::quorum::voter_change::{Change, Kind, NewVoter, VoterId};
use crate::raft::closable_kv::ClosableKv;
use crate::raft::leadership::{hand_over, leader_term, leader_term_with_quorum, wait_for_failure};
use crate::raft::log::Log;
use crate::raft::peer_activity::PeerActivity;
use crate::raft::{Peer, Raft};

/// A running controller.
pub struct Controller {
    raft: Raft,
    identity: Identity,
    active: ActiveController,
    stop_serving: Option<watch::Sender<()>>,
    images: watch::Receiver<Arc<Image>>,
    tasks: Vec<JoinHandle<()>>,
    pub(crate) members: MembershipManager,
    activity: Arc<PeerActivity>,
    liveness: Arc<BrokerLiveness>,
    features: &'static [Feature],
    handed_over: AtomicBool,
    candidacy: Candidacy,
    unclean_elections: Arc<AtomicU64>,
    lease: Duration,
    configured_addresses: Vec<VoterAddress>,
    log: Log,
    vote_gate: VoteGate,
    store: Arc<ClosableKv>,
}

impl Controller {
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// Watches the latest image. A slow receiver skips intermediate images but misses no change.
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.images.clone()
    }

    /// Submits a command and returns once its records are committed and in the local image.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if no leader appeared in time: the command was not executed. `REQUEST_TIMED_OUT` if the active
    /// controller was lost, `UNKNOWN_SERVER_ERROR` if the metadata log failed: the outcome is unknown.
    pub async fn submit(&self, command: Command) -> Result<Reply, ApiError> {
        self.active.submit(command).await
    }

    /// This node's view of the quorum. It has no leader if this node leads without a majority.
    pub fn quorum(&self) -> QuorumInfo {
        let quorum = describe_quorum(&self.raft, &self.images, &self.activity, &self.liveness);
        let lacks_majority = leader_term(&self.raft).is_some() && !self.is_active();
        QuorumInfo { leader: quorum.leader.filter(|_| !lacks_majority), ..quorum }
    }

    /// The listener addresses of the voters and observing controllers, by ascending id. A configured address overrides
    /// the committed one.
    pub fn addresses(&self) -> Vec<VoterAddress> {
        let leader_info = self.active.leader_info.borrow();
        // A controller that lost its directory is a member twice, until its former self is removed.
        let by_id: BTreeMap<_, _> =
            leader_info.nodes.values().map(|peer| (peer.controller, self.address_of(peer))).collect();
        by_id.into_values().collect()
    }

    fn address_of(&self, peer: &Peer) -> VoterAddress {
        let configured = self.configured_addresses.iter().find(|known| known.node_id == peer.controller).cloned();
        configured.unwrap_or(VoterAddress { node_id: peer.controller, host: peer.host.clone(), port: peer.port })
    }

    /// Whether this node is the active controller and in contact with a majority.
    pub fn is_active(&self) -> bool {
        leader_term_with_quorum(&self.raft, self.lease).is_some()
    }

    /// Whether this node is meant to be a voter, but that is not committed yet.
    pub fn awaits_vote(&self) -> bool {
        let image = Arc::clone(&self.images.borrow());
        awaits_vote(&self.raft, &image, self.candidacy)
    }

    /// The number of unclean leader elections that this node has made since it started.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }

    /// Returns the cause once the metadata log fails. Nothing is committed or applied after that until a restart.
    pub async fn failed(&self) -> String {
        wait_for_failure(&self.raft).await
    }

    pub(crate) fn active(&self) -> &ActiveController {
        &self.active
    }

    /// Adds a voter through the active controller and returns once that is committed (KIP-853).
    ///
    /// # Errors
    /// `DUPLICATE_VOTER`; `INVALID_REQUEST` or `INCONSISTENT_CLUSTER_ID` if its directory id or cluster id differs;
    /// `REQUEST_TIMED_OUT` if it is unreachable or does not catch up within `limit`.
    pub async fn add_voter(&self, voter: NewVoter, limit: Duration) -> Result<(), ApiError> {
        change_voters(&self.active, Some(&self.members), Change::add(voter, limit)).await
    }

    /// Removes a voter (KIP-853). A leader transfers its leadership first.
    ///
    /// # Errors
    /// `VOTER_NOT_FOUND`; `INVALID_REQUEST` for the last voter; `REQUEST_TIMED_OUT` if the change is not committed
    /// within `limit`.
    pub async fn remove_voter(&self, voter: VoterId, limit: Duration) -> Result<(), ApiError> {
        change_voters(&self.active, Some(&self.members), Change { kind: Kind::Remove(voter), limit }).await
    }

    /// The id of this controller's metadata directory.
    pub fn dir_id(&self) -> DirId {
        self.identity.dir
    }

    /// Transfers leadership, if this node has it, so that the quorum need not wait for an election timeout.
    pub(crate) async fn hand_over(&self) {
        // Try only once: a second attempt would fail for the same reason.
        if !self.handed_over.swap(true, Ordering::Relaxed) {
            hand_over(&self.raft).await;
        }
    }

    /// Stops the controller and closes its store. Every acknowledged change is already durable.
    pub async fn shutdown(mut self) {
        self.hand_over().await;
        drop(self.stop_serving.take());
        drop(self.active);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "the metadata log did not shut down cleanly");
        }
        for task in self.tasks {
            task.abort();
            // A cancellation error is expected.
            drop(task.await);
        }

        self.log.drain().await;
        let store = self.store;
        blocking(move || store.close()).await;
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
