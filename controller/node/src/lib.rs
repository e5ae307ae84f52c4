//! The controller: replicates the cluster's metadata with Raft. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod backup;
mod client;
mod clock;
mod compat;
mod controller;
mod error;
mod leader;
mod link;
mod options;
mod quorum;
mod raft;
mod server;
#[cfg(test)]
mod tests;
mod transport;

#[doc(hidden)]
pub use crate::compat::*;
pub use backup::{check_metadata_size, encode_metadata, export_metadata, export_records, import_metadata};
pub use client::heartbeat::{HeartbeatResponse, HeartbeatSession};
pub use client::metadata_follower::RemoteOptions;
pub use clock::Clock;
pub use controller::Controller;
pub use error::StartError;
pub use link::ControllerLink;
pub use options::{ControllerOptions, PeriodicTaskOptions};
pub use quorum::describe::{QuorumInfo, Voter};
pub use quorum::recovery::{QuorumRecovery, RecoveryError};
pub use quorum::voter_change::{NewVoter, VoterId};
pub use transport::dialer::Dialer;
pub use transport::protocol::{ClientConnection, SniffedStream};
pub use transport::security::{Caller, NodeAuthorizer, NodeSasl, NodeTls, SaslExchange, SaslStep};
