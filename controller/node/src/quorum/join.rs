//! Keeps this controller in the quorum: searches for a lost leader, joins as an observer, requests a vote, reports a
//! changed address, and logs which controllers it is waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::features::{Feature, unknown_level};
use millrace_metadata::{ApiError, DirId, Image, NodeId};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::StartError;
use crate::quorum::bootstrap::LOG_INTERVAL;
use crate::quorum::identify::{Address, IdentifyError, PeerInfo, identify_all, missing};
use crate::quorum::membership::MembershipManager;
use crate::quorum::stopped_observers::StoppedObservers;
use crate::quorum::superseded::successor;
use crate::quorum::voter_change::{Change, Kind, send};
use crate::raft::log::Log;
use crate::raft::peer_activity::PeerActivity;
use crate::raft::{Membership, Peer, RaftId, raft_id};
use crate::transport::address_book::AddressBook;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Leader silence after which this controller searches for the leader.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a quorum recovery removed this voter, and it has not returned yet.
pub fn is_lost_voter(image: &Image, id: NodeId) -> bool {
    image.controller(id).is_some_and(|registered| registered.dir == DirId::LOST)
}

/// Names the remedy if so many voters run with a new directory that the rest cannot elect a leader.
fn report_emptied_voters<'a>(membership: &Membership, peers: impl Iterator<Item = &'a PeerInfo>) {
    let running: Vec<&PeerInfo> = peers.collect();
    let voters: Vec<&Peer> = membership.voter_ids().filter_map(|id| membership.get_node(&id)).collect();
    let emptied = voters.iter().filter(|voter| is_emptied(voter, &running)).count();

    if emptied > 0 && emptied * 2 >= voters.len() {
        tracing::warn!(
            "{emptied} of {} voters run without their metadata; if they were restored from a backup, restore this node too; otherwise put their disks back, or stop this node and run `millrace storage recover-quorum`",
            voters.len()
        );
    }
}

fn is_emptied(voter: &Peer, running: &[&PeerInfo]) -> bool {
    running.iter().any(|peer| peer.node == voter.controller && peer.dir != voter.dir)
}

/// The background task that maintains this controller's membership.
pub struct QuorumJoiner {
    pub members: MembershipManager,
    pub activity: Arc<PeerActivity>,
    pub log: Log,
    /// This controller. The address is empty if no other node connects to it.
    pub me: Peer,
    /// Whether `controller.quorum.voters` sets this address, which then replaces the one in the membership.
    pub is_pinned: bool,
    pub addresses: Vec<Address>,
    pub address_book: AddressBook,
    pub auto_join: bool,
    /// The features that this binary supports.
    pub features: &'static [Feature],
    /// Fails the startup when this controller can never join the quorum.
    pub fatal_error: Option<oneshot::Sender<StartError>>,
}

impl QuorumJoiner {
    fn id(&self) -> RaftId {
        raft_id(self.me.controller, self.me.dir)
    }

