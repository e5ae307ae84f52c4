//! The address of a controller.

use crate::ids::NodeId;

/// An entry of `controller.quorum.voters`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoterAddress {
    pub node_id: NodeId,
    pub host: String,
    pub port: u16,
}
