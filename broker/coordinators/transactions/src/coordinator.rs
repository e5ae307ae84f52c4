//! The public coordinator: maps transactional ids to partitions and runs their shards on the coordinator runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use millrace_coordinator::{Clock, CoordinatorLog, Marker, Now, PartitionHandle, Runtime, java_string_hash};
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::{ErrorCode, Image, NodeId};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, sleep};

use crate::markers::{Attempt, MarkerFence, MarkerPlan};
use crate::shard::{AddRequest, Effects, InitRequest, MarkerTask, Shard, TransactionSettings};
use crate::transaction::{Partitions, ProducerEpoch, Refusal, Transaction};

/// How long a request waits for the markers of the previous transaction before it gets CONCURRENT_TRANSACTIONS.
/// Waiting here saves the client's backoff on nearly every transaction.
const COMPLETION_WAIT: Duration = Duration::from_millis(500);
/// Ids share this many completion signals.
const SIGNALS: usize = 64;

type Result<T> = std::result::Result<T, ErrorCode>;

/// The arguments of EndTxn.
#[derive(Debug, Clone, Copy)]
pub struct EndRequest {
    pub producer: ProducerEpoch,
    pub commit: bool,
    /// Whether the client uses transaction version 2 (KIP-890).
    pub epoch_per_txn: bool,
}

/// The transaction coordinator of this broker. Cheap to clone.
#[derive(Clone)]
pub struct TransactionCoordinator {
    inner: Arc<Inner>,
    /// See [`TransactionCoordinator::for_connection`].
    accepted: Option<Instant>,
    /// See [`TransactionCoordinator::without_retries`].
    retries: bool,
}

struct Inner {
    runtime: Runtime<Shard>,
    partition_count: AtomicI32,
    completed: [Notify; SIGNALS],
    marker_attempts: AtomicU64,
    marker_fence: MarkerFence,
}

impl TransactionCoordinator {
    /// Starts without partitions. The caller must write the markers of each task that it receives, and then call
    /// [`TransactionCoordinator::markers_written`]. Needs a tokio runtime.
    /// `connection_clock` is the clock of [`TransactionCoordinator::for_connection`].
    pub fn start(
        settings: TransactionSettings,
        log: Arc<dyn CoordinatorLog>,
        clock: Clock,
        connection_clock: fn() -> Instant,
    ) -> (TransactionCoordinator, UnboundedReceiver<MarkerTask>) {
        let (markers, tasks) = unbounded_channel();
        let runtime = Runtime::start(Arc::new(settings), log, clock, move |settings, epoch| {
            Shard::new(settings, epoch, markers.clone(), connection_clock())
        });
        let inner = Inner {
            runtime,
            partition_count: AtomicI32::new(1),
            completed: std::array::from_fn(|_| Notify::new()),
            marker_attempts: AtomicU64::new(0),
            marker_fence: MarkerFence::new(),
        };
        (TransactionCoordinator { inner: Arc::new(inner), accepted: None, retries: true }, tasks)
    }

    /// A handle for the requests of a client connection that this broker accepted at the given time. Its `add` and `end`
    /// refuse a request that may belong to an earlier transaction with [`crate::STALE_CONNECTION`].
    #[must_use]
    pub fn for_connection(&self, accepted: Instant) -> TransactionCoordinator {
        TransactionCoordinator { inner: self.inner.clone(), accepted: Some(accepted), retries: true }
    }

    /// For a client that may not retry. Its connection is refused only once it has used a newer one, and not merely for
    /// being older than the load of the partition.
    #[must_use]
    pub fn without_retries(self) -> TransactionCoordinator {
        TransactionCoordinator { retries: false, ..self }
    }

    /// The age of the connection, if it matters.
    fn connection_age(&self, shard: &Shard, epoch_per_txn: bool) -> Option<Instant> {
        let accepted = self.accepted.filter(|_| !epoch_per_txn)?;
        Some(if self.retries { accepted } else { accepted.max(shard.load_began()) })
    }

