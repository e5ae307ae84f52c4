//! The peer of a connection to the controller listener. A node may act only under its own id.

use std::net::IpAddr;
use std::sync::Arc;

use millrace_metadata::named_config::ConfigurationCommand;
use millrace_metadata::{ApiError, Command, ErrorCode, NodeId};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tonic::{Request, Status};

use crate::transport::security::Caller;

/// The ids under which a peer may act.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeIds {
    /// The id that the peer declared in its handshake.
    Declared(NodeId),
    /// An anonymous peer with `ClusterAction`, or on a listener without an authorizer.
    Any,
    /// An anonymous peer without `ClusterAction`: the known nodes at its address.
    AtAddress(Arc<[NodeId]>),
}

/// Why a peer may not act under a node id.
#[derive(Debug, thiserror::Error)]
pub enum NodeIdDenied {
    #[error("Node {own} cannot act as node {node}.")]
    NotOwn { own: NodeId, node: NodeId },
    #[error(
        "Node {node} is not registered, and User:ANONYMOUS from {address} lacks ClusterAction; use SSL or SASL on the controller listener, see docs/security.md."
    )]
    NotAtAddress { node: NodeId, address: IpAddr },
}

/// An authenticated peer, attached to every request on its connection.
#[derive(Debug, Clone)]
pub struct PeerIdentity {
    pub nodes: NodeIds,
    /// The user that SASL authenticated.
    pub user: Option<Arc<str>>,
    pub address: IpAddr,
    pub certificate: Option<Arc<CertificateDer<'static>>>,
}

impl PeerIdentity {
    /// The sender of the request; `None` if it did not come through the listener.
    pub fn of<T>(request: &Request<T>) -> Option<PeerIdentity> {
        request.extensions().get().cloned()
    }

    pub fn caller<'a>(&'a self, node: NodeId, hosts: &'a [String]) -> Caller<'a> {
        let certificate = self.certificate.as_deref();
        let user = self.user.as_deref();
        Caller { node, hosts, certificate, user, address: self.address }
    }

    pub fn check_node_id(&self, node: NodeId) -> Result<(), NodeIdDenied> {
        match &self.nodes {
            NodeIds::Declared(own) if *own != node => Err(NodeIdDenied::NotOwn { own: *own, node }),
            NodeIds::AtAddress(known) if !known.contains(&node) => {
                Err(NodeIdDenied::NotAtAddress { node, address: self.address })
            }
            NodeIds::Declared(_) | NodeIds::AtAddress(_) | NodeIds::Any => Ok(()),
        }
    }

    /// Checks that the peer may submit this command.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if only another node may submit it.
    pub fn authorize_command(&self, command: &Command) -> Result<(), ApiError> {
        let by = match command {
            Command::RegisterBroker { registration, .. } => registration.id,
            Command::RegisterController(registration) => registration.id,
            Command::BrokerHeartbeat(beat) => beat.broker,
            Command::AllocateProducerIds { broker, .. }
            | Command::AlterPartition { broker, .. }
            | Command::ReportLogs { broker, .. }
            | Command::Tiering { broker, .. }
            | Command::AssignReplicasToDirs { broker, .. } => *broker,
            Command::Configuration { command: ConfigurationCommand::Report(report), .. } => report.broker,
            Command::FenceBroker { .. } => {
                let why = "Only the active controller can fence a broker.";
                return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, why));
            }
            // Any node may forward client requests.
            Command::CreateTopics { .. }
            | Command::DeleteTopics { .. }
            | Command::CreatePartitions { .. }
            | Command::AlterConfigs { .. }
            | Command::ElectLeaders { .. }
            | Command::AlterPartitionReassignments { .. }
            | Command::UpdateFeatures { .. }
            | Command::UnregisterBroker { .. }
            | Command::CreateAcls { .. }
            | Command::DeleteAcls { .. }
            | Command::AlterScram { .. }
            | Command::AlterClientQuotas { .. }
            | Command::DelegationToken(_)
            | Command::AlterDocuments { .. }
            | Command::Link { .. }
            | Command::Configuration { .. }
            | Command::Operation { .. } => return Ok(()),
        };

        self.check_node_id(by).map_err(|why| ApiError::new(ErrorCode::ClusterAuthorizationFailed, why.to_string()))
    }
}

/// Rejects a request that a peer sends under another node's id.
pub fn require_node(identity: Option<&PeerIdentity>, node: NodeId) -> Result<(), Status> {
    let Some(identity) = identity else { return Ok(()) };
    identity.check_node_id(node).map_err(|why| Status::permission_denied(why.to_string()))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use millrace_metadata::command::Heartbeat;
    use millrace_metadata::named_config::RevisionReport;

    use super::*;

    #[test]
    fn node_may_act_only_as_itself_and_forward_client_requests() {
        let identity = PeerIdentity {
            nodes: NodeIds::Declared(2),
            user: None,
            address: Ipv4Addr::LOCALHOST.into(),
            certificate: None,
        };
        let beat = |id| Command::BrokerHeartbeat(Heartbeat::new(id, 7, 0));
        assert!(identity.authorize_command(&beat(2)).is_ok() && identity.authorize_command(&beat(1)).is_err());
        let report = |broker| {
            let report = RevisionReport { broker, broker_epoch: 7, running: None, rejected: None };
            Command::Configuration { command: ConfigurationCommand::Report(report), validate_only: false }
        };
        assert!(identity.authorize_command(&report(2)).is_ok() && identity.authorize_command(&report(1)).is_err());
        assert!(identity.authorize_command(&Command::FenceBroker { broker: 2, broker_epoch: 7 }).is_err());
        assert!(identity.authorize_command(&Command::UnregisterBroker { broker: 1 }).is_ok());
        assert!(
            require_node(Some(&identity), 2).is_ok()
                && require_node(None, 1).is_ok()
                && require_node(Some(&identity), 1).is_err()
        );
    }
}
