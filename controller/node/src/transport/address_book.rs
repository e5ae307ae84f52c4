//! Resolves the address at which to dial another controller.

use std::collections::BTreeMap;

use millrace_metadata::NodeId;

use crate::raft::Peer;
use crate::transport::dialer::Dialer;

/// The way to other controllers.
#[derive(Debug, Clone, Default)]
pub struct Places {
    /// Where the settings say that controllers are. That stands over what the quorum agreed on, so that a quorum whose
    /// controllers all move can still find itself.
    pub named: BTreeMap<NodeId, (String, u16)>,
    pub dialer: Dialer,
}

impl Places {
    pub fn of<'a>(&'a self, peer: &'a Peer) -> (&'a str, u16) {
        match self.named.get(&peer.controller) {
            Some((host, port)) => (host, *port),
            None => (&peer.host, peer.port),
        }
    }
}
