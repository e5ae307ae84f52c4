//! The state machine for the transactional ids of one partition of `__transaction_state`. It has no clock or I/O.

mod connections;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_coordinator::codec::DecodeError;
use millrace_coordinator::{
    DeferredResponse, Event, LogError, Marker, Now, Release, ReplayRecord, RuntimeConfig, StateMachine,
};
use millrace_metadata::ErrorCode;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use self::connections::Connections;
pub use self::connections::STALE_CONNECTION;
use crate::records::{decode_key, decode_value, put_key, put_value};
use crate::transaction::{Partitions, ProducerEpoch, Refusal, State, Transaction};

/// How long a request waits for its record to commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Upper bound on the bytes of a batch besides its transactional id and partitions.
const RECORD_OVERHEAD: usize = 256;

/// Times are in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval_ms: i64,
    /// `transactional.id.expiration.ms`
    pub expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_interval_ms: i64,
    /// The largest batch to write, in bytes.
    pub max_batch_bytes: usize,
}

/// The markers of a decided transaction. They are released only after the decision is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerTask {
    pub transactional_id: Arc<str>,
    pub marker: Marker,
    pub epoch_per_txn: bool,
    pub partitions: Partitions,
    /// When the outcome was decided. In version 1, consecutive transactions have the same marker.
    decided_ms: i64,
    /// Identifies the load that released the task. A reload releases its own, also at the same coordinator epoch.
    load_began: Instant,
}

/// Each transactional id has at most one task in the channel per load.
pub struct SendMarkers(pub MarkerTask, UnboundedSender<MarkerTask>);

impl DeferredResponse for SendMarkers {
    fn send(self, result: Result<(), ErrorCode>) {
        // After a failure the next load resumes the task. The receiver is gone only at shutdown.
        if result.is_ok() {
            drop(self.1.send(self.0));
        }
    }
}

pub type Effects = millrace_coordinator::Effects<SendMarkers>;

/// The arguments of InitProducerId.
pub struct InitRequest {
    /// The producer's current identity, if it has one (KIP-360).
    pub expected: Option<ProducerEpoch>,
    pub timeout_ms: i32,
}

/// The arguments of AddPartitionsToTxn.
pub struct AddRequest<'a> {
    pub producer: ProducerEpoch,
    pub partitions: &'a Partitions,
    pub epoch_per_txn: bool,
}

pub struct Shard {
    settings: Arc<TransactionSettings>,
    /// The leader epoch of the partition. Markers carry it, so that partitions can refuse an earlier coordinator's.
    coordinator_epoch: i32,
    markers: UnboundedSender<MarkerTask>,
    transactions: BTreeMap<Arc<str>, Transaction>,
    load_began: Instant,
    connections: Connections,
    /// While loading: whether the current batch predates a rollback, and the ids whose last record does.
    is_before_rollback: bool,
    rolled_back: BTreeSet<Arc<str>>,
    /// The next timeout check on the monotonic clock, while any transaction may be ongoing.
    next_check_ms: Option<i64>,
}

impl Shard {
    pub fn new(
        settings: Arc<TransactionSettings>,
        coordinator_epoch: i32,
        markers: UnboundedSender<MarkerTask>,
        load_began: Instant,
    ) -> Shard {
        Shard {
            settings,
            coordinator_epoch,
            markers,
            transactions: BTreeMap::new(),
            load_began,
            connections: Connections::default(),
            is_before_rollback: false,
            rolled_back: BTreeSet::new(),
            next_check_ms: None,
        }
    }

    pub(crate) fn load_began(&self) -> Instant {
        self.load_began
    }

    pub fn transactions(&self) -> &BTreeMap<Arc<str>, Transaction> {
        &self.transactions
    }

    /// InitProducerId.
    pub fn init(
        &mut self,
        id: &str,
        request: InitRequest,
        spare_id: Option<i64>,
        now: Now,
        out: &mut Effects,
    ) -> Result<ProducerEpoch, Refusal> {
        let InitRequest { expected, timeout_ms } = request;
        if id.len() > (i16::MAX as usize).min(self.settings.max_batch_bytes.saturating_sub(RECORD_OVERHEAD)) {
            return Err(ErrorCode::InvalidRequest.into());
        }
        if !(1..=self.settings.max_timeout_ms).contains(&timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout.into());
        }
        if self.transactions.contains_key(id) {
            return self.change(id, now, out, |txn| txn.init(expected, timeout_ms, spare_id));
        }

