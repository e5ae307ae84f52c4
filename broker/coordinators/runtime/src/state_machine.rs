//! The trait that a coordinator implements.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_records::Marker;

use crate::effects::{DeferredResponse, Effects};
use crate::storage::LogError;
use crate::timers::Now;

/// The state of one partition of an internal topic. It has no clock, randomness or I/O of its own.
///
/// Requests are not part of the trait: a coordinator passes them to a [`PartitionHandle`](crate::PartitionHandle) as
/// closures. A transition changes the state immediately and writes records whose replay has the same effect. The
/// runtime does not replay those records until the next load.
pub trait StateMachine: Send + Sized + 'static {
    /// Settings that may change while the coordinator runs.
    type Config: PartialEq + Send + Sync + 'static;
    type Response: DeferredResponse;
    type ReplayError: Display;

    /// How long records that no response waits for may stay queued, so that they share the next append and its sync.
    const LINGER: Duration = Duration::ZERO;

    /// The settings that concern the runtime. Called for every transition, so it must be cheap.
    fn runtime_config(config: &Self::Config) -> RuntimeConfig;

    /// Receives the current settings after loading and whenever they change.
    fn configure(&mut self, config: Arc<Self::Config>);

    /// Applies a record while loading. After an error the runtime reports the record and continues with the next.
    fn replay(&mut self, record: ReplayRecord, now: Now) -> Result<(), Self::ReplayError>;

    /// Announces whether the records that are replayed next are from before a rollback of the cluster.
    fn replay_history(&mut self, _predates_rollback: bool) {}

    /// Applies a transaction marker while loading. It ends the transaction of the earlier records with its producer id.
    fn replay_marker(&mut self, _marker: Marker) {}

    /// Runs once after the last replayed record is known to be committed. Starts timers and resumes unfinished work.
    fn on_loaded(&mut self, now: Now, out: &mut Effects<Self::Response>);

    /// Handles every timer that has expired at `now`.
    fn tick(&mut self, now: Now, out: &mut Effects<Self::Response>);

    /// When [`tick`](Self::tick) must run next, in milliseconds on the monotonic clock. Read after every transition.
    fn next_deadline(&self) -> Option<i64>;

    /// Removes state that is past its retention. Runs every [`RuntimeConfig::expiration_interval_ms`].
    fn expire(&mut self, _now: Now, _out: &mut Effects<Self::Response>) {}

    /// Runs before the state is dropped. Must reject every parked request with NOT_COORDINATOR. The runtime sends the
    /// responses immediately and discards any records.
    fn on_unload(&mut self, out: &mut Effects<Self::Response>);

    /// Logs an event of the runtime. Doing so here puts it under the coordinator's own logger.
    fn log_event(partition: i32, event: Event<'_, Self>);
}

#[derive(Debug, Clone, Copy)]
pub struct RuntimeConfig {
    /// How long a request waits for its records to commit.
    pub commit_timeout: Duration,
    /// The size at which batches are split. The state machine must refuse a request whose record would exceed it.
    pub max_batch_bytes: usize,
    pub expiration_interval_ms: i64,
}

/// A data record that is read while loading. Key and value share the buffer of their batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayRecord {
    pub offset: i64,
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The producer id and epoch, if the record is part of a transaction.
    pub transactional_producer: Option<(i64, i16)>,
}

/// What the runtime reports about a partition.
pub enum Event<'a, S: StateMachine> {
    /// [`StateMachine::replay`] failed. Only the first ten failures of a load are reported.
    RecordSkipped { offset: i64, error: &'a S::ReplayError },
    /// A non-empty partition was loaded.
    Loaded { state: &'a S, bytes: u64 },
    /// A load or an append failed. The runtime loads the partition again after a backoff.
    Failed(&'a LogError),
}
