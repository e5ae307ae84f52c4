//! The log cleaner: compacts up to `log.cleaner.threads` local replicas at a time, the dirtiest first (`LogCleaner.java`).

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use millrace_config::CleanerConfig;
use millrace_log::PartitionKey;
use millrace_log::cleaner::{CleanError, Cleaned, CleaningPlan};
use millrace_metadata::names::is_internal;
use millrace_replica::{CleanerQueue, Partition};
use millrace_store::StoreError;
use millrace_tasks::critical_thread;

use crate::Broker;

/// The active segment of a coordinator's partition ends at half of the log, within these bounds. What a new coordinator
/// must load then follows the live records, even if the partition gets no further writes.
const INTERNAL_SEGMENT_BYTES: (u64, u64) = (256 << 10, 16 << 20);
/// Bounds the pause between rounds from below, so that a backoff of 0 does not spin.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(u32::MAX as u64);
/// A pause is cut into parts of this length, so that a lower backoff applies at once.
const SETTINGS_POLL: Duration = Duration::from_secs(1);
const THREAD_NAME: &str = "log-cleaner";

/// Stops the threads and waits for them on drop.
pub struct Cleaner {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Plans the passes, and starts a thread for each.
struct Scheduler {
    passes: Arc<Passes>,
    running: BTreeMap<PartitionKey, Running>,
    finished: (Sender<Finished>, Receiver<Finished>),
    /// A log needs another pass at once.
    has_more: bool,
    /// The dirty bytes of the passes of this round that have failed.
    unfinished_bytes: u64,
    failing: BTreeSet<PartitionKey>,
}

/// What the running passes share.
struct Passes {
    broker: Arc<Broker>,
    stop: Arc<AtomicBool>,
    count: AtomicUsize,
}

struct Running {
    thread: JoinHandle<()>,
    dirty_bytes: u64,
}

type Finished = (Arc<Partition>, Result<Cleaned, CleanError>);

impl Cleaner {
    pub fn start(broker: Arc<Broker>) -> std::io::Result<Cleaner> {
        let stop = Arc::new(AtomicBool::new(false));
        let scheduler = Scheduler {
            passes: Arc::new(Passes { broker, stop: stop.clone(), count: AtomicUsize::new(0) }),

            running: BTreeMap::new(),
            finished: mpsc::channel(),
            has_more: false,
            unfinished_bytes: 0,
            failing: BTreeSet::new(),
        };

        let thread = std::thread::Builder::new()
            .name(THREAD_NAME.into())
            .spawn(move || critical_thread(THREAD_NAME, || scheduler.run()))?;
        Ok(Cleaner { stop, thread: Some(thread) })
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // A panic has been logged.
            let _ = thread.join();
        }
    }
}

impl Scheduler {
    fn run(mut self) {
        let mut planned_at = Instant::now();
        let mut waiting = CleanerQueue::default();
        while !self.passes.stop.load(Ordering::Acquire) {
            self.collect_finished();

            let options = self.passes.broker.config.current().cleaner;
            let backoff = Duration::from_millis(options.backoff_ms).clamp(MIN_BACKOFF, MAX_BACKOFF);
            if self.may_start(&options) && waiting.is_empty() && (self.has_more || planned_at.elapsed() >= backoff) {
                waiting = self.due_logs();
                planned_at = Instant::now();
            }

            while self.may_start(&options)
                && let Some((partition, plan)) = waiting.pop(|partition| self.plan(partition))
            {
                self.start(partition, plan);
            }

            self.publish_metrics(&waiting);

            // A pass that ends unparks this thread.
            let next_plan =
                if self.may_start(&options) { backoff.saturating_sub(planned_at.elapsed()) } else { Duration::MAX };
            std::thread::park_timeout(next_plan.min(SETTINGS_POLL));
        }

        self.running.values().for_each(|running| running.thread.thread().unpark());
        for running in self.running.into_values() {
            // A panic has been logged.
            let _ = running.thread.join();
        }
    }

    fn may_start(&self, options: &CleanerConfig) -> bool {
        options.enabled && self.running.len() < options.threads
    }

    /// Gives one pass to each due log that has no running one.
    fn due_logs(&mut self) -> CleanerQueue {
        let mut compacted = self.passes.broker.replicas.partitions();
        compacted.retain(|partition| partition.log().config().cleanup_policy.compact && partition.failure().is_none());

        let keys: BTreeSet<PartitionKey> = compacted.iter().map(|partition| partition.key()).collect();
        self.failing.retain(|key| keys.contains(key));
        compacted.retain(|partition| !self.running.contains_key(&partition.key()));

        self.has_more = false;
        self.unfinished_bytes = 0;
        CleanerQueue::new(compacted, |partition| self.plan(partition))
    }

