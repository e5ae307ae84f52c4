//! Allocates TCP ports to test processes that run concurrently.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

use anyhow::Context;

/// Below the ephemeral range, so that no outgoing connection takes a port before the broker binds it.
const PORTS: Range<u16> = 20_000..30_000;

/// A TCP port that is unused now, and that no other caller gets until this process ends.
pub fn free_port() -> anyhow::Result<u16> {
    let first = rand::random_range(PORTS);
    (first..PORTS.end).chain(PORTS.start..first).find(|port| reserve(*port)).context("no free port for a test")
}

/// The UDP port of the same number is the lock. It stays held while a broker restarts, and the kernel releases it.
fn reserve(port: u16) -> bool {
    let Ok(lock) = UdpSocket::bind(("127.0.0.1", port)) else { return false };
    let free = TcpListener::bind(("127.0.0.1", port)).is_ok();
    if free {
        std::mem::forget(lock);
    }
    free
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_once_and_can_be_bound() {
        let port = free_port().unwrap();
        assert!(!reserve(port));
        TcpListener::bind(("127.0.0.1", port)).unwrap();
    }
}
