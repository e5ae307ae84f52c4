//! Runs the real coordinators of groups, transactions and lease tables on their replicated topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use millrace_coordinator::{Bounds, Clock, CoordinatorLog, LogError, Now};
use millrace_groups::{Dependencies, GroupCoordinator, GroupSettings, OFFSETS_TOPIC, UuidFactory};
use millrace_leases::{LeaseCoordinator, Settings};
use millrace_log::Origin;
use millrace_metadata::ErrorCode;
use millrace_metadata::names::{LEASE_TABLES, TRANSACTION_STATE};
use millrace_records::BatchView;
use millrace_records::LOG_OVERHEAD;
use millrace_replica::{
    Accepted, AppendCx, AppendError, CommitError, FetchSpec, Isolation, Partition, ReadError, Reader, ReplicaManager,
};
use millrace_transactions::{MarkerTask, ProducerEpoch, TransactionCoordinator, TransactionSettings};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::ownership::SESSION_TIMEOUT_MS;
use crate::rpc::{CallId, ClientError, Response, Target};

/// Disables real timeouts; the simulation applies its own.
const FOREVER: Duration = Duration::from_secs(86_400);
/// Small, so that loading takes several reads.
const READ_BYTES: usize = 400;

/// A coordinator's topic on a simulated broker.
struct InternalLog {
    topic: &'static str,
    manager: Arc<ReplicaManager>,
    now_ms: Arc<AtomicI64>,
}

/// The pending result of an offset commit or fetch.
type PendingOffset = BoxFuture<'static, Result<i64, ClientError>>;

/// A coordinator with its clock.
pub struct Groups {
    pub coordinator: GroupCoordinator,
    pub now_ms: Arc<AtomicI64>,
    /// Pending calls, with their partition of the offsets topic.
    pub waits: Vec<(CallId, i32, PendingOffset)>,
    pub heartbeats: Vec<(CallId, BoxFuture<'static, Response>)>,
}

impl Groups {
    pub fn start(manager: Arc<ReplicaManager>, now_ms: i64) -> Groups {
        let now_ms = Arc::new(AtomicI64::new(now_ms));
        let mut settings = GroupSettings::default();
        (settings.consumer.session_timeout_ms, settings.consumer.assignment_interval_ms) = (SESSION_TIMEOUT_MS, 100);
        settings.share.session_timeout_ms = SESSION_TIMEOUT_MS;
        settings.share.assignment_interval_ms = 100;
        settings.streams.session_timeout_ms = SESSION_TIMEOUT_MS;
        settings.streams.assignment_interval_ms = 100;
        settings.streams.initial_delay_ms = 100;
        settings.min_session_timeout_ms = SESSION_TIMEOUT_MS;
        settings.initial_rebalance_delay_ms = 100;

        let coordinator = GroupCoordinator::start(Dependencies {
            settings: Arc::new(settings),
            partitions: 1,
            log: Arc::new(InternalLog { topic: OFFSETS_TOPIC, manager, now_ms: now_ms.clone() }),
            clock: clock(now_ms.clone()),
            uuids: uuids(now_ms.clone()),
        });
        Groups { coordinator, now_ms, waits: Vec::new(), heartbeats: Vec::new() }
    }
}

/// The transaction coordinator with its clock and unfinished work.
pub struct Transactions {
    pub coordinator: TransactionCoordinator,
    pub now_ms: Arc<AtomicI64>,
    pub waits: Vec<(CallId, BoxFuture<'static, Result<ProducerEpoch, ErrorCode>>)>,
    pub tasks: UnboundedReceiver<MarkerTask>,
    /// Tasks by a unique number, with the time in µs of each partition's next attempt.
    pub sending: BTreeMap<u64, (MarkerTask, BTreeMap<Target, u64>)>,
}

impl Transactions {
    pub fn start(manager: Arc<ReplicaManager>, now_ms: i64) -> Transactions {
        let settings = TransactionSettings {
            max_timeout_ms: 60_000,
            timeout_check_interval_ms: 200,
            expiration_ms: 3_600_000,
            expiration_interval_ms: 3_600_000,
            max_batch_bytes: 1 << 20,
        };
        let now_ms = Arc::new(AtomicI64::new(now_ms));
        let log = Arc::new(InternalLog { topic: TRANSACTION_STATE, manager, now_ms: now_ms.clone() });
        let (coordinator, tasks) =
            TransactionCoordinator::start(settings, log, clock(now_ms.clone()), tokio::time::Instant::now);
        Transactions { coordinator, now_ms, waits: Vec::new(), tasks, sending: BTreeMap::new() }
    }
}

/// The coordinator of the lease tables with its clock and pending calls.
pub struct Leases {
    pub coordinator: LeaseCoordinator,
    pub now_ms: Arc<AtomicI64>,
    pub waits: Vec<(CallId, BoxFuture<'static, Response>)>,
}

impl Leases {
    pub fn start(manager: Arc<ReplicaManager>, now_ms: i64) -> Leases {
        let now_ms = Arc::new(AtomicI64::new(now_ms));
        let log = Arc::new(InternalLog { topic: LEASE_TABLES, manager, now_ms: now_ms.clone() });
        Leases { coordinator: LeaseCoordinator::new(log, clock(now_ms.clone())), now_ms, waits: Vec::new() }
    }

