//! Keeps a restarted voter out of elections until it knows that they lose no committed entry.
//!
//! A voter that was restored from a snapshot has forgotten entries that it acknowledged. With a second voter that had
//! stopped earlier, it could elect a leader that lacks them, although the third voter is intact. A restarted voter
//! therefore compares all voters' logs first, and supports only the most recent. It waits for a missing voter for a
//! limited time, or without a limit if its own files are a copy. A copy has also forgotten its terms, so it follows no
//! leader until the other voters have shown that this leader is not deposed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::quorum::identify::{Address, PeerInfo, identify_all, missing};
use crate::raft::leadership::leader_term;
use crate::raft::log::Log;
use crate::raft::log::origin::Origin;
use crate::raft::{LogId, Raft, RaftId, Vote};
use crate::transport::address_book::AddressBook;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// An election that may omit the most recent log skips this many terms. Its voter may have entries of the next terms, and only
/// different terms let it notice that the new log contradicts its own.
const SKIPPED_TERMS: u64 = 64;
/// No controller has this id.
const NOBODY: RaftId = 0;

/// The term and index of a log's last entry.
pub type Position = (u64, u64);

pub fn position(id: Option<&LogId>) -> Position {
    id.map_or((0, 0), |id| (id.committed_leader_id().term, id.index()))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Closed,
    /// All voters have responded, and this is their most recent log.
    AtLeast(Position),
    /// Final.
    Open,
}

#[derive(Clone)]
pub struct VoteGate {
    state: Arc<watch::Sender<State>>,
    /// A candidate may be a voter that this log does not know yet.
    was_asked: Arc<AtomicBool>,
    /// A leader of an earlier term may be deposed.
    min_leader_term: Arc<AtomicU64>,
    origin: Option<Origin>,
}

impl VoteGate {
    pub fn new(is_open: bool, origin: Option<&Origin>) -> VoteGate {
        let state = if is_open { State::Open } else { State::Closed };
        let min_leader_term = if origin.is_some_and(Origin::is_copy) { u64::MAX } else { 0 };
        VoteGate {
            state: Arc::new(watch::Sender::new(state)),
            was_asked: Arc::default(),
            min_leader_term: Arc::new(min_leader_term.into()),
            origin: origin.cloned(),
        }
    }

    /// See [`Origin::may_be_rolled_back`].
    pub fn may_be_rolled_back(&self) -> bool {
        self.origin.as_ref().is_some_and(Origin::may_be_rolled_back)
    }

    /// Whether this voter may accept entries from the leader of `term`.
    pub fn admits_leader(&self, term: u64) -> bool {
        *self.state.borrow() == State::Open || term >= self.min_leader_term.load(Ordering::Relaxed)
    }

    /// [`VoteGate::admits`] for another node's request.
    pub fn admits_candidate(&self, last: Position) -> bool {
        self.was_asked.store(true, Ordering::Relaxed);
        self.admits(last)
    }

    /// Whether this voter may support a candidate, including itself, whose log ends at `last`.
    pub fn admits(&self, last: Position) -> bool {
        match *self.state.borrow() {
            State::Closed => false,
            State::AtLeast(newest) => last >= newest,
            State::Open => true,
        }
    }

    pub fn open(&self) {
        self.set(State::Open);
    }

    fn set(&self, new: State) {
        self.state.send_if_modified(|state| *state != State::Open && std::mem::replace(state, new) != new);
    }

    async fn opened(&self) {
        // `self` keeps the sender alive.
        let _ = self.state.subscribe().wait_for(|state| *state == State::Open).await;
    }
}

/// The task that opens the gate, unless a leader's append does so first.
pub struct LogComparison {
    pub gate: VoteGate,
    pub raft: Raft,
    pub log: Log,
    pub address_book: AddressBook,
    pub origin: Origin,
    /// How long to wait for the remaining voters, once another one has responded.
    pub patience: Duration,
}

impl LogComparison {
    pub async fn run(self) {
        tokio::select! {
            biased;
            () = self.gate.opened() => {}
            () = self.compare() => self.gate.open(),
        }

        self.raft.runtime_config().elect(true);
    }

    async fn compare(&self) {
        let mut deadline = None;
        let mut was_complete = false;
        let mut next_log_at = Instant::now() + self.patience;
        while leader_term(&self.raft).is_none() {
            let others = self.other_voters();
            let round = identify_all(&self.address_book.dialer, &others).await;
            let absent = missing(&round);
            if is_majority_rolled_back(round.iter().flat_map(|(_, info)| info), others.len() + 1) {
                self.origin.suspect_rollback();
            }

            let logs = round.iter().filter_map(|(_, info)| info.as_ref().ok()).map(|info| info.last);
            let newest = logs.fold(self.log.last(), Position::max);
            let is_complete = absent.is_empty() && !others.is_empty();
            self.gate.set(if is_complete { State::AtLeast(newest) } else { State::Closed });
            self.raft.runtime_config().elect(self.gate.admits(self.log.last()));

            // Some voter of every majority has responded.
            if absent.len() < others.len().div_ceil(2) {
                self.gate.min_leader_term.fetch_min(newest.0, Ordering::Relaxed);
            }

            // The most recent log gets the whole time to win. That is limited too, because it may be a removed voter's.
            if is_complete && !was_complete {
                deadline = None;
            }
            was_complete = is_complete;

            let is_alone = absent.len() == others.len() && !self.gate.was_asked.load(Ordering::Relaxed);
            let awaits_voter = !is_complete && (self.origin.is_copy() || is_alone);
            let is_catching_up = round
                .iter()
                .flat_map(|(_, info)| info)
                .any(|info| info.leader == Some(info.id()) && info.last == newest);
            if awaits_voter || (self.origin.is_copy() && is_catching_up) {
                deadline = None;
            } else if Instant::now() >= *deadline.get_or_insert(Instant::now() + self.patience) {
                return self.skip_terms().await;
            }

            if self.origin.is_copy() && !absent.is_empty() && Instant::now() >= next_log_at {
                next_log_at = Instant::now() + LOG_INTERVAL;
                tracing::warn!(
                    "the metadata log is a copy that may lack committed entries, so this controller does not vote before it has reached {}. Start them; if they are lost, delete {} and restart this node",
                    absent.join(", "),
                    self.origin.mark_path().display()
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Empty just after startup, and for a single voter, which elects itself.
    fn other_voters(&self) -> Vec<Address> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();

        let mut others = Vec::new();
        for peer in membership.voter_ids().filter(|id| *id != now.id).filter_map(|id| membership.get_node(&id)) {
            let (host, port) = self.address_book.address_of(peer);
            others.push(Address { node: Some(peer.controller), host: host.to_owned(), port });
        }
        others
    }

    async fn skip_terms(&self) {
        let vote = Vote::new(self.log.term() + SKIPPED_TERMS, NOBODY);
        // An error means that Raft has stopped.
        let _ = self.raft.vote(VoteRequest::new(vote, self.log.last_id())).await;
    }
}

/// Whether those of `peers` that are copies or have lost their logs could have committed entries by themselves.
fn is_majority_rolled_back<'a>(peers: impl Iterator<Item = &'a PeerInfo>, voters: usize) -> bool {
    let replaced = Vec::from_iter(peers.filter(|peer| peer.may_be_rolled_back || peer.last == position(None)));
    replaced.len() > voters / 2 && replaced.iter().any(|peer| peer.may_be_rolled_back)
}
