//! Resolves the address at which to dial another controller.

use std::collections::BTreeMap;

use millrace_metadata::NodeId;

use crate::raft::Peer;
use crate::transport::dialer::Dialer;

#[derive(Debug, Clone, Default)]
pub struct AddressBook {
    /// Addresses from `controller.quorum.voters`. They override the committed membership, so that a quorum can re-form
    /// after all its controllers have moved.
    pub static_voters: BTreeMap<NodeId, (String, u16)>,
    pub dialer: Dialer,
}

impl AddressBook {
    pub fn address_of<'a>(&'a self, peer: &'a Peer) -> (&'a str, u16) {
        match self.static_voters.get(&peer.controller) {
            Some((host, port)) => (host, *port),
            None => (&peer.host, peer.port),
        }
    }
}
