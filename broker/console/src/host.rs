//! What the console needs from the broker that serves it.

use std::net::SocketAddr;
use std::sync::Arc;

use millrace_client::ClientConfig;
use millrace_metadata::Image;
use millrace_security::sasl::Mechanism;

pub trait Host: Send + Sync {
    /// Settings for a client of the console's Kafka listener on behalf of `peer`, without credentials.
    fn client_config(&self, peer: SocketAddr) -> ClientConfig;

    /// Not filtered by ACLs: a page must first ask the cluster whether the user may describe what it shows.
    fn image(&self) -> Arc<Image>;

    /// Not filtered by ACLs either.
    fn counters(&self) -> Counters;
}

/// One broker's totals since it started.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Produce requests by duration: each bucket's upper bound in seconds, and its own count.
    pub produce_times: Vec<(f64, u64)>,
}

#[derive(Debug, Clone)]
pub struct Options {
    pub node_id: i32,
    /// Starts with a slash, and does not end with one.
    pub path: String,
    pub read_only: bool,
    /// Accepted in `Host` besides IP addresses and `localhost`. In lower case.
    pub hosts: Vec<String>,
    pub authentication: Authentication,
}

#[derive(Debug, Clone)]
pub enum Authentication {
    /// Users sign in with one of the listener's mechanisms.
    Sasl { mechanisms: Vec<Mechanism>, allow_without_tls: bool },
    /// The listener authenticates nobody. Browsers on this machine act as `User:ANONYMOUS`.
    Loopback,
    /// The listener authenticates by certificate, which the console cannot present for a user.
    Unavailable,
}

/// The browser's end of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Peer {
    pub address: SocketAddr,
    pub is_tls: bool,
}
