//! Whether this controller has the vote that it should have.

use millrace_metadata::{Image, NodeId};
use openraft::async_runtime::watch::WatchReceiver;

use crate::quorum::join::is_lost_voter;
use crate::raft::{Membership, Raft, RaftId, controller_id};

/// During a change of voters, only those of both the old and the new set count.
pub fn is_settled_voter(membership: &Membership, id: RaftId) -> bool {
    let sets = membership.get_joint_config();
    !sets.is_empty() && sets.iter().all(|voters| voters.contains(&id))
}

/// What a controller's settings say about its vote.
#[derive(Debug, Clone, Copy)]
pub struct Candidacy {
    pub auto_join: bool,
    /// `controller.quorum.voters` names it.
    pub is_listed: bool,
}

/// Whether this controller is meant to vote, but that is not committed. False for a mere observer.
pub fn awaits_vote(raft: &Raft, image: &Image, candidacy: Candidacy) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let committed = metrics.committed_membership_config.membership();
    if is_settled_voter(committed, metrics.id) {
        return false;
    }

    // A node that is still copying the log sees memberships from before it joined.
    let is_copying = committed.get_node(&metrics.id).is_none();
    let node: NodeId = controller_id(metrics.id);
    let replaces_a_voter = committed.voter_ids().any(|voter| controller_id(voter) == node);

    // A removed voter may stay as an observer, unless the next replaced disk would end the quorum.
    let is_needed = candidacy.is_listed && committed.voter_ids().count() <= 2;
    is_copying || replaces_a_voter || is_needed || candidacy.auto_join || is_lost_voter(image, node)
}
