//! The client of `Quorum.Identify`, which asks a controller for its identity and its view of the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use millrace_metadata::record::FeatureRange;
use millrace_metadata::{DirId, NodeId, features};
use millrace_rpc::pb::quorum_client::QuorumClient;
use millrace_rpc::{DecodeError, dir_id, levels_from_pb, levels_to_pb, pb, ranges_from_pb, ranges_to_pb};

use crate::options::ControllerOptions;
use crate::raft::codec::{peer_from_pb, peer_to_pb};
use crate::raft::{Peer, RaftId, raft_id};
use crate::transport::dialer::Dialer;
use crate::transport::rpc::{PROTOCOL, is_denied, reason};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A controller's address, and its expected node id if known.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub node: Option<NodeId>,
    pub host: String,
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "{node} at {}:{}", self.host, self.port),
            None => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// The configured voters, or else the bootstrap servers.
pub fn addresses(options: &ControllerOptions) -> Vec<Address> {
    let voters = options.voters.iter().map(|v| Address { node: Some(v.node_id), host: v.host.clone(), port: v.port });
    let servers = options.bootstrap.iter().map(|(host, port)| Address { node: None, host: host.clone(), port: *port });
    if options.voters.is_empty() { servers.collect() } else { voters.collect() }
}

/// A controller's response to `Identify`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    pub node: NodeId,
    pub dir: DirId,
    /// Empty until one is agreed.
    pub cluster_id: String,
    pub configured_cluster_id: String,
    pub pristine: bool,
    pub may_be_rolled_back: bool,
    pub nodes: BTreeMap<RaftId, Peer>,
    pub voters: BTreeSet<RaftId>,
    pub leader: Option<RaftId>,
    /// Term and index of its last log entry.
    pub last: (u64, u64),
    /// The feature levels that it supports.
    pub features: Vec<FeatureRange>,
    /// The cluster's finalized feature levels, as far as it knows them.
    pub levels: BTreeMap<String, i16>,
}

impl PeerInfo {
    pub fn id(&self) -> RaftId {
        raft_id(self.node, self.dir)
    }

    fn from_pb(info: pb::IdentifyResponse) -> Result<PeerInfo, DecodeError> {
        Ok(PeerInfo {
            node: info.node_id,
            dir: dir_id(&info.dir)?,
            cluster_id: info.cluster_id,
            configured_cluster_id: info.configured_cluster_id,
            pristine: info.pristine,
            may_be_rolled_back: info.may_be_rolled_back,
            nodes: peers_from_pb(info.nodes)?,
            voters: info.voters.into_iter().collect(),
            leader: (info.leader != 0).then_some(info.leader),
            last: (info.last_term, info.last_index),
            features: if info.features.is_empty() {
                features::ranges(features::LEGACY_TABLE)
            } else {
                ranges_from_pb(info.features)?
            },
            levels: levels_from_pb(info.levels)?,
        })
    }

    pub fn to_pb(&self, term: u64) -> pb::IdentifyResponse {
        pb::IdentifyResponse {
            node_id: self.node,
            dir: self.dir.0.to_vec(),
            cluster_id: self.cluster_id.clone(),
            configured_cluster_id: self.configured_cluster_id.clone(),
            pristine: self.pristine,
            may_be_rolled_back: self.may_be_rolled_back,
            nodes: self.nodes.values().map(peer_to_pb).collect(),
            voters: self.voters.iter().copied().collect(),
            leader: self.leader.unwrap_or_default(),
            term,
            last_term: self.last.0,
            last_index: self.last.1,
            protocol: PROTOCOL,
            features: ranges_to_pb(&self.features),
            levels: levels_to_pb(&self.levels),
        }
    }
}

/// Derives each Raft id from the peer, and ignores the one in the message.
pub fn peers_from_pb(voters: Vec<pb::Voter>) -> Result<BTreeMap<RaftId, Peer>, DecodeError> {
    let mut peers = BTreeMap::new();
    for voter in voters {
        let peer = peer_from_pb(voter)?;
        peers.insert(raft_id(peer.controller, peer.dir), peer);
    }
    Ok(peers)
}

/// Why a controller was not identified, as a short reason for log lines. The request changes nothing.
#[derive(Debug, Clone, thiserror::Error)]
pub enum IdentifyError {
    #[error("invalid address")]
    InvalidAddress,
    #[error("no response")]
    TimedOut,
    /// The connection, including TLS, or the service failed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Denied(String),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("node {0} responds at that address; correct the address")]
    WrongNode(NodeId),
    #[error("its directory id has changed")]
    WrongDirectory,
}

impl From<tonic::Status> for IdentifyError {
    fn from(status: tonic::Status) -> IdentifyError {
        let why = reason(&status);
        if is_denied(&status) { IdentifyError::Denied(why) } else { IdentifyError::Unavailable(why) }
    }
}

/// Identifies the controller at `address`.
pub async fn identify(dialer: &Dialer, address: &Address) -> Result<PeerInfo, IdentifyError> {
    let channel = dialer.channel(&address.host, address.port).ok_or(IdentifyError::InvalidAddress)?;
    let mut client = QuorumClient::new(channel);
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.identify(pb::Blank {})).await;
    let response = response.map_err(|_| IdentifyError::TimedOut)??;
    let info = PeerInfo::from_pb(response.into_inner())?;
    match address.node {
        Some(node) if node != info.node => Err(IdentifyError::WrongNode(info.node)),
        _ => Ok(info),
    }
}

/// Identifies all addresses concurrently, and returns the results in the same order.
pub async fn identify_all(dialer: &Dialer, addresses: &[Address]) -> Vec<(Address, Result<PeerInfo, IdentifyError>)> {
    let requests = addresses.iter().map(async |address| (address.clone(), identify(dialer, address).await));
    futures::future::join_all(requests).await
}

/// Describes each controller that did not respond, with the reason.
pub fn missing(round: &[(Address, Result<PeerInfo, IdentifyError>)]) -> Vec<String> {
    let mut absent = Vec::new();
    for (address, info) in round {
        if let Err(why) = info {
            absent.push(format!("controller {address} ({why})"));
        }
    }
    absent
}
