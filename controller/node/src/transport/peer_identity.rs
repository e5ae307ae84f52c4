//! The peer of a connection to the controller listener. A node may act only under its own id.

use std::net::IpAddr;
use std::sync::Arc;

use millrace_metadata::configuration::ConfigurationCommand;
use millrace_metadata::{ApiError, Command, ErrorCode, NodeId};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tonic::{Request, Status};

use crate::transport::security::Caller;

/// The ids under which a peer may act.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeIds {
    /// The id that it gave in its greeting.
    Declared(NodeId),
    /// An anonymous peer with `ClusterAction`.
    Any,
    /// An anonymous peer without `ClusterAction`: the known nodes at its address.
    AtAddress(Arc<[NodeId]>),
}

/// A node that was let in; goes with each call of its connection.
#[derive(Debug, Clone)]
pub struct Badge {
    pub nodes: NodeIds,
    /// The user that SASL authenticated.
    pub user: Option<Arc<str>>,
    pub address: IpAddr,
    pub certificate: Option<Arc<CertificateDer<'static>>>,
}

impl Badge {
    /// That of whoever sent the request; `None` on a listener without TLS, SASL or authorizer.
    pub fn of<T>(request: &Request<T>) -> Option<Badge> {
        request.extensions().get().cloned()
    }

    pub fn caller<'a>(&'a self, node: NodeId, hosts: &'a [String]) -> Caller<'a> {
        let (certificate, user) = (self.certificate.as_deref(), self.user.as_deref());
        Caller { node, hosts, certificate, user, address: self.address }
    }

    pub fn speaks_for(&self, node: NodeId) -> Result<(), String> {
        match &self.nodes {
            NodeIds::Declared(own) if *own != node => Err(format!("Node {own} cannot speak for node {node}.")),
            NodeIds::AtAddress(known) if !known.contains(&node) => Err(format!(
                "Node {node} is not registered, and User:ANONYMOUS from {} lacks ClusterAction; use SSL or SASL on the controller listener, see docs/security.md.",
                self.address
            )),
            NodeIds::Declared(_) | NodeIds::AtAddress(_) | NodeIds::Any => Ok(()),
        }
    }

    /// Whether the node may have this decided.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if it is for another node to say.
    pub fn may_say(&self, command: &Command) -> Result<(), ApiError> {
        let by = match command {
            Command::RegisterBroker { registration, .. } => registration.id,
            Command::RegisterController(registration) => registration.id,
            Command::BrokerHeartbeat(beat) => beat.broker,
            Command::AllocateProducerIds { broker, .. }
            | Command::AlterPartition { broker, .. }
            | Command::AssignReplicasToDirs { broker, .. } => *broker,
            Command::Configuration { command: ConfigurationCommand::Report(report), .. } => report.broker,
            Command::FenceBroker { .. } => {
                let why = "The active controller alone decides that.";
                return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, why));
            }
            // What clients asked the node for.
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
            | Command::Configuration { .. }
            | Command::Operation { .. } => return Ok(()),
        };
        self.speaks_for(by).map_err(|why| ApiError::new(ErrorCode::ClusterAuthorizationFailed, why))
    }
}

/// Refuses what a node says in the name of another one.
pub fn must_be(badge: Option<&Badge>, node: NodeId) -> Result<(), Status> {
    badge.map_or(Ok(()), |badge| badge.speaks_for(node)).map_err(Status::permission_denied)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use millrace_metadata::command::Heartbeat;
    use millrace_metadata::configuration::RevisionReport;

    use super::*;

    #[test]
    fn a_node_speaks_for_itself_and_for_clients() {
        let badge =
            Badge { nodes: NodeIds::Declared(2), user: None, address: Ipv4Addr::LOCALHOST.into(), certificate: None };
        let beat = |id| Command::BrokerHeartbeat(Heartbeat::new(id, 7, 0));
        assert!(badge.may_say(&beat(2)).is_ok() && badge.may_say(&beat(1)).is_err());
        let report = |broker| {
            let report = RevisionReport { broker, broker_epoch: 7, runs: None, refused: None };
            Command::Configuration { command: ConfigurationCommand::Report(report), validate_only: false }
        };
        assert!(badge.may_say(&report(2)).is_ok() && badge.may_say(&report(1)).is_err());
        assert!(badge.may_say(&Command::FenceBroker { broker: 2, broker_epoch: 7 }).is_err());
        assert!(badge.may_say(&Command::UnregisterBroker { broker: 1 }).is_ok());
        assert!(must_be(Some(&badge), 2).is_ok() && must_be(None, 1).is_ok() && must_be(Some(&badge), 1).is_err());
    }
}
