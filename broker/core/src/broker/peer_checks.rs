//! Which nodes this broker reaches, and what holds it back. Other brokers and administrators ask for that.

use std::time::Duration;

use futures::future::join_all;
use millrace_client::CallError;
use millrace_metadata::NodeId;
use millrace_wire::extensions::{PeerCheck, PeerReport};
use tokio::time::timeout;

use crate::{Broker, peers};

/// A peer that takes longer to accept a connection and respond is unreachable.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// Connects to each node of the check.
    pub async fn peer_report(&self, check: PeerCheck) -> PeerReport {
        let mut nodes = check.nodes;
        nodes.retain(|node| *node != self.node_id);

        let image = self.image();
        let brokers: Vec<NodeId> = image.brokers().map(|broker| broker.id).filter(|id| nodes.contains(id)).collect();
        let probes = join_all(brokers.iter().map(|id| self.reaches(*id)));
        let (reached, mut unreachable) = futures::join!(probes, self.controller.unreachable_controllers(&nodes));
        unreachable.extend(brokers.iter().zip(reached).filter(|(_, is_reached)| !is_reached).map(|(id, _)| *id));

        let readiness = self.hooks.readiness.get();
        PeerReport {
            broker: self.node_id,
            unreachable,
            declines_exemption: readiness.is_some_and(|readiness| readiness.declines_exemption()),
            holds_rollout: readiness.is_none_or(|readiness| readiness.holds_rollout()),
            restart_waits_for: self.hooks.restart_waits_for.borrow().clone(),
        }
    }

    /// A broker's report on itself. `None` if it does not respond in time, or is of release 0.3.0 or earlier.
    pub async fn report_of(&self, broker: NodeId) -> Option<PeerReport> {
        if broker == self.node_id {
            return Some(self.peer_report(PeerCheck::default()).await);
        }

        let Ok(Ok(report)) = timeout(PEER_TIMEOUT, self.ask_peer(broker, Vec::new())).await else { return None };
        report.filter(|report| report.broker == broker)
    }

    async fn reaches(&self, broker: NodeId) -> bool {
        let Ok(Ok(report)) = timeout(PEER_TIMEOUT, self.ask_peer(broker, Vec::new())).await else { return false };
        // A cached address may now belong to another broker.
        report.is_none_or(|report| report.broker == broker)
    }

    /// Uses a new connection, so that the name is resolved again. `None` from release 0.3.0 and earlier.
    ///
    /// # Errors
    /// The broker did not respond.
    pub async fn ask_peer(&self, broker: NodeId, nodes: Vec<NodeId>) -> Result<Option<PeerReport>, CallError> {
        let client_id = format!("broker-{}-peer-check", self.node_id);
        let opening = peers::open(&self.image(), broker, client_id, &self.config.current(), &self.security.tls);
        opening.await?.check_peers(&PeerCheck { nodes }).await.map_err(CallError::of_request)
    }
}
