//! The state of one transactional id and its transitions (`TransactionMetadata.java`, `TransactionCoordinator.scala`).
//!
//! ```text
//! Empty, Complete* ──add partitions──▶ Ongoing ──EndTxn, timeout, new producer──▶ Prepare* ──markers──▶ Complete*
//! ```

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::ErrorCode;

/// A client gets no higher epoch. The last one is kept to fence it.
const LAST_CLIENT_EPOCH: i16 = i16::MAX - 1;
const NO_EPOCH: i16 = -1;

/// Partition indexes by topic.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerEpoch {
    pub id: i64,
    pub epoch: i16,
}

/// The discriminants are Kafka's, and are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    /// By discriminant.
    pub const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"][self as usize]
    }

    /// The outcome is decided, and its markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    pub fn is_open(self) -> bool {
        self == State::Ongoing || self.is_prepared()
    }

    fn is_commit(self) -> bool {
        matches!(self, State::PrepareCommit | State::CompleteCommit)
    }
}

/// Times are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer: ProducerEpoch,
    /// The epoch before the last bump, with which the same producer may retry; −1 after a new producer took over.
    pub last_epoch: i16,
    /// The producer id before its epochs ran out.
    pub previous_id: Option<i64>,
    /// The producer id that takes over once the markers are written.
    pub next_id: Option<i64>,
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: Partitions,
    /// −1 before the first transaction.
    pub start_ms: i64,
    pub update_ms: i64,
    /// The client uses transaction version 2, which bumps the epoch at the end of each transaction (KIP-890).
    pub epoch_per_txn: bool,
}

/// Why a transition did not produce a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    Error(ErrorCode),
    /// Repeat the transition with a spare producer id.
    NeedsProducerId,
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Refusal {
        Refusal::Error(error)
    }
}

