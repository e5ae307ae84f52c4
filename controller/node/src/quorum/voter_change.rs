//! Requests to change the quorum's membership (KIP-853), and the RPC that sends them to the leader.

use std::time::Duration;

use millrace_metadata::{ApiError, DirId, ErrorCode, NodeId};
use millrace_rpc::pb::quorum_client::QuorumClient;
use millrace_rpc::{DecodeError, dir_id, error_from_pb, pb};

use crate::raft::codec::{peer_from_pb, peer_to_pb};
use crate::raft::{Peer, RaftId};
use crate::transport::dialer::Dialer;
use crate::transport::rpc::addressed;

/// The default and maximum timeout of a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Identifies a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoterId {
    pub id: NodeId,
    pub dir: DirId,
}

/// A voter to add, and its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewVoter {
    pub id: NodeId,
    /// Id of its metadata directory.
    pub dir: DirId,
    pub host: String,
    pub port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Join as an observer, or update the address.
    Observe(Peer),
    /// Replace the voter that has the same controller id and lost its directory.
    Replace(Peer),
    Add(Peer),
    Remove(VoterId),
}

/// A membership change and its timeout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub kind: Kind,
    pub limit: Duration,
}

impl Change {
    pub fn new(kind: Kind) -> Change {
        Change { kind, limit: CHANGE_TIMEOUT }
    }

    pub fn add(voter: NewVoter, limit: Duration) -> Change {
        let NewVoter { id, dir, host, port } = voter;
        Change { kind: Kind::Add(Peer { controller: id, dir, host, port }), limit }
    }

    pub fn to_pb(&self) -> pb::QuorumChange {
        use pb::quorum_change::Kind as P;
        let kind = match &self.kind {
            Kind::Observe(peer) => P::Observe(peer_to_pb(peer)),
            Kind::Replace(peer) => P::Replace(peer_to_pb(peer)),
            Kind::Add(peer) => P::Add(peer_to_pb(peer)),
            Kind::Remove(VoterId { id, dir }) => P::Remove(pb::VoterKey { controller_id: *id, dir: dir.0.to_vec() }),
        };
        let timeout_ms = u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX);
        pb::QuorumChange { kind: Some(kind), timeout_ms }
    }

    pub fn from_pb(change: pb::QuorumChange) -> Result<Change, DecodeError> {
        use pb::quorum_change::Kind as P;
        let kind = match change.kind.ok_or(DecodeError::Unknown("kind of change"))? {
            P::Observe(voter) => Kind::Observe(peer_from_pb(voter)?),
            P::Replace(voter) => Kind::Replace(peer_from_pb(voter)?),
            P::Add(voter) => Kind::Add(peer_from_pb(voter)?),
            P::Remove(key) => Kind::Remove(VoterId { id: key.controller_id, dir: dir_id(&key.dir)? }),
        };
        let limit = if change.timeout_ms == 0 { CHANGE_TIMEOUT } else { Duration::from_millis(change.timeout_ms) };
        Ok(Change { kind, limit: limit.min(CHANGE_TIMEOUT) })
    }
}

/// Sends a change to the leader at `address`.
pub async fn send(
    dialer: &Dialer,
    cluster: &str,
    leader: RaftId,
    address: (&str, u16),
    change: &Change,
) -> Result<(), ApiError> {
    let channel = dialer.channel(address.0, address.1).ok_or(ErrorCode::NotController)?;
    let mut client = QuorumClient::new(channel);
    let sent = tokio::time::timeout(change.limit, client.change(addressed(change.to_pb(), cluster, leader))).await;
    let response = sent.map_err(|_| timed_out())?.map_err(|status| match status.code() {
        // Rejected before execution: the address no longer belongs to that leader.
        tonic::Code::PermissionDenied => ApiError::from(ErrorCode::NotController),
        _ => ApiError::new(ErrorCode::RequestTimedOut, format!("The active controller was lost: {}", status.message())),
    })?;
    match response.into_inner().error {
        None => Ok(()),
        Some(error) => {
            Err(error_from_pb(error).unwrap_or_else(|e| ApiError::new(ErrorCode::UnknownServerError, e.to_string())))
        }
    }
}

pub(super) fn timed_out() -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, "The quorum did not commit the change in time.")
}
