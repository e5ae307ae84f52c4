//! Connections between nodes: dialing, the handshake, authentication and authorization.

pub mod address_book;
pub mod dialer;
pub mod endpoints;
pub mod handshake;
pub mod listener;
pub mod peer_auth;
pub mod peer_identity;
pub mod protocol;
pub mod raft_client;
pub mod rpc;
pub mod security;
