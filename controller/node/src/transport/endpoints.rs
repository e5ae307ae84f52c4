//! The known hosts of each node, against which its certificate is verified.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_metadata::record::Endpoint;
use millrace_metadata::{Image, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::net::lookup_host;
use tokio::sync::watch;

use crate::raft::Raft;
use crate::transport::address_book::AddressBook;
use crate::transport::peer_identity::NodeIds;

/// One host that does not resolve must not lock the other nodes out.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Combines the configured addresses with those in the membership and the image.
#[derive(Clone)]
pub struct NodeEndpoints {
    pub address_book: AddressBook,
    pub quorum: Option<(Raft, watch::Receiver<Arc<Image>>)>,
    /// The hosts of `controller.quorum.bootstrap.servers`.
    pub bootstrap: Vec<String>,
    /// This node's id, if it never connects to itself.
    pub alone: Option<NodeId>,
}

impl NodeEndpoints {
    /// The local image; empty during bootstrap.
    pub fn image(&self) -> Arc<Image> {
        match &self.quorum {
            Some((_, images)) => Arc::clone(&images.borrow()),
            None => Arc::default(),
        }
    }

    /// The node's hosts; empty for an unknown node. `controller.quorum.voters` overrides what the node registered.
    pub fn hosts_of(&self, node: NodeId) -> Vec<String> {
        let image = self.image();
        let endpoints = image.broker(node).map_or(&[][..], |broker| &broker.endpoints);
        self.hosts_with_endpoints(node, endpoints)
    }

    /// The voters and registered nodes whose hosts resolve to `address`; `None` if there are none.
    pub async fn nodes_at(&self, address: IpAddr) -> Option<NodeIds> {
        let image = self.image();
        // Before the metadata arrives, only the addresses of the controllers are known.
        if image.cluster_id.is_empty() && any_resolves_to(&self.bootstrap, address).await {
            return Some(NodeIds::Any);
        }

        let mut known: BTreeSet<NodeId> = self.address_book.static_voters.keys().copied().collect();
        known.extend(image.brokers().map(|broker| broker.id));
        if let Some((raft, _)) = &self.quorum {
            let metrics = raft.metrics();
            known.extend(metrics.borrow_watched().membership_config.nodes().map(|(_, peer)| peer.controller));
        }

        let others = known.into_iter().filter(|node| Some(*node) != self.alone);
        let found = join_all(others.map(async |node| {
            let is_at_address = any_resolves_to(&self.hosts_of(node), address).await;
            if is_at_address { Some(node) } else { None }
        }));
        let nodes: Arc<[NodeId]> = found.await.into_iter().flatten().collect();
        if nodes.is_empty() { None } else { Some(NodeIds::AtAddress(nodes)) }
    }

    /// As [`NodeEndpoints::hosts_of`], assuming that the node's broker has these endpoints.
    pub fn hosts_with_endpoints(&self, node: NodeId, endpoints: &[Endpoint]) -> Vec<String> {
        if let Some((host, _)) = self.address_book.static_voters.get(&node) {
            return vec![host.clone()];
        }
        let mut hosts: BTreeSet<String> = endpoints.iter().map(|endpoint| endpoint.host.clone()).collect();
        if let Some((raft, _)) = &self.quorum {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            let peers = now.membership_config.membership().nodes().map(|(_, peer)| peer);
            hosts.extend(peers.filter(|peer| peer.controller == node && peer.port != 0).map(|peer| peer.host.clone()));
        }
        hosts.into_iter().collect()
    }
}

async fn any_resolves_to(hosts: &[String], address: IpAddr) -> bool {
    join_all(hosts.iter().map(|host| resolves_to(host, address))).await.contains(&true)
}

async fn resolves_to(host: &str, address: IpAddr) -> bool {
    let Ok(Ok(found)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await else { return false };

    // A connection within one machine may come from another of its loopback addresses.
    found.map(|one| one.ip().to_canonical()).any(|ip| ip == address || (ip.is_loopback() && address.is_loopback()))
}