    /// The broker that verifies a producer's writes. `None` if there is none, or if a marker has shown that the one in
    /// `image` is deposed: it would confirm a transaction that has ended.
    pub fn verifier(&self, id: &str, producer_id: i64, image: &Image) -> Option<NodeId> {
        let index = self.partition_for(id);
        let partition = image.partition(TRANSACTION_STATE, index).filter(|partition| partition.has_leader())?;
        let is_deposed = self.inner.marker_fence.latest(producer_id, index).is_some_and(|latest| {
            latest.attempt.metadata_index > image.index && latest.coordinator_epoch > partition.leader_epoch
        });
        if is_deposed { None } else { Some(partition.leader) }
    }

    /// The partition of `__transaction_state` that stores an id, as in Kafka.
    pub fn partition_for(&self, id: &str) -> i32 {
        java_string_hash(id).checked_abs().unwrap_or(0) % self.inner.partition_count.load(Ordering::Relaxed)
    }

    /// See [`Runtime::configure`].
    pub fn configure(&self, settings: TransactionSettings) {
        self.inner.runtime.configure(settings);
    }

    /// See [`Runtime::follow_leadership`]. `count` is 0 while the topic does not exist.
    pub fn follow_leadership(&self, count: i32, led_since: impl Fn(i32) -> Option<i32>) {
        self.inner.partition_count.store(count.max(1), Ordering::Relaxed);
        self.inner.runtime.follow_leadership(count, led_since);
    }

    /// See [`Runtime::shutdown`].
    pub fn shutdown(&self) {
        self.inner.runtime.shutdown();
    }

    /// InitProducerId. `new_id` allocates a producer id.
    pub async fn init<F: Future<Output = Result<i64>>>(
        &self,
        id: &str,
        expected: Option<ProducerEpoch>,
        timeout_ms: i32,
        new_id: impl Fn() -> F,
    ) -> Result<ProducerEpoch> {
        self.write(id, new_id, |shard, spare_id, now, out| {
            shard.init(id, InitRequest { expected, timeout_ms }, spare_id, now, out)
        })
        .await
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn.
    pub async fn add(
        &self,
        id: &str,
        producer: ProducerEpoch,
        partitions: &Partitions,
        epoch_per_txn: bool,
    ) -> Result<()> {
        self.write(id, no_id, |shard, _, now, out| {
            shard.on_connection(id, producer, self.connection_age(shard, epoch_per_txn), out, |shard, out| {
                shard.add(id, AddRequest { producer, partitions, epoch_per_txn }, now, out)
            })
        })
        .await
    }

    /// Those of `partitions` that are not in the producer's ongoing transaction.
    pub async fn verify(
        &self,
        id: &str,
        producer: ProducerEpoch,
        partitions: &Partitions,
    ) -> Result<Vec<(String, i32)>> {
        self.write(id, no_id, |shard, _, _, _| shard.missing(id, producer, partitions)).await
    }

    /// EndTxn. Returns once the outcome is committed, before the markers are written.
    pub async fn end_transaction<F: Future<Output = Result<i64>>>(
        &self,
        id: &str,
        request: EndRequest,
        new_id: impl Fn() -> F,
    ) -> Result<ProducerEpoch> {
        let EndRequest { producer, commit, epoch_per_txn } = request;
        self.write(id, new_id, |shard, spare_id, now, out| {
            shard.on_connection(id, producer, self.connection_age(shard, epoch_per_txn), out, |shard, out| {
                shard.change(id, now, out, |txn| {
                    if epoch_per_txn { txn.end_and_bump(producer, commit, spare_id) } else { txn.end(producer, commit) }
                })
            })
        })
        .await
    }

    /// Plans the next attempt for the partitions that still lack the task's marker; `None` if the task is obsolete.
    /// [`TransactionCoordinator::follow_leadership`] must already reflect `image`. Only the response to a partition's
    /// latest attempt may count as its success.
    pub fn plan_markers(&self, task: &MarkerTask, image: &Image, unwritten: Vec<(String, i32)>) -> Option<MarkerPlan> {
        // Numbered before the check, so that every attempt of a task that replaces this one is greater.
        let attempt = Attempt {
            coordinator_partition: self.partition_for(&task.transactional_id),
            metadata_index: image.index,
            number: self.inner.marker_attempts.fetch_add(1, Ordering::SeqCst),
        };
        if !self.is_pending(task) {
            return None;
        }

        let own = image.partition(TRANSACTION_STATE, attempt.coordinator_partition);
        if own.is_none_or(|own| own.leader_epoch < task.marker.coordinator_epoch) {
            return Some(MarkerPlan { postponed: unwritten, ..MarkerPlan::default() });
        }
        Some(MarkerPlan::new(attempt, image, unwritten))
    }

    /// Runs `append` on the broker that receives a [`crate::MarkerRequest`]. It must give each marker its position in
    /// the log before it returns, and only under the leadership that the request names.
    ///
    /// # Errors
    /// This broker has received the same or a later attempt, or does not know the coordinator partition.
    pub fn admit_markers<T>(&self, marker: Marker, attempt: Attempt, append: impl FnOnce() -> T) -> Result<T> {
        if !(0..self.inner.partition_count.load(Ordering::Relaxed)).contains(&attempt.coordinator_partition) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        self.inner.marker_fence.admit(marker, attempt, append)
    }

    /// Whether this broker must go on writing the task's markers.
    pub fn is_pending(&self, task: &MarkerTask) -> bool {
        self.partition(&task.transactional_id).and_then(|p| p.run(|shard, _, _| shard.is_pending(task))) == Ok(true)
    }

    /// Completes the transaction. If the partition is unloaded meanwhile, its next coordinator writes the markers again.
    pub fn markers_written(&self, task: &MarkerTask) {
        let partition = self.partition(&task.transactional_id);
        let _ = partition.and_then(|p| p.run(|shard, now, out| shard.markers_written(task, now, out)));
        self.completion(&task.transactional_id).notify_waiters();
    }

    /// DescribeTransactions, for one id.
    pub fn describe(&self, id: &str) -> Result<Transaction> {
        self.partition(id)?
            .run(|shard, _, _| shard.transactions().get(id).cloned())?
            .ok_or(ErrorCode::TransactionalIdNotFound)
    }

    /// Visits the transactions of all loaded partitions.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS if a partition had to be skipped.
    pub fn for_each(&self, mut visit: impl FnMut(&Arc<str>, &Transaction)) -> Result<()> {
        let mut result = Ok(());
        for partition in self.inner.runtime.partitions() {
            let visited = partition.run(|shard, _, _| shard.transactions().iter().for_each(|(id, txn)| visit(id, txn)));
            if visited == Err(ErrorCode::CoordinatorLoadInProgress) {
                result = visited;
            }
        }
        result
    }

    /// Those of the first `count` partitions that are loaded.
    pub fn loaded_partitions(&self, count: i32) -> Vec<i32> {
        (0..count).filter(|index| self.is_loaded(*index)).collect()
    }

    fn is_loaded(&self, index: i32) -> bool {
        self.inner.runtime.partition(index).and_then(|it| it.run(|_, _, _| ())).is_ok()
    }

    fn partition(&self, id: &str) -> Result<PartitionHandle<'_, Shard>> {
        if id.is_empty() {
            Err(ErrorCode::InvalidRequest)
        } else {
            self.inner.runtime.partition(self.partition_for(id))
        }
    }

