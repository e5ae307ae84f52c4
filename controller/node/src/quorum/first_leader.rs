//! Gets a starting controller to its first leader, and a new cluster to its initial records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::{ApiError, ErrorCode, Image, Record};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::error::StartError;
use crate::quorum::identity::Identity;
use crate::raft::leadership::{leader_term, propose};
use crate::raft::peer_activity::PeerActivity;
use crate::raft::{Peer, Raft, RaftId, raft_id};

/// A leader counts as alive if it sent an append within this time.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(1);
/// Heartbeats that change nothing wake no watcher, so readiness is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Seconds after which a single voter without a leader fails to start.
const LEADER_TIMEOUT_S: u64 = 30;

pub enum StartMode {
    /// Initialize a new quorum with these voters.
    Initialize(BTreeMap<RaftId, Peer>),
    /// This controller is already a member, or an existing quorum will contact it.
    Join,
}

/// The membership of a new single-voter quorum.
pub fn single_voter(identity: &Identity, address: Option<(String, u16)>) -> BTreeMap<RaftId, Peer> {
    let (host, port) = address.unwrap_or_default();
    let peer = Peer { controller: identity.node_id, dir: identity.dir, host, port };
    BTreeMap::from([(raft_id(identity.node_id, identity.dir), peer)])
}

/// Initializes a new quorum, or starts an election at once for a single voter. Returns whether this is the only voter.
pub async fn start_quorum(raft: &Raft, mode: StartMode) -> Result<bool, StartError> {
    if let StartMode::Initialize(members) = mode {
        let alone = members.len() == 1;
        raft.initialize(members).await.map_err(|e| StartError::Raft(e.to_string()))?;
        return Ok(alone);
    }

    let me = *raft.node_id();
    // Read Raft's state, not its metrics, which are empty just after startup.
    let alone = raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([me])).await;
    let alone = alone.map_err(|e| StartError::Raft(e.to_string()))?;
    if alone {
        raft.trigger().elect(false).await.map_err(|e| StartError::Raft(e.to_string()))?;
    }
    Ok(alone)
}

/// Waits until the image has a cluster id and there is a live leader. A single voter must be that leader itself.
pub async fn wait_until_ready(
    raft: &Raft,
    images: &watch::Receiver<Arc<Image>>,
    activity: &PeerActivity,
    alone: bool,
) -> Result<(), StartError> {
    let mut metrics = raft.metrics();
    let mut images = images.clone();
    let waiting = async {
        loop {
            let has_leader = {
                let metrics = metrics.borrow_and_update();
                metrics.running_state.as_ref().map_err(|fatal| StartError::Raft(fatal.to_string()))?;
                // A leader remembered from before the restart may be dead.
                metrics.current_leader.is_some() && activity.leader_seen_within(LEADER_SILENCE_MAX)
            };

            let (term, empty) = {
                let image = images.borrow_and_update();
                (image.term, image.cluster_id.is_empty())
            };
            if !empty && (leader_term(raft) == Some(term) || (has_leader && !alone)) {
                return Ok(());
            }

            tokio::select! {
                changed = metrics.changed() => changed.map_err(|e| StartError::Raft(e.to_string()))?,
                changed = images.changed() => changed.map_err(|e| StartError::Raft(e.to_string()))?,
                () = tokio::time::sleep(POLL_INTERVAL), if !alone => {}
            }
        }
    };
    if !alone {
        // No timeout: the other voters may start at any time.
        return waiting.await;
    }

    let limit = Duration::from_secs(LEADER_TIMEOUT_S);
    tokio::time::timeout(limit, waiting).await.map_err(|_| StartError::NoLeader(LEADER_TIMEOUT_S))?
}

/// Proposes a new cluster's initial records once this node leads. Returns when the image has them.
pub async fn propose_initial_records(
    raft: Raft,
    mut images: watch::Receiver<Arc<Image>>,
    initial: Vec<Record>,
) -> Result<(), ApiError> {
    let mut metrics = raft.metrics();
    loop {
        // Mark the metrics as seen before reading the state, so that `changed` waits for a later update.
        metrics.borrow_and_update();
        let (term, empty) = {
            let image = images.borrow_and_update();
            (image.term, image.cluster_id.is_empty())
        };
        if !empty {
            return Ok(());
        }

        if term > 0 && leader_term(&raft) == Some(term) {
            match propose(&raft, term, initial.clone()).await {
                // The next leader proposes them.
                Err(error) if error.code == ErrorCode::NotController => continue,
                done => return done,
            }
        }

        tokio::select! {
            changed = metrics.changed() => changed.map_err(|e| closed(e.to_string()))?,
            changed = images.changed() => changed.map_err(|e| closed(e.to_string()))?,
        }
    }
}

fn closed(why: String) -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, why)
}
