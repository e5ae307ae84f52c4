//! Detects the death of the active controller's process without waiting for its lease. A broken connection followed by
//! a refused one proves that the process is gone. A leader that is only silent keeps its lease until the election
//! timeout. Dead brokers are detected in `leader/broker_liveness.rs`.
//!
//! A voter with this proof starts an election at once. A voter that receives the vote request probes the leader itself
//! before it ignores the lease (`server/raft_service.rs`). The lease only keeps elections rare; the safety of committed
//! entries does not depend on it.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use millrace_rpc::pb;
use millrace_rpc::pb::quorum_client::QuorumClient;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::quorum::identify::{Address, identify};
use crate::quorum::leader_info::LeaderInfo;
use crate::quorum::vote_gate::VoteGate;
use crate::raft::log::Log;
use crate::raft::{Peer, Raft, RaftId};
use crate::transport::address_book::AddressBook;
use crate::transport::rpc::addressed;

/// How long an address may take to accept or refuse a connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// A dying process closes its sockets one by one, so probe until its listener must be closed too.
const PROBES: usize = 6;
const PROBE_INTERVAL: Duration = Duration::from_millis(15);
/// Backoff before reconnecting to the leader.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);
/// Election attempts before falling back to the election timeout.
const CAMPAIGNS: u32 = 4;
/// The backoff between one voter's attempts, and the offset between voters.
const CAMPAIGN_BACKOFF: Duration = Duration::from_millis(250);
const STAGGER: Duration = Duration::from_millis(80);

/// Whether the address refuses connections, which proves that the process is gone.
pub async fn refuses_connections(host: &str, port: u16) -> bool {
    for _ in 0..PROBES {
        match tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect((host, port))).await {
            Ok(Err(error)) => return error.kind() == ErrorKind::ConnectionRefused,
            Err(_) => return false,
            Ok(Ok(_)) => tokio::time::sleep(PROBE_INTERVAL).await,
        }
    }
    false
}

/// Monitors the current leader.
pub struct FailureDetector {
    pub raft: Raft,
    pub cluster: Arc<str>,
    pub leader_info: watch::Receiver<LeaderInfo>,
    pub address_book: AddressBook,
    pub log: Log,
    pub vote_gate: VoteGate,
}

impl FailureDetector {
    /// Runs until the controller stops.
    pub async fn run(mut self) {
        let me = *self.raft.node_id();
        loop {
            let active = self.leader_info.borrow_and_update().active().map(|(id, peer)| (id, peer.clone()));
            let Some((leader, peer)) = active.filter(|(id, _)| *id != me) else {
                if self.leader_info.changed().await.is_err() {
                    return;
                }
                continue;
            };

            let (host, port) = self.address_book.address_of(&peer);
            let mut leader_info = self.leader_info.clone();
            tokio::select! {
                () = self.wait_for_disconnect(leader, host, port) => {}
                deposed = leader_info.wait_for(|s| s.leader != Some(leader)) => {
                    if deposed.is_err() {
                        return;
                    }
                    continue;
                }
            }

            if self.vote_gate.admits(self.log.last()) && refuses_connections(host, port).await {
                self.campaign(leader, &peer).await;
            }
            tokio::time::sleep(RECONNECT_BACKOFF).await;
        }
    }

    /// Returns when the connection to the leader breaks.
    async fn wait_for_disconnect(&self, leader: RaftId, host: &str, port: u16) {
        let Some(channel) = self.address_book.dialer.channel(host, port) else { return };
        let mut client = QuorumClient::new(channel);
        if let Ok(stream) = client.pulse(addressed(pb::Blank {}, &self.cluster, leader)).await {
            let mut stream = stream.into_inner();
            while let Ok(Some(pb::Blank {})) = stream.message().await {}
        }
    }

    /// Whether another voter has entries that this one lacks.
    async fn is_behind(&self, dead: RaftId) -> bool {
        let others: Vec<Address> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let membership = now.membership_config.membership();
            let others = membership.voter_ids().filter(|id| *id != dead && *id != now.id);
            let peers = others.filter_map(|id| membership.get_node(&id));
            peers.map(|peer| self.address_of(peer)).collect()
        };

        let theirs = futures::future::join_all(others.iter().map(|address| self.last_entry_of(address))).await;
        theirs.into_iter().any(|last| last > self.log.last())
    }

    fn address_of(&self, peer: &Peer) -> Address {
        let (host, port) = self.address_book.address_of(peer);
        Address { node: Some(peer.controller), host: host.to_owned(), port }
    }

    /// The term and index of a voter's last entry. A voter that does not respond counts as empty.
    async fn last_entry_of(&self, address: &Address) -> (u64, u64) {
        match tokio::time::timeout(PROBE_TIMEOUT, identify(&self.address_book.dialer, address)).await {
            Ok(Ok(info)) => info.last,
            Ok(Err(_)) | Err(_) => (0, 0),
        }
    }

    /// Starts elections until there is a new leader. Voters are staggered, lowest id first.
    async fn campaign(&self, dead: RaftId, peer: &Peer) {
        let metrics = self.raft.metrics();
        let rank = {
            let now = metrics.borrow_watched();
            let mut voters: Vec<RaftId> = now.membership_config.membership().voter_ids().collect();
            voters.retain(|id| *id != dead);
            voters.sort_unstable();
            voters.iter().position(|id| *id == now.id)
        };
        let Some(rank) = rank.and_then(|rank| u32::try_from(rank).ok()) else { return };

        tracing::info!(controller = peer.controller, "the active controller's process has died");
        tokio::time::sleep(STAGGER * rank).await;
        for _ in 0..CAMPAIGNS {
            // A voter with a shorter log cannot win the other's vote, and would only disrupt the election.
            if self.is_behind(dead).await {
                tokio::time::sleep(CAMPAIGN_BACKOFF).await;
                continue;
            }
            if metrics.borrow_watched().current_leader.is_some_and(|leader| leader != dead) {
                return;
            }
            if self.raft.trigger().elect(false).await.is_err() {
                return;
            }
            tokio::time::sleep(CAMPAIGN_BACKOFF + STAGGER * rank).await;
        }
    }
}