    fn completion(&self, id: &str) -> &Notify {
        &self.inner.completed[java_string_hash(id).unsigned_abs() as usize % SIGNALS]
    }

    /// Runs a transition and waits until its records are committed. Repeats it with a spare producer id if it needs
    /// one, and when the previous transaction completes.
    async fn write<T, F: Future<Output = Result<i64>>>(
        &self,
        id: &str,
        new_id: impl Fn() -> F,
        transition: impl Fn(&mut Shard, Option<i64>, Now, &mut Effects) -> std::result::Result<T, Refusal>,
    ) -> Result<T> {
        let mut deadline = std::pin::pin!(sleep(COMPLETION_WAIT));
        let mut spare_id = None;
        loop {
            let completed = self.completion(id).notified();
            let partition = self.partition(id)?.writable()?;
            match partition.run_committed(|shard, now, out| Ok(transition(shard, spare_id, now, out)))?.wait().await? {
                Ok(result) => return Ok(result),
                Err(Refusal::NeedsProducerId) => spare_id = Some(new_id().await?),
                Err(Refusal::Error(error @ ErrorCode::ConcurrentTransactions)) => tokio::select! {
                    biased;
                    () = &mut deadline => return Err(error),
                    () = completed => {}
                },
                Err(Refusal::Error(error)) => return Err(error),
            }
        }
    }
}

/// For transitions that never need a producer id.
async fn no_id() -> Result<i64> {
    Err(ErrorCode::UnknownServerError)
}
