//! Asks each controller which feature levels it supports, before a level is raised.

use std::sync::Arc;

use millrace_state::QuorumMember;
use openraft::async_runtime::watch::WatchReceiver;

use crate::quorum::identify::{Address, identify};
use crate::raft::{Peer, Raft, RaftId};
use crate::transport::address_book::AddressBook;

#[derive(Clone)]
pub struct FeatureSupport {
    pub raft: Raft,
    pub address_book: Arc<AddressBook>,
}

impl FeatureSupport {
    /// The other voters and observers. A controller that does not respond within a second is listed without features.
    pub async fn collect(&self) -> Vec<QuorumMember> {
        let others: Vec<(RaftId, Peer, bool)> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let membership = now.membership_config.membership();
            let others = membership.nodes().filter(|(id, _)| **id != now.id);
            others.map(|(id, peer)| (*id, peer.clone(), membership.voter_ids().any(|voter| voter == *id))).collect()
        };
        futures::future::join_all(others.iter().map(|(id, peer, votes)| self.query(*id, peer, *votes))).await
    }

    async fn query(&self, id: RaftId, peer: &Peer, votes: bool) -> QuorumMember {
        let (host, port) = self.address_book.address_of(peer);
        let address = Address { node: Some(peer.controller), host: host.to_owned(), port };
        let info = identify(&self.address_book.dialer, &address).await.ok().filter(|info| info.id() == id);
        QuorumMember { id: peer.controller, dir: peer.dir, is_voter: votes, reported: info.map(|info| info.features) }
    }
}
