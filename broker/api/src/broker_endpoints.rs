//! The broker addresses returned by Metadata, DescribeCluster and leader hints.
//!
//! Responses use the listener on which the client connected. A single broker returns the address that the client
//! dialed, unless `advertised.listeners` pins one, so clients behind a port mapping work without configuration. In a
//! cluster all brokers must return the registered address, because clients drop a connection when its broker's address
//! changes.

use std::net::IpAddr;

use millrace_controller::Controller;
use millrace_metadata::VoterAddress;
use millrace_metadata::ids::NodeId;
use millrace_metadata::image::{BrokerImage, Image};

use crate::{Cx, NodeCx};

/// A node's endpoint on one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// Host name or IP address.
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// Unfenced brokers that have the client's listener, by ascending id.
pub fn live(cx: &Cx, image: &Image) -> Vec<Node> {
    image.live_brokers().filter_map(|broker| node(cx, image, broker)).collect()
}

/// As [`live`], but this broker if there is none. After a Metadata response without brokers, librdkafka closes all its
/// connections and may never open another.
pub fn live_or_own(cx: &Cx, image: &Image) -> Vec<Node> {
    let mut nodes = live(cx, image);
    if nodes.is_empty() {
        nodes.extend(image.broker(cx.broker.node_id).and_then(|broker| node(cx, image, broker)));
    }
    nodes
}

/// All brokers that have the client's listener, including fenced ones, by ascending id.
pub fn registered(cx: &Cx, image: &Image) -> Vec<Node> {
    image.brokers().filter_map(|broker| node(cx, image, broker)).collect()
}

/// The given broker, if it is unfenced and has the client's listener.
pub fn live_one(cx: &Cx, image: &Image, id: NodeId) -> Option<Node> {
    image.broker(id).filter(|broker| !broker.fenced).and_then(|broker| node(cx, image, broker))
}

/// The controllers' endpoints on the controller listener, by ascending id. Empty on a node without a controller.
pub fn controllers(cx: &NodeCx) -> Vec<Node> {
    let addresses = cx.node().controller().controller().map(Controller::addresses).unwrap_or_default();
    let node = |VoterAddress { node_id: id, host, port }| {
        // The listener of a single controller may have an ephemeral port.
        let port = if port == 0 && id == cx.node().id() { cx.conn.local_addr.port() } else { port };
        (port != 0).then_some(Node { id, host, port: i32::from(port), rack: None, fenced: false })
    };
    addresses.into_iter().filter_map(node).collect()
}

fn node(cx: &Cx, image: &Image, broker: &BrokerImage) -> Option<Node> {
    let endpoint = broker.endpoint(&cx.conn.listener)?;
    let single_broker = broker.id == cx.broker.node_id && image.brokers().nth(1).is_none();
    let (host, port) = if single_broker && !cx.broker.is_address_pinned(&cx.conn.listener) {
        (dialed_host(cx, &endpoint.host), cx.conn.local_addr.port())
    } else {
        (endpoint.host.clone(), endpoint.port)
    };
    Some(Node { id: broker.id, host, port: i32::from(port), rack: broker.rack.clone(), fenced: broker.fenced })
}

/// The host that the client dialed. With TLS it must be a name in the certificate, so the local IP address is not used.
fn dialed_host(cx: &Cx, registered: &str) -> String {
    match cx.conn.server_name() {
        Some(name) => name.to_owned(),
        None if cx.broker.security.tls.get(&cx.conn.listener).is_some() => registered.to_owned(),
        None => printable(cx.conn.local_addr.ip()),
    }
}

/// Formats an IP address, printing IPv4-mapped IPv6 addresses as IPv4.
fn printable(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_addresses_are_shown_as_ipv4() {
        assert_eq!(printable("::ffff:10.1.2.3".parse().unwrap()), "10.1.2.3");
        assert_eq!(printable("::1".parse().unwrap()), "::1");
    }
}