        let txn = Transaction::new(spare_id.ok_or(Refusal::NeedsProducerId)?, timeout_ms, now.wall_ms);
        out.records.put(|key| put_key(key, id), |value| put_value(value, &txn));
        Ok(self.transactions.entry(id.into()).or_insert(txn).producer)
    }

    /// AddPartitionsToTxn.
    pub fn add(&mut self, id: &str, request: AddRequest<'_>, now: Now, out: &mut Effects) -> Result<(), Refusal> {
        let AddRequest { producer, partitions, epoch_per_txn } = request;
        if self.missing(id, producer, partitions)?.is_empty() {
            return Ok(());
        }

        let max_bytes = self.settings.max_batch_bytes.saturating_sub(RECORD_OVERHEAD + id.len());
        self.next_check_ms.get_or_insert(now.monotonic_ms + self.settings.timeout_check_interval_ms);
        self.change(id, now, out, |txn| {
            let topics = txn.partitions.iter().chain(partitions);
            let bytes: usize = topics.map(|(topic, indexes)| topic.len() + 8 + 4 * indexes.len()).sum();
            if bytes > max_bytes {
                return Err(ErrorCode::UnknownServerError.into());
            }
            txn.add(partitions, epoch_per_txn, now.wall_ms);
            Ok(())
        })
    }

    /// Runs AddPartitionsToTxn or EndTxn of a producer that keeps its epoch, unless the request may be late. `accepted`
    /// is when this broker accepted its connection.
    pub fn on_connection<T>(
        &mut self,
        id: &str,
        producer: ProducerEpoch,
        accepted: Option<Instant>,
        out: &mut Effects,
        request: impl FnOnce(&mut Shard, &mut Effects) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let Some(accepted) = accepted else { return request(self, out) };
        self.connections.check(id, producer, accepted)?;

        let result = request(self, out);
        let Some(txn) = self.transactions.get(id) else { return result };
        if result.is_ok() && txn.state == State::Ongoing {
            self.connections.refuse_before(id, producer, accepted);
        }

        // A deposed coordinator would take the request for a retry, and report the state of an earlier transaction.
        // The response waits for this record, which only the current coordinator can commit.
        let reports_state = matches!(result, Ok(_) | Err(Refusal::Error(ErrorCode::InvalidTxnState)));
        if reports_state && out.records.is_empty() {
            out.records.put(|key| put_key(key, id), |value| put_value(value, txn));
        }
        result
    }

    /// Those of `partitions` that are not in the producer's ongoing transaction.
    pub fn missing(
        &self,
        id: &str,
        producer: ProducerEpoch,
        partitions: &Partitions,
    ) -> Result<Vec<(String, i32)>, Refusal> {
        let txn = self.transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        txn.check_writer(producer)?;
        let all = partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)));
        Ok(all
            .filter(|(topic, index)| !txn.contains(topic, *index))
            .map(|(topic, index)| (topic.clone(), index))
            .collect())
    }

    /// Whether `task` still belongs to this coordinator and is not complete.
    pub fn is_pending(&self, task: &MarkerTask) -> bool {
        let txn = self.transactions.get(&task.transactional_id).filter(|txn| txn.state.is_prepared());
        task.load_began == self.load_began
            && txn.is_some_and(|txn| self.marker(txn) == task.marker && txn.update_ms == task.decided_ms)
    }

    pub fn markers_written(&mut self, task: &MarkerTask, now: Now, out: &mut Effects) {
        if self.is_pending(task) {
            let _ = self.change(&task.transactional_id, now, out, |txn| {
                txn.complete();
                Ok(())
            });
        }
    }

    /// Runs a transition. Stores the transaction if it changed, even if the request is refused.
    pub fn change<T>(
        &mut self,
        id: &str,
        now: Now,
        out: &mut Effects,
        transition: impl FnOnce(&mut Transaction) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let txn = self.transactions.get_mut(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;

        let before = summary(txn);
        let result = transition(txn);
        if summary(txn) != before {
            txn.update_ms = now.wall_ms;
            out.records.put(|key| put_key(key, id), |value| put_value(value, txn));
            self.send_markers(id, out);
        }
        result
    }

    fn marker(&self, txn: &Transaction) -> Marker {
        Marker {
            producer_id: txn.producer.id,
            producer_epoch: txn.producer.epoch,
            coordinator_epoch: self.coordinator_epoch,
            committed: txn.state == State::PrepareCommit,
        }
    }

    fn send_markers(&self, id: &str, out: &mut Effects) {
        if let Some((id, txn)) = self.transactions.get_key_value(id).filter(|(_, txn)| txn.state.is_prepared()) {
            let transactional_id = id.clone();
            let partitions = txn.partitions.clone();
            let task = MarkerTask {
                transactional_id,
                marker: self.marker(txn),
                epoch_per_txn: txn.epoch_per_txn,
                partitions,
                decided_ms: txn.update_ms,
                load_began: self.load_began,
            };
            out.responses.push((SendMarkers(task, self.markers.clone()), Release::Committed));
        }
    }

    fn ids_where(&self, condition: impl Fn(&Transaction) -> bool) -> Vec<Arc<str>> {
        self.transactions.iter().filter(|(_, txn)| condition(txn)).map(|(id, _)| id.clone()).collect()
    }
}