    pub fn follow_leadership(&self, led_since: Option<i32>) {
        match led_since {
            Some(epoch) => self.coordinator.lead(epoch, Settings { commit_timeout: FOREVER, max_batch_bytes: 1 << 20 }),
            None => self.coordinator.resign(),
        }
    }
}

fn uuids(now_ms: Arc<AtomicI64>) -> UuidFactory {
    Box::new(move || {
        let mut rng = StdRng::seed_from_u64(now_ms.load(Ordering::Relaxed) as u64);
        Box::new(move || rng.random())
    })
}

fn clock(now_ms: Arc<AtomicI64>) -> Clock {
    Arc::new(move || {
        let now = now_ms.load(Ordering::Relaxed);
        Now { wall_ms: now, monotonic_ms: now }
    })
}

impl InternalLog {
    fn partition(&self, index: i32) -> Result<Arc<Partition>, LogError> {
        self.manager.partition(self.topic, index).map_err(|_| LogError::NotLeader)
    }
}

impl CoordinatorLog for InternalLog {
    fn append(&self, partition: i32, epoch: i32, batch: BytesMut) -> BoxFuture<'static, Result<i64, LogError>> {
        let now_ms = self.now_ms.load(Ordering::Relaxed);
        let (origin, api_version) = (Origin::Coordinator, i16::MAX);
        let cx = AppendCx { acks: -1, origin, api_version, now_ms, after_gap: false, leader_epoch: None };
        let append_error = |error| match error {
            AppendError::NotLeader => LogError::NotLeader,
            AppendError::NotEnoughReplicas { .. } => LogError::NotEnoughReplicas,
            AppendError::ReadOnly | AppendError::Log(_) => LogError::Storage(error.to_string()),
        };
        let accepted =
            self.partition(partition).and_then(|p| p.append_at(Some(epoch), batch, cx).map_err(append_error));
        async move {
            let Accepted { appended, ack } = accepted?;
            ack.within(FOREVER).await.map(|()| appended.base_offset).map_err(commit_error)
        }
        .boxed()
    }

    fn has_min_isr(&self, partition: i32) -> bool {
        self.partition(partition).is_ok_and(|partition| !partition.is_leader() || partition.has_min_isr())
    }

    fn history_start(&self, partition: i32) -> Result<i32, LogError> {
        Ok(self.partition(partition)?.history_start())
    }

    fn committed(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<(), LogError>> {
        let committed = self.partition(partition).map(|p| p.committed(offset - 1, FOREVER));
        async move { committed?.await.map_err(commit_error) }.boxed()
    }

    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<Vec<Bytes>, LogError>> {
        let spec = FetchSpec {
            reader: Reader::Consumer,
            offset,
            max_bytes: READ_BYTES,
            at_least_one: true,
            isolation: Isolation::LogEnd,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
        };
        let read = self.partition(partition).and_then(|p| p.read_blocking(spec).map_err(|error| read_error(&error)));
        ready(read.map(|data| data.batches.into_iter().flat_map(split).collect())).boxed()
    }

    fn bounds(&self, partition: i32) -> Result<Bounds, LogError> {
        let p = self.partition(partition)?;
        if !p.is_leader() {
            return Err(LogError::NotLeader);
        }
        let (start_offset, end_offset) = (p.log_start_offset(), p.log_end_offset());
        Ok(Bounds { start_offset, end_offset, bytes: p.size_bytes() })
    }
}

/// Splits concatenated batches.
fn split(mut run: Bytes) -> Vec<Bytes> {
    let mut batches = Vec::new();
    while let Some(view) = BatchView::new(&run) {
        let size = view.length_field() as usize + LOG_OVERHEAD;
        batches.push(run.split_to(size.min(run.len())));
    }
    batches
}

fn commit_error(error: CommitError) -> LogError {
    match error {
        CommitError::TimedOut => LogError::Unknown(error.to_string()),
        CommitError::Storage => LogError::Storage(error.to_string()),
        CommitError::NotLeader => LogError::NotLeader,
    }
}

fn read_error(error: &ReadError) -> LogError {
    match error {
        ReadError::Storage(error) => LogError::Storage(error.to_string()),
        ReadError::OutOfRange { .. }
        | ReadError::OffsetNotAvailable
        | ReadError::MovedToTieredStorage
        | ReadError::Remote(_) => LogError::Unknown(error.to_string()),
        _ => LogError::NotLeader,
    }
}
