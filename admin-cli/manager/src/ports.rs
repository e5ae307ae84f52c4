//! Chooses TCP ports for workloads, which keep them across restarts.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

use crate::error::{Error, Result};

/// Below Linux's ephemeral ports, so that no outgoing connection takes a port while its process restarts.
const PORTS: Range<u16> = 12_000..20_000;

/// Returns a port that is free now and not in `taken`, and adds it to `taken`. The search starts at a random port, which
/// makes a collision with a stopped workload or another manager unlikely.
pub fn allocate(taken: &mut BTreeSet<u16>) -> Result<u16> {
    let first = rand::random_range(PORTS);
    let mut candidates = (first..PORTS.end).chain(PORTS.start..first);
    let port =
        candidates.find(|port| !taken.contains(port) && TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_ok());
    let port =
        port.ok_or_else(|| Error::Failed(format!("no port from {} to {} is free", PORTS.start, PORTS.end - 1)))?;
    taken.insert(port);
    Ok(port)
}
