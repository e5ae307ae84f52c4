//! Keeps a copy of a quorum away from its original. Both have the same ids, and the copy's log has the original's
//! addresses. Only `controller.quorum.voters` overrides those.
//!
//! Copied files are recognized by their birth times. A volume snapshot is recognized only while its original runs.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_kv::Kv;
use millrace_metadata::VoterAddress;
use openraft::EntryPayload;

use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::identify::{Address, identify};
use crate::quorum::identity::{self, Identity};
use crate::raft::log::Log;
use crate::raft::log::origin::Origin;
use crate::raft::{Peer, snapshot};

/// The name of a node that has just started may not resolve yet.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The entry that `controller.quorum.voters` needs if the log is a copy of a single controller at another address.
///
/// # Errors
/// The log is a copy of one of several controllers, and this node would contact their originals.
pub async fn moved_voter(kv: Arc<dyn Kv>, options: &ControllerOptions) -> Result<Option<VoterAddress>, StartError> {
    let has_copied_files = Origin::read(&options.dir, false).may_be_rolled_back();
    if !has_copied_files && options.listener.is_none() {
        return Ok(None);
    }

    let Some(identity) = identity::load(&*kv, options)? else { return Ok(None) };
    let members = tokio::task::spawn_blocking(move || stored_members(&*kv)).await;
    let members = members.map_err(|error| StartError::Raft(error.to_string()))?;
    // Opening the log reports the error.
    let Ok(members) = members else { return Ok(None) };
    if members.is_empty() || has_other_voters(&members, options).await {
        return Ok(None);
    }

    let original = running_original(&members, &identity, options).await;
    if let Some(original) = original.as_ref().filter(|_| members.len() > 1) {
        return Err(StartError::OriginalRuns {
            dir: options.dir.display().to_string(),
            original: original.to_string(),
        });
    }

    let is_copy = has_copied_files || original.is_some();
    if is_copy && options.voters.is_empty() { compare_addresses(&members, options) } else { Ok(None) }
}

/// The members of the last configuration in the log. Blocks on the disk.
fn stored_members(kv: &dyn Kv) -> io::Result<Vec<Peer>> {
    let snapshot = snapshot::load_meta(kv)?;
    let next = snapshot.as_ref().map_or(0, |(index, _)| index + 1);
    let mut membership = snapshot.map(|(_, meta)| meta.last_membership.membership().clone()).unwrap_or_default();

    Log::scan_disk(kv, next, |entry| {
        if let EntryPayload::Membership(changed) = entry.payload {
            membership = changed;
        }
    })?;
    Ok(membership.nodes().map(|(_, peer)| peer.clone()).collect())
}

/// Whether `controller.quorum.voters` is set, and names no stored address, not even by another name.
async fn has_other_voters(members: &[Peer], options: &ControllerOptions) -> bool {
    let is_stored =
        |voter: &VoterAddress| members.iter().any(|peer| peer.host == voter.host && peer.port == voter.port);
    if options.voters.is_empty() || options.voters.iter().any(is_stored) {
        return false;
    }

    let stored = join_all(members.iter().map(|peer| resolve(&peer.host, peer.port)));
    let configured = join_all(options.voters.iter().map(|voter| resolve(&voter.host, voter.port)));
    let (stored, configured) = tokio::join!(stored, configured);
    !stored.concat().iter().any(|address| configured.iter().any(|voter| voter.contains(address)))
}

