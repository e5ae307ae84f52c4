//! The log cleaner's thread: compacts the local replicas, the dirtiest first (`LogCleaner.java`).

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use millrace_log::PartitionKey;
use millrace_log::cleaner::{CleanError, Cleaned, CleaningPlan};
use millrace_metadata::names::is_internal;
use millrace_replica::Partition;
use millrace_store::StoreError;
use millrace_tasks::critical_thread;

use crate::Broker;

/// The active segment of a coordinator's partition ends at half of the log, within these bounds. What a new coordinator
/// must load then follows the live records, even if the partition gets no further writes.
const INTERNAL_SEGMENT_BYTES: (u64, u64) = (256 << 10, 16 << 20);
/// Bounds the pause between rounds from below, so that a backoff of 0 does not spin.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
/// A pause is cut into parts of this length, so that a lower backoff applies at once.
const SETTINGS_POLL: Duration = Duration::from_secs(1);

/// Stops the thread and waits for it on drop.
pub struct Cleaner {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

struct Worker {
    broker: Arc<Broker>,
    stop: Arc<AtomicBool>,
    failing: BTreeSet<PartitionKey>,
}

impl Cleaner {
    pub fn start(broker: Arc<Broker>) -> std::io::Result<Cleaner> {
        let stop = Arc::new(AtomicBool::new(false));
        let worker = Worker { broker, stop: stop.clone(), failing: BTreeSet::new() };
        let body = move || critical_thread("log-cleaner", || worker.run());
        let thread = std::thread::Builder::new().name("log-cleaner".into()).spawn(body)?;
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

impl Worker {
    fn run(mut self) {
        let mut ended = Instant::now();
        let mut has_more = false;
        while self.sleep_until(Instant::now()) {
            let options = self.broker.config.current().cleaner;
            let due = ended
                + Duration::from_millis(options.backoff_ms).clamp(MIN_BACKOFF, Duration::from_secs(u32::MAX.into()));
            if options.enabled && (has_more || Instant::now() >= due) {
                has_more = self.round();
                ended = Instant::now();
            } else {
                let next_poll = Instant::now() + SETTINGS_POLL;
                self.sleep_until(if options.enabled { due.min(next_poll) } else { next_poll });
            }
        }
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

    /// Gives each due log one pass. Returns whether any needs another.
    fn round(&mut self) -> bool {
        let broker = self.broker.clone();
        let stats = &broker.metrics.cleaner;
        let mut due = Vec::new();
        let mut compacted = broker.replicas.partitions();
        compacted.retain(|partition| partition.log().config().cleanup_policy.compact && partition.failure().is_none());

        let keys: BTreeSet<PartitionKey> = compacted.iter().map(|partition| partition.key()).collect();
        self.failing.retain(|key| keys.contains(key));
        for partition in compacted {
            let (min, max) = INTERNAL_SEGMENT_BYTES;
            let cap =
                if is_internal(partition.topic()) { (partition.size_bytes() / 2).clamp(min, max) } else { u64::MAX };
            match partition.log().plan_cleaning(
                broker.replicas.cleaning_bounds(&partition),
                cap,
                self.broker.clock.now_ms(),
            ) {
                Ok(Some(plan)) => due.push((partition, plan)),
                Ok(None) => drop(self.failing.remove(&partition.key())),
                Err(error) => self.failed(&partition, &error.into()),
            }
        }

        due.sort_by(|(_, a), (_, b)| b.dirty_ratio.total_cmp(&a.dirty_ratio));
        stats.backlog_bytes.store(due.iter().map(|(_, plan)| plan.dirty_bytes).sum(), Ordering::Relaxed);
        let mut has_more = false;
        for (partition, mut plan) in due {
            plan.expiry_offset = plan.expiry_offset.min(broker.replicas.cleaning_bounds(&partition).expiry_offset);
            if self.stop.load(Ordering::Acquire) {
                break;
            }

            let panicked =
                |_| Err(StoreError::Corrupt { path: "cleaner".into(), what: "the pass panicked".into() }.into());
            match catch_unwind(AssertUnwindSafe(|| self.pass(&partition, plan))).unwrap_or_else(panicked) {
                Ok(Cleaned { read, retained, is_partial }) => {
                    tracing::debug!(topic = %partition.topic(), partition = partition.index(), read, retained, "cleaned the log");
                    stats.passes.fetch_add(1, Ordering::Relaxed);
                    stats.read_bytes.fetch_add(read, Ordering::Relaxed);
                    stats.removed_bytes.fetch_add(read.saturating_sub(retained), Ordering::Relaxed);
                    stats.backlog_bytes.fetch_sub(plan.dirty_bytes, Ordering::Relaxed);
                    self.failing.remove(&partition.key());
                    has_more |= is_partial;
                }
                Err(error) => self.failed(&partition, &error),
            }
        }

        stats.failing_partitions.store(self.failing.len() as u64, Ordering::Relaxed);
        has_more
    }

    fn pass(&self, partition: &Partition, plan: CleaningPlan) -> Result<Cleaned, CleanError> {
        let mut due = Instant::now();
        let mut throttle = |bytes: u64| {
            let seconds = bytes as f64 / self.broker.config.current().cleaner.bytes_per_second.max(1) as f64;
            due += Duration::from_secs_f64(seconds);
            self.sleep_until(due) && plan.expiry_offset <= self.broker.replicas.cleaning_bounds(partition).expiry_offset
        };

        let map_bytes = self.broker.config.current().cleaner.key_map_bytes as usize;
        partition.log().clean_pass(plan, map_bytes, self.broker.clock.now_ms(), &mut throttle)
    }

    /// The next round tries again. Only the first failure in a row is logged.
    fn failed(&mut self, partition: &Partition, error: &CleanError) {
        if matches!(error, CleanError::Interrupted | CleanError::Storage(StoreError::Closed)) {
            return;
        }
        self.broker.metrics.cleaner.errors.fetch_add(1, Ordering::Relaxed);
        if self.failing.insert(partition.key()) {
            tracing::error!(topic = %partition.topic(), partition = partition.index(), %error, "failed to compact the log");
        }
    }
}