    /// Runs until the task is aborted.
    pub async fn run(mut self) {
        let mut next_log_at = Instant::now() + LOG_INTERVAL;
        let mut stopped_observers = StoppedObservers::default();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let (leader, membership) = {
                let metrics = self.members.raft.metrics();
                let now = metrics.borrow_watched();
                (now.current_leader, now.membership_config.membership().clone())
            };
            let should_log = Instant::now() >= next_log_at;
            if should_log {
                next_log_at = Instant::now() + LOG_INTERVAL;
            }

            let leads = leader == Some(self.id());
            let silent = if leads { self.silent_members(&membership) } else { BTreeMap::new() };
            let silent_observers = membership.non_write_voter_ids().filter(|id| silent.contains_key(id)).collect();
            let round = identify_all(&self.address_book.dialer, &Vec::from_iter(silent.into_values())).await;
            if leads && self.stop_if_superseded(&round).await {
                return;
            }
            stopped_observers.update(&self.members, silent_observers).await;

            match leader {
                Some(leader) if leads || self.activity.leader_seen_within(SILENCE_TIMEOUT) => {
                    self.maintain(leader, &membership, should_log).await;
                }
                Some(_) | None => self.search(&membership, should_log).await,
            }
        }
    }

    /// The members that do not acknowledge this leader's heartbeats.
    fn silent_members(&self, membership: &Membership) -> BTreeMap<RaftId, Address> {
        let heartbeats = self.members.raft.metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let mut silent = BTreeMap::new();
        for (id, peer) in membership.nodes().filter(|(id, _)| **id != self.id()) {
            let acknowledged = heartbeats.get(id).and_then(Option::as_ref);
            if acknowledged.is_none_or(|at| at.elapsed() > SILENCE_TIMEOUT) {
                let (host, port) = self.address_book.address_of(peer);
                silent.insert(*id, Address { node: Some(peer.controller), host: host.to_owned(), port });
            }
        }
        silent
    }

    /// Stops Raft, and with it the node, if a peer belongs to a quorum that has replaced this one.
    async fn stop_if_superseded(&self, round: &[(Address, Result<PeerInfo, IdentifyError>)]) -> bool {
        // An emptied controller that is copying the new quorum's log has its old entries first, but follows its leader.
        let vote = self.members.raft.metrics().borrow_watched().vote;
        let followed_term = if vote.committed { vote.leader_id.term } else { 0 };
        let (last_term, _) = self.log.last();
        let Some(successor) = successor(round, &self.members.cluster, last_term.max(followed_term)) else {
            return false;
        };

        tracing::error!(
            "controller {successor} belongs to a recovered quorum that replaces this one, so this node stops; it joins that quorum at its next start, if its settings name that controller"
        );
        // An error means that Raft has already stopped.
        self.members.raft.shutdown().await.ok();
        true
    }

    async fn maintain(&self, leader: RaftId, membership: &Membership, should_log: bool) {
        let id = self.id();
        let is_leader = leader == self.id();
        let result = if is_leader && membership.get_joint_config().len() > 1 {
            self.members.finish_joint_change().await
        } else if is_leader || membership.voter_ids().any(|voter| voter == id) {
            self.update_address(leader, membership).await
        } else if membership.get_node(&id).is_some() {
            self.request_promotion(leader, membership, should_log).await
        } else {
            self.request_change(leader, membership, Kind::Observe(self.me.clone())).await
        };

        if let Err(error) = result
            && should_log
        {
            tracing::info!(error = %error.message, "failed to update this controller's quorum membership");
        }
    }

    async fn update_address(&self, leader: RaftId, membership: &Membership) -> Result<(), ApiError> {
        let known = membership.get_node(&self.id());
        let is_current = known.is_none_or(|known| *known == self.me || (known.port != 0 && !self.is_pinned));
        if is_current || self.me.port == 0 {
            return Ok(());
        }
        self.request_change(leader, membership, Kind::Observe(self.me.clone())).await
    }

    /// Promotes this observer to a voter, where that needs no operator decision.
    async fn request_promotion(
        &self,
        leader: RaftId,
        membership: &Membership,
        should_log: bool,
    ) -> Result<(), ApiError> {
        let named = self.address_book.static_voters.contains_key(&self.me.controller);
        let previous = membership.voter_ids().filter_map(|id| membership.get_node(&id));
        let previous = previous.into_iter().find(|voter| voter.controller == self.me.controller);
        let may_join = self.auto_join || is_lost_voter(&self.members.images.borrow(), self.me.controller);

        match previous {
            Some(_) if named => return self.request_change(leader, membership, Kind::Replace(self.me.clone())).await,
            None if may_join => return self.request_change(leader, membership, Kind::Add(self.me.clone())).await,
            Some(previous) if should_log => tracing::warn!(
                "controller {} is a voter with directory {}, but this directory is {}: if the old one is lost, remove the voter (kafka-metadata-quorum.sh remove-controller) and add this one (millrace cluster add-controller)",
                previous.controller,
                previous.dir,
                self.me.dir
            ),
            None if should_log => tracing::info!(
                "this controller is an observer; make it a voter with `millrace cluster add-controller {} --address {}:{}`, or set controller.quorum.auto.join.enable; if it was removed for good, take controller out of process.roles",
                self.me.controller,
                self.me.host,
                self.me.port
            ),
            Some(_) | None => {}
        }

        Ok(())
    }

    /// Asks the leader, local or remote, for a membership change.
    async fn request_change(&self, leader: RaftId, membership: &Membership, kind: Kind) -> Result<(), ApiError> {
        if leader == self.id() {
            return self.members.change(Change::new(kind)).await;
        }
        match membership.get_node(&leader) {
            Some(peer) => self.send_change(leader, peer, kind).await,
            None => Ok(()),
        }
    }

    async fn send_change(&self, leader: RaftId, peer: &Peer, kind: Kind) -> Result<(), ApiError> {
        let address = self.address_book.address_of(peer);
        send(&self.address_book.dialer, &self.members.cluster, leader, address, &Change::new(kind)).await
    }

    /// With no known leader, looks for a quorum that runs without this controller.
    async fn search(&mut self, membership: &Membership, should_log: bool) {
        let mut addresses: BTreeSet<Address> = self.addresses.iter().cloned().collect();
        for (_, peer) in membership.nodes().filter(|(_, peer)| peer.port != 0) {
            let (host, port) = self.address_book.address_of(peer);
            if !addresses.iter().any(|known| known.host == host && known.port == port) {
                addresses.insert(Address { node: Some(peer.controller), host: host.to_owned(), port });
            }
        }
        let me = self.id();
        addresses.retain(|address| address.node != Some(self.me.controller));
        let addresses: Vec<Address> = addresses.into_iter().collect();
        let round = identify_all(&self.address_book.dialer, &addresses).await;
        if self.stop_if_superseded(&round).await {
            return;
        }

        let peers: Vec<&PeerInfo> =
            round.iter().filter_map(|(_, info)| info.as_ref().ok()).filter(|s| s.id() != me).collect();
        let cluster = Arc::clone(&self.members.cluster);
        let (ours, foreign): (Vec<&PeerInfo>, Vec<&PeerInfo>) =
            peers.iter().partition(|info| info.cluster_id.is_empty() || info.cluster_id == *cluster);
        if let Some(found) = foreign.first() {
            self.report_wrong_cluster(found, foreign.len() == peers.len() && foreign.len() * 2 >= addresses.len());
        }
        if let Some(newer) = ours.iter().find_map(|info| unknown_level(self.features, &info.levels)) {
            self.fail(newer.into());
            return;
        }
        let leading = ours.iter().find_map(|info| {
            let leader = info.leader.filter(|leader| info.voters.contains(leader))?;
            Some((leader, info.nodes.get(&leader)?, info.nodes.contains_key(&me)))
        });
        match leading {
            Some((leader, peer, false)) => {
                let result = self.send_change(leader, peer, Kind::Observe(self.me.clone())).await;
                if let (Err(error), true) = (result, should_log) {
                    tracing::info!(error = %error.message, "failed to join the quorum as an observer");
                }
            }
            Some((leader, peer, true)) if should_log && leader != me => {
                let (host, port) = self.address_book.address_of(peer);
                tracing::warn!(
                    unreachable = missing(&round).join(", "),
                    "no contact with the active controller {} at {host}:{port}; check that it and a majority run, and the network to it in both directions",
                    peer.controller
                );
            }
            Some((_, _, true)) => {}
            None if should_log => {
                let absent = missing(&round);
                let pending = if absent.is_empty() { "an election".to_owned() } else { absent.join(", ") };
                tracing::warn!("no controller is active; waiting for {pending}");
                report_emptied_voters(membership, ours.iter().copied());
            }
            None => {}
        }
    }

    /// Fails the startup. A controller that is already running logs the error once and keeps searching.
    fn fail(&mut self, why: StartError) {
        if let Some(fatal_error) = self.fatal_error.take()
            && let Err(why) = fatal_error.send(why)
        {
            tracing::error!("this controller can no longer join the quorum: {why}");
        }
    }

    fn report_wrong_cluster(&mut self, info: &PeerInfo, all: bool) {
        let found = info.cluster_id.clone();
        let wanted = self.members.cluster.to_string();
        if all && self.fatal_error.is_some() {
            self.fail(StartError::WrongCluster { dir: format!("controller {}", info.node), found, wanted });
        } else {
            tracing::error!(
                "controller {} belongs to cluster {found}, but this one to {wanted}; correct the addresses, or give that controller an empty metadata directory",
                info.node
            );
        }
    }
}