/// Empty if the name does not resolve in time.
async fn resolve(host: &str, port: u16) -> Vec<SocketAddr> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, port))).await {
        Ok(Ok(addresses)) => addresses.collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// This controller's stored address, if another process with its ids responds there.
async fn running_original(members: &[Peer], identity: &Identity, options: &ControllerOptions) -> Option<Address> {
    let is_own = |peer: &&Peer| peer.controller == identity.node_id && peer.dir == identity.dir;
    let stored = members.iter().find(is_own).filter(|peer| peer.port != 0)?;

    // This node does not serve its listener yet, so a request to it would only time out.
    let listener = options.listener.as_ref()?.local_addr().ok()?;
    let resolved = resolve(&stored.host, stored.port).await;
    if resolved.is_empty() || resolved.iter().any(|address| accepts(listener, *address)) {
        return None;
    }

    let address = Address { node: Some(identity.node_id), host: stored.host.clone(), port: stored.port };
    let found = identify(&options.address_book().dialer, &address).await.ok()?;
    (found.dir == identity.dir).then_some(address)
}

/// Whether a connection to `address` arrives at `listener`.
fn accepts(listener: SocketAddr, address: SocketAddr) -> bool {
    if listener.ip().is_unspecified() {
        // Only an address of this machine can be bound.
        return listener.port() == address.port() && UdpSocket::bind((address.ip(), 0)).is_ok();
    }
    listener == address
}

fn compare_addresses(members: &[Peer], options: &ControllerOptions) -> Result<Option<VoterAddress>, StartError> {
    let reachable = members.iter().filter(|peer| peer.port != 0);
    let stored = Vec::from_iter(reachable.map(|peer| (peer.host.clone(), peer.port)));
    let mut configured = options.bootstrap.iter().chain(&options.advertised);
    if stored.is_empty() || configured.any(|address| stored.contains(address)) {
        return Ok(None);
    }

    if members.iter().all(|peer| peer.controller == options.node_id) {
        let advertised = options.advertised.clone().filter(|(_, port)| *port != 0);
        return Ok(advertised.map(|(host, port)| VoterAddress { node_id: options.node_id, host, port }));
    }

    let stored = Vec::from_iter(members.iter().map(|peer| format!("{}@{}:{}", peer.controller, peer.host, peer.port)));
    Err(StartError::MovedCopy { dir: options.dir.display().to_string(), stored: stored.join(",") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: &str) -> (String, u16) {
        (host.to_owned(), 9093)
    }

    fn compare(stored: &[&str], bootstrap: &[&str], advertised: &str) -> Result<Option<VoterAddress>, StartError> {
        let mut members = Vec::new();
        for (controller, host) in (1..).zip(stored) {
            let (host, port) = address(host);
            members.push(Peer { controller, host, port, ..Peer::default() });
        }

        let options = ControllerOptions {
            bootstrap: bootstrap.iter().copied().map(address).collect(),
            advertised: Some(address(advertised)),
            ..ControllerOptions::new(1, "memory")
        };
        compare_addresses(&members, &options)
    }

    #[test]
    fn a_listener_accepts_its_own_address_or_any_of_this_machine() {
        for (listener, address, expected) in [
            ("127.0.0.1:9093", "127.0.0.1:9093", true),
            ("127.0.0.1:9093", "127.0.0.2:9093", false),
            ("0.0.0.0:9093", "127.0.0.2:9093", true),
            ("0.0.0.0:9093", "127.0.0.1:9094", false),
            ("0.0.0.0:9093", "192.0.2.77:9093", false),
        ] {
            assert_eq!(accepts(listener.parse().unwrap(), address.parse().unwrap()), expected, "{listener} {address}");
        }
    }

    #[test]
    fn a_copy_has_moved_if_its_settings_name_no_stored_address() {
        assert_eq!(compare(&[], &["a"], "a").unwrap(), None);
        assert_eq!(compare(&["a", "b"], &["b"], "guess").unwrap(), None);
        assert_eq!(compare(&["a", "b"], &["alias"], "a").unwrap(), None);

        assert_eq!(compare(&["a"], &["x"], "x").unwrap().unwrap().host, "x");
        assert_eq!(compare(&["a"], &[], "x").unwrap().unwrap().host, "x");
        assert!(matches!(compare(&["a", "b"], &["x", "y"], "x"), Err(StartError::MovedCopy { .. })));
    }
}