impl Transaction {
    pub fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer: ProducerEpoch { id: producer_id, epoch: 0 },
            last_epoch: NO_EPOCH,
            previous_id: None,
            next_id: None,
            timeout_ms,
            state: State::Empty,
            partitions: Partitions::new(),
            start_ms: -1,
            update_ms: now_ms,
            epoch_per_txn: false,
        }
    }

    /// InitProducerId. `expected` is the producer's current identity, if it has one (KIP-360). An ongoing transaction
    /// is aborted first, and the caller must retry.
    pub(crate) fn init(
        &mut self,
        expected: Option<ProducerEpoch>,
        timeout_ms: i32,
        spare_id: Option<i64>,
    ) -> Result<ProducerEpoch, Refusal> {
        let is_retry = expected.is_some_and(|old| self.is_rotated_from(old) || self.is_bumped_from(old));
        if expected.is_some_and(|old| old != self.producer) && !is_retry && self.next_id != expected.map(|old| old.id) {
            return Err(ErrorCode::ProducerFenced.into());
        }

        if self.state == State::Ongoing {
            if is_retry {
                return Err(ErrorCode::ProducerFenced.into());
            }
            self.fence(expected.is_some());
        }

        if self.state.is_open() {
            return Err(ErrorCode::ConcurrentTransactions.into());
        }
        // A delayed request must keep the outcome for a retry of EndTxn.
        if is_retry && self.state == State::CompleteCommit {
            return Ok(self.producer);
        }

        if self.producer.epoch > LAST_CLIENT_EPOCH || (self.producer.epoch == LAST_CLIENT_EPOCH && !is_retry) {
            self.rotate(spare_id.ok_or(Refusal::NeedsProducerId)?);
        } else if !is_retry {
            self.bump();
        }

        if expected.is_none() {
            self.last_epoch = NO_EPOCH;
            self.previous_id = None;
        }
        self.state = State::Empty;
        self.timeout_ms = timeout_ms;
        self.start_ms = -1;
        Ok(self.producer)
    }

    /// Checks that `producer` may write now.
    pub(crate) fn check_writer(&self, producer: ProducerEpoch) -> Result<(), ErrorCode> {
        if self.next_id == Some(producer.id) {
            Err(ErrorCode::ConcurrentTransactions)
        } else if producer.id != self.producer.id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if producer.epoch != self.producer.epoch || producer.epoch > LAST_CLIENT_EPOCH {
            Err(ErrorCode::ProducerFenced)
        } else if self.state.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(())
        }
    }

    pub(crate) fn exceeds_timeout(&self, at_ms: i64) -> bool {
        self.start_ms >= 0 && at_ms.saturating_sub(self.start_ms) > self.timeout_ms.into()
    }

    pub fn contains(&self, topic: &str, index: i32) -> bool {
        self.state == State::Ongoing && self.partitions.get(topic).is_some_and(|indexes| indexes.contains(&index))
    }

    /// AddPartitionsToTxn, after [`Transaction::check_writer`].
    pub(crate) fn add(&mut self, partitions: &Partitions, epoch_per_txn: bool, now_ms: i64) {
        if self.state != State::Ongoing {
            self.state = State::Ongoing;
            self.start_ms = now_ms;
        }
        self.epoch_per_txn = epoch_per_txn;
        for (topic, indexes) in partitions {
            self.partitions.entry(topic.clone()).or_default().extend(indexes);
        }
    }

    /// EndTxn of a client that keeps its epoch.
    pub(crate) fn end(&mut self, producer: ProducerEpoch, commit: bool) -> Result<ProducerEpoch, Refusal> {
        if producer.id != self.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping.into());
        }
        if producer.epoch != self.producer.epoch {
            return Err(ErrorCode::ProducerFenced.into());
        }

        if self.state == State::Ongoing {
            self.state = prepared(commit);
            self.epoch_per_txn = false;
        } else {
            self.check_retry(commit)?;
        }
        Ok(self.producer)
    }

    /// EndTxn of transaction version 2. Returns the identity for the next transaction.
    pub(crate) fn end_and_bump(
        &mut self,
        producer: ProducerEpoch,
        commit: bool,
        spare_id: Option<i64>,
    ) -> Result<ProducerEpoch, Refusal> {
        let is_rotated = self.is_rotated_from(producer);
        if producer.id != self.producer.id && !is_rotated {
            let is_next = self.next_id == Some(producer.id);
            return Err(
                if is_next { ErrorCode::ConcurrentTransactions } else { ErrorCode::InvalidProducerIdMapping }.into()
            );
        }
        if is_rotated || self.is_bumped_from(producer) {
            // A commit that has lost the race with the timeout is not the client's mistake (KAFKA-20785).
            let timed_out = !self.state.is_commit() && self.exceeds_timeout(self.update_ms);
            if matches!(self.state, State::Empty | State::Ongoing) || (commit && timed_out) {
                return Err(ErrorCode::ProducerFenced.into());
            }
            self.check_retry(commit)?;

            // The timeout has used the last epoch.
            if self.producer.epoch > LAST_CLIENT_EPOCH {
                self.rotate(spare_id.ok_or(Refusal::NeedsProducerId)?);
            }
            return Ok(self.producer);
        }
        self.check_writer(producer)?;
        // An abort needs no ongoing transaction: the client cannot know whether its first write arrived.
        if commit && self.state != State::Ongoing {
            return Err(ErrorCode::InvalidTxnState.into());
        }
        if self.producer.epoch == LAST_CLIENT_EPOCH {
            self.next_id = Some(spare_id.ok_or(Refusal::NeedsProducerId)?);
        }
        self.state = prepared(commit);
        self.epoch_per_txn = true;
        self.bump();
        Ok(self.next_id.map_or(self.producer, |id| ProducerEpoch { id, epoch: 0 }))
    }

    /// A repeated EndTxn succeeds once the same outcome is complete.
    fn check_retry(&self, commit: bool) -> Result<(), Refusal> {
        if self.state == State::Empty || self.state.is_commit() != commit {
            Err(ErrorCode::InvalidTxnState.into())
        } else if self.state.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions.into())
        } else {
            Ok(())
        }
    }

    /// Aborts the ongoing transaction with a new epoch. With `may_recover`, its producer can take that epoch.
    pub(crate) fn fence(&mut self, may_recover: bool) {
        self.state = State::PrepareAbort;
        self.bump();
        if !may_recover {
            self.last_epoch = NO_EPOCH;
        }
    }

    /// Fences every producer that may have held this id in an abandoned history, and aborts an undecided transaction.
    /// Any epoch may have been granted there, so the next producer gets a new producer id.
    pub(crate) fn retire(&mut self) {
        if self.state == State::Ongoing {
            self.state = State::PrepareAbort;
        }
        self.producer.epoch = i16::MAX;
        self.last_epoch = NO_EPOCH;
        self.previous_id = None;
        self.next_id = None;
    }

    /// All markers are written.
    pub(crate) fn complete(&mut self) {
        self.state = if self.state.is_commit() { State::CompleteCommit } else { State::CompleteAbort };
        self.partitions.clear();
        if let Some(id) = self.next_id.take() {
            self.rotate(id);
        }
    }

    fn bump(&mut self) {
        self.last_epoch = self.producer.epoch;
        self.producer.epoch = self.producer.epoch.saturating_add(1);
    }

    fn rotate(&mut self, id: i64) {
        self.previous_id = Some(std::mem::replace(&mut self.producer, ProducerEpoch { id, epoch: 0 }).id);
        self.last_epoch = NO_EPOCH;
    }

    fn is_bumped_from(&self, old: ProducerEpoch) -> bool {
        old.id == self.producer.id && old.epoch == self.last_epoch && old.epoch != NO_EPOCH
    }

    fn is_rotated_from(&self, old: ProducerEpoch) -> bool {
        self.previous_id == Some(old.id) && old.epoch >= LAST_CLIENT_EPOCH && self.producer.epoch == 0
    }
}

fn prepared(commit: bool) -> State {
    if commit { State::PrepareCommit } else { State::PrepareAbort }
}