    fn plan(&mut self, partition: &Partition) -> Option<CleaningPlan> {
        let broker = &self.passes.broker;
        let (min, max) = INTERNAL_SEGMENT_BYTES;
        let cap = if is_internal(partition.topic()) { (partition.size_bytes() / 2).clamp(min, max) } else { u64::MAX };
        let bounds = broker.replicas.cleaning_bounds(partition);

        match partition.log().plan_cleaning(bounds, cap, broker.clock.now_ms()) {
            Ok(Some(plan)) => return Some(plan),
            Ok(None) => drop(self.failing.remove(&partition.key())),
            Err(error) => self.failed(partition, &error.into()),
        }
        None
    }

    fn publish_metrics(&self, waiting: &CleanerQueue) {
        let stats = &self.passes.broker.metrics.cleaner;
        let running: u64 = self.running.values().map(|running| running.dirty_bytes).sum();
        stats.backlog_bytes.store(waiting.dirty_bytes() + running + self.unfinished_bytes, Ordering::Relaxed);
        stats.failing_partitions.store(self.failing.len() as u64, Ordering::Relaxed);
    }

    fn start(&mut self, partition: Arc<Partition>, plan: CleaningPlan) {
        let passes = self.passes.clone();
        let cleaned = partition.clone();
        let finished = self.finished.0.clone();
        let scheduler = std::thread::current();

        let spawned = std::thread::Builder::new().name(THREAD_NAME.into()).spawn(move || {
            let result = catch_unwind(AssertUnwindSafe(|| passes.run(&cleaned, plan)))
                .unwrap_or_else(|_| Err(failure("the pass panicked".to_owned())));
            // The scheduler outlives its passes.
            let _ = finished.send((cleaned, result));
            scheduler.unpark();
        });

        match spawned {
            Ok(thread) => drop(self.running.insert(partition.key(), Running { thread, dirty_bytes: plan.dirty_bytes })),
            Err(error) => self.failed(&partition, &failure(format!("failed to start a thread: {error}"))),
        }
        self.passes.count.store(self.running.len(), Ordering::Relaxed);
    }

    fn collect_finished(&mut self) {
        let broker = self.passes.broker.clone();
        let stats = &broker.metrics.cleaner;

        while let Ok((partition, result)) = self.finished.1.try_recv() {
            let dirty_bytes = self.running.remove(&partition.key()).map_or(0, |running| running.dirty_bytes);
            match result {
                Ok(Cleaned { read, retained, is_partial }) => {
                    tracing::debug!(topic = %partition.topic(), partition = partition.index(), read, retained, "cleaned the log");
                    stats.passes.fetch_add(1, Ordering::Relaxed);
                    stats.read_bytes.fetch_add(read, Ordering::Relaxed);
                    stats.removed_bytes.fetch_add(read.saturating_sub(retained), Ordering::Relaxed);
                    self.failing.remove(&partition.key());
                    self.has_more |= is_partial;
                }
                Err(error) => {
                    self.unfinished_bytes += dirty_bytes;
                    self.failed(&partition, &error);
                }
            }
        }

        self.passes.count.store(self.running.len(), Ordering::Relaxed);
    }

    /// The next round tries again. Only the first failure in a row is logged.
    fn failed(&mut self, partition: &Partition, error: &CleanError) {
        if matches!(error, CleanError::Interrupted | CleanError::Storage(StoreError::Closed)) {
            return;
        }
        self.passes.broker.metrics.cleaner.errors.fetch_add(1, Ordering::Relaxed);
        if self.failing.insert(partition.key()) {
            tracing::error!(topic = %partition.topic(), partition = partition.index(), %error, "failed to compact the log");
        }
    }
}

impl Passes {
    fn run(&self, partition: &Partition, plan: CleaningPlan) -> Result<Cleaned, CleanError> {
        let mut due = Instant::now();

        let map_bytes = self.broker.config.current().cleaner.key_map_bytes as usize;
        let now_ms = self.broker.clock.now_ms();
        self.broker.replicas.clean(partition, plan, map_bytes, now_ms, &mut |bytes| self.throttle(&mut due, bytes))
    }

    fn throttle(&self, due: &mut Instant, bytes: u64) -> bool {
        // The running passes share the rate equally.
        let shared_bytes = bytes as f64 * self.count.load(Ordering::Relaxed).max(1) as f64;
        *due +=
            Duration::from_secs_f64(shared_bytes / self.broker.config.current().cleaner.bytes_per_second.max(1) as f64);
        self.sleep_until(*due)
    }

    /// Returns false once the cleaner must stop.
    fn sleep_until(&self, due: Instant) -> bool {
        while !self.stop.load(Ordering::Acquire) {
            match due.checked_duration_since(Instant::now()) {
                Some(left) if !left.is_zero() => std::thread::park_timeout(left),
                _ => return true,
            }
        }
        false
    }
}

fn failure(what: String) -> CleanError {
    StoreError::Corrupt { path: "cleaner".into(), what }.into()
}
