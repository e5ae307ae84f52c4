//! What the controllers of the quorum support, asked one by one before a level of a feature is raised; and how each of
//! them registers what it supports, so that it need not be there to be asked (KIP-919).

use std::sync::Arc;

use millrace_state::Member;
use openraft::async_runtime::watch::WatchReceiver;

use crate::quorum::identify::{Address, identify};
use crate::raft::{Peer, Raft, RaftId};
use crate::transport::address_book::Places;

/// Asks the others.
#[derive(Clone)]
pub struct Census {
    pub raft: Raft,
    pub places: Arc<Places>,
}

impl Census {
    /// The other controllers of the quorum, voters and observers. Who does not answer within a second is in there too.
    pub async fn take(&self) -> Vec<Member> {
        let others: Vec<(RaftId, Peer, bool)> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let membership = now.membership_config.membership();
            let votes = |id| membership.voter_ids().any(|voter| voter == id);
            let others = membership.nodes().filter(|(id, _)| **id != now.id);
            others.map(|(id, peer)| (*id, peer.clone(), votes(*id))).collect()
        };
        futures::future::join_all(others.iter().map(|(id, peer, votes)| self.ask(*id, peer, *votes))).await
    }

    async fn ask(&self, id: RaftId, peer: &Peer, votes: bool) -> Member {
        let (host, port) = self.places.of(peer);
        let address = Address { node: Some(peer.controller), host: host.to_owned(), port };
        let said =
            identify(&self.places.dialer, &address).await.ok().filter(|seen| seen.id() == id).map(|seen| seen.features);
        Member { id: peer.controller, dir: peer.dir, votes, said }
    }
}
