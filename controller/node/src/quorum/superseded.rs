//! Detects that a recovery has replaced the quorum of this controller's log. Several such controllers could otherwise
//! elect a leader among themselves, beside the new quorum.

use millrace_kv::Kv;
use millrace_metadata::NodeId;

use crate::options::ControllerOptions;
use crate::quorum::identify::{Address, IdentifyError, PeerInfo, addresses, identify_all};
use crate::quorum::identity;
use crate::raft::log::stored_range;

/// The terms that a recovery skips. Elections never put one log half as far ahead of another.
pub const TERM_GAP: u64 = 1 << 22;

/// A peer whose log comes from a later recovery than a log that ends in `last_term`.
pub fn successor(
    round: &[(Address, Result<PeerInfo, IdentifyError>)],
    cluster_id: &str,
    last_term: u64,
) -> Option<NodeId> {
    // An empty log belongs to no quorum.
    if last_term == 0 {
        return None;
    }

    let mut peers = round.iter().filter_map(|(_, info)| info.as_ref().ok());
    peers.find(|peer| peer.cluster_id == cluster_id && peer.last.0 >= last_term + TERM_GAP / 2).map(|peer| peer.node)
}

/// Asks the configured controllers for a [`successor`], before this one votes or serves metadata.
pub async fn find_successor(kv: &dyn Kv, options: &ControllerOptions) -> Option<NodeId> {
    let mut others = addresses(options);
    others.retain(|address| Some((address.host.clone(), address.port)) != options.own_address());
    if others.is_empty() {
        return None;
    }

    // Opening the log reports any error of these reads.
    let identity = identity::load(kv, options).ok()??;
    let (_, last) = stored_range(kv).ok()?;
    let last_term = last?.committed_leader_id().term;

    let round = identify_all(&options.address_book().dialer, &others).await;
    successor(&round, &identity.cluster_id, last_term)
}
