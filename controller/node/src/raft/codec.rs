//! Converts Raft's types to and from protobuf. Stored values start with a version byte.

use std::collections::BTreeMap;
use std::io;

use millrace_rpc::{DecodeError, dir_id, pb, records_from_pb, records_to_pb};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderId;

use crate::raft::{
    Entry, LeaderId, LogId, Membership, Peer, Proposal, RaftId, SnapshotMeta, StoredMembership, Vote, raft_id,
};

/// Reports a corrupt row, or one from a newer version, as a Raft storage error.
pub fn unreadable(what: &str, error: &DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what} in the controller's store: {error}"))
}

pub fn log_id_to_pb(id: &LogId) -> pb::LogId {
    pb::LogId { term: id.committed_leader_id().term, index: id.index() }
}

pub fn log_id_from_pb(id: &pb::LogId) -> LogId {
    // A committed leader id keeps only the term.
    LogId::new(LeaderId::new(id.term, 0).to_committed(), id.index)
}

pub fn vote_to_pb(vote: &Vote) -> pb::Vote {
    pb::Vote { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
}

pub fn vote_from_pb(vote: &pb::Vote) -> Vote {
    Vote { leader_id: LeaderId::new(vote.term, vote.node), committed: vote.committed }
}

pub fn peer_to_pb(peer: &Peer) -> pb::Voter {
    node_to_pb(raft_id(peer.controller, peer.dir), peer)
}

pub fn node_to_pb(id: RaftId, peer: &Peer) -> pb::Voter {
    pb::Voter {
        node: id,
        controller_id: peer.controller,
        dir: peer.dir.0.to_vec(),
        host: peer.host.clone(),
        port: peer.port.into(),
    }
}

pub fn peer_from_pb(voter: pb::Voter) -> Result<Peer, DecodeError> {
    let port = u16::try_from(voter.port).map_err(|_| DecodeError::Unknown("port"))?;
    Ok(Peer { controller: voter.controller_id, dir: dir_id(&voter.dir)?, host: voter.host, port })
}

pub fn nodes_from_pb(nodes: Vec<pb::Voter>) -> Result<BTreeMap<RaftId, Peer>, DecodeError> {
    nodes.into_iter().map(|voter| Ok((voter.node, peer_from_pb(voter)?))).collect()
}

pub fn membership_to_pb(membership: &Membership) -> pb::Membership {
    let configs = membership.get_joint_config().iter();
    pb::Membership {
        configs: configs.map(|set| pb::NodeSet { nodes: set.iter().copied().collect() }).collect(),
        nodes: membership.nodes().map(|(id, peer)| node_to_pb(*id, peer)).collect(),
    }
}

pub fn membership_from_pb(membership: pb::Membership) -> Result<Membership, DecodeError> {
    let nodes = nodes_from_pb(membership.nodes)?;
    let configs = membership.configs.into_iter().map(|set| set.nodes.into_iter().collect()).collect();
    if nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|e| DecodeError::Malformed(e.to_string()))
}

pub fn stored_membership_to_pb(stored: &StoredMembership) -> pb::StoredMembership {
    pb::StoredMembership {
        log_id: stored.log_id().as_ref().map(log_id_to_pb),
        membership: Some(membership_to_pb(stored.membership())),
    }
}

pub fn stored_membership_from_pb(stored: pb::StoredMembership) -> Result<StoredMembership, DecodeError> {
    let membership = stored.membership.map(membership_from_pb).transpose()?.unwrap_or_default();
    Ok(StoredMembership::new(stored.log_id.as_ref().map(log_id_from_pb), membership))
}

pub fn snapshot_meta_to_pb(meta: &SnapshotMeta) -> pb::SnapshotMeta {
    pb::SnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_pb),
        membership: Some(stored_membership_to_pb(&meta.last_membership)),
    }
}

pub fn snapshot_meta_from_pb(meta: pb::SnapshotMeta) -> Result<SnapshotMeta, DecodeError> {
    let membership = meta.membership.ok_or(DecodeError::Unknown("membership"))?;
    Ok(SnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_from_pb),
        last_membership: stored_membership_from_pb(membership)?,
    })
}

pub fn entry_to_pb(entry: &Entry) -> pb::Entry {
    let payload = match &entry.payload {
        EntryPayload::Blank => pb::entry::Payload::Blank(pb::Blank {}),
        EntryPayload::Normal(proposal) => pb::entry::Payload::Proposal(pb::Proposal {
            term: proposal.term,
            records: records_to_pb(proposal.records.iter()),
        }),
        EntryPayload::Membership(membership) => pb::entry::Payload::Membership(membership_to_pb(membership)),
    };
    pb::Entry { log_id: Some(log_id_to_pb(&entry.log_id)), payload: Some(payload) }
}

pub fn entry_from_pb(entry: pb::Entry) -> Result<Entry, DecodeError> {
    let log_id = log_id_from_pb(&entry.log_id.ok_or(DecodeError::Unknown("log id"))?);
    let payload = match entry.payload.ok_or(DecodeError::Unknown("kind of log entry"))? {
        pb::entry::Payload::Blank(pb::Blank {}) => EntryPayload::Blank,
        pb::entry::Payload::Proposal(p) => {
            EntryPayload::Normal(Proposal { term: p.term, records: records_from_pb(p.records)?.into() })
        }
        pb::entry::Payload::Membership(m) => EntryPayload::Membership(membership_from_pb(m)?),
    };
    Ok(Entry::new(log_id, payload))
}
