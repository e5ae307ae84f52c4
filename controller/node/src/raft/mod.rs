//! The openraft integration: log storage, state machine, snapshots and encodings. Nothing here uses the network.

pub mod closable_kv;
pub mod codec;
pub mod config;
pub mod keys;
pub mod leadership;
pub mod log;
pub mod messages;
pub mod peer_activity;
pub mod recent_entries;
pub mod single_node;
pub mod snapshot;
pub mod snapshot_trigger;
pub mod state_machine;
mod types;

pub use types::{
    Applied, Entry, LeaderId, LogId, Membership, Peer, Proposal, RaftId, Snapshot, SnapshotMeta, StoredMembership,
    Types, Vote, controller_id, raft_id,
};

pub type Raft = openraft::Raft<Types, state_machine::StateMachine>;