/// A transition writes a record only if it changes one of these values.
fn summary(txn: &Transaction) -> (State, ProducerEpoch, i32, usize) {
    (txn.state, txn.producer, txn.timeout_ms, txn.partitions.values().map(|indexes| indexes.len()).sum::<usize>())
}

impl StateMachine for Shard {
    type Config = TransactionSettings;
    type Response = SendMarkers;
    type ReplayError = DecodeError;

    /// A completion record waits for the producer's next transaction, which then needs one sync less.
    const LINGER: Duration = Duration::from_millis(5);

    fn runtime_config(settings: &TransactionSettings) -> RuntimeConfig {
        let TransactionSettings { max_batch_bytes, expiration_interval_ms, .. } = *settings;
        RuntimeConfig { commit_timeout: COMMIT_TIMEOUT, max_batch_bytes, expiration_interval_ms }
    }

    fn configure(&mut self, settings: Arc<TransactionSettings>) {
        self.settings = settings;
    }

    fn replay_history(&mut self, predates_rollback: bool) {
        self.is_before_rollback = predates_rollback;
    }

    fn replay(&mut self, record: ReplayRecord, _: Now) -> Result<(), DecodeError> {
        let id = decode_key(record.key.ok_or(DecodeError::UnexpectedNull)?)?;
        if self.is_before_rollback && record.value.is_some() {
            self.rolled_back.insert(Arc::from(&*id));
        } else {
            self.rolled_back.remove(&*id);
        }

        match record.value {
            Some(value) => self.transactions.insert(id.into(), decode_value(value)?),
            None => self.transactions.remove(&*id),
        };
        Ok(())
    }

    fn on_loaded(&mut self, now: Now, out: &mut Effects) {
        // A producer that has outlived a rollback would commit a transaction with other records than it wrote.
        for id in std::mem::take(&mut self.rolled_back) {
            if let Some(txn) = self.transactions.get_mut(&id) {
                txn.retire();
                out.records.put(|key| put_key(key, &id), |value| put_value(value, txn));
            }
        }

        // Any connection from before the load may be older than the one that began the transaction.
        for (id, txn) in self.transactions.iter().filter(|(_, txn)| txn.state == State::Ongoing) {
            self.connections.refuse_before(id, txn.producer, self.load_began);
        }

        for id in self.transactions.keys() {
            self.send_markers(id, out);
        }
        self.next_check_ms = Some(now.monotonic_ms + self.settings.timeout_check_interval_ms);
    }

    /// Aborts the transactions that have timed out.
    fn tick(&mut self, now: Now, out: &mut Effects) {
        for id in self.ids_where(|txn| txn.state == State::Ongoing && txn.exceeds_timeout(now.wall_ms)) {
            info!(transactional_id = ?id, "aborting a transaction that exceeded its timeout");
            let _ = self.change(&id, now, out, |txn| {
                txn.fence(true);
                Ok(())
            });
        }
        let any_ongoing = self.transactions.values().any(|txn| txn.state == State::Ongoing);
        self.next_check_ms = any_ongoing.then_some(now.monotonic_ms + self.settings.timeout_check_interval_ms);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.next_check_ms
    }

    fn expire(&mut self, now: Now, out: &mut Effects) {
        let before_ms = now.wall_ms.saturating_sub(self.settings.expiration_ms);
        for id in self.ids_where(|txn| !txn.state.is_open() && txn.update_ms <= before_ms) {
            self.transactions.remove(&id);
            self.connections.remove(&id);
            out.records.delete(|key| put_key(key, &id));
        }
    }

    fn on_unload(&mut self, _: &mut Effects) {}

    fn log_event(partition: i32, event: Event<'_, Self>) {
        match event {
            Event::RecordSkipped { offset, error } => warn!(partition, offset, %error, "skipped an invalid record"),
            Event::Loaded { state, bytes } => {
                debug!(partition, ids = state.transactions.len(), bytes, "loaded transactions")
            }
            Event::Failed(LogError::NotLeader) => info!(partition, "unloaded transactions after losing leadership"),
            Event::Failed(error) => warn!(partition, %error, "reloading transactions after a failed load or append"),
        }
    }
}

#[cfg(test)]
mod tests;
