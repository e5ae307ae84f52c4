//! State shared by all partitions of a broker: settings, broker liveness and the queue of ISR changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use millrace_log::{LogManager, PartitionKey};
use millrace_metadata::{Image, NodeId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::conflicts::Conflicts;
use crate::pending_work::PendingWork;
use crate::remote_log::RemoteLog;

/// Kafka's replication settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicationSettings {
    /// `replica.lag.time.max.ms`
    pub lag_time_max_ms: i64,
    /// `num.replica.fetchers`: fetchers per leader broker.
    pub fetchers_per_leader: usize,
    /// `replica.fetch.max.bytes`: per partition.
    pub fetch_max_bytes: usize,
    /// `replica.fetch.backoff.ms`: maximum backoff of a partition whose fetch failed.
    pub fetch_backoff_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub checkpoint_interval_ms: u64,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`: total for all directory moves; `None` is unlimited.
    pub move_rate: Option<u64>,
    /// `follower.fetch.last.tiered.offset.enable`
    pub follower_skips_uploaded: bool,
}

impl Default for ReplicationSettings {
    /// Kafka's defaults.
    fn default() -> ReplicationSettings {
        ReplicationSettings {
            lag_time_max_ms: 30_000,
            fetchers_per_leader: 1,
            fetch_max_bytes: 1 << 20,
            fetch_backoff_ms: 1_000,
            checkpoint_interval_ms: 5_000,
            move_rate: None,
            follower_skips_uploaded: true,
        }
    }
}

/// A broker's registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BrokerView {
    epoch: i64,
    /// Neither fenced nor shutting down.
    active: bool,
}

/// The registered brokers, which decide ISR eligibility.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Brokers {
    views: BTreeMap<NodeId, BrokerView>,
}

impl Brokers {
    fn of(image: &Image) -> Brokers {
        let views =
            image.brokers().map(|broker| (broker.id, BrokerView { epoch: broker.epoch, active: broker.is_active() }));
        Brokers { views: views.collect() }
    }

    /// Whether a replica that last fetched with broker epoch `epoch` may join the ISR (KIP-841, KIP-903). An epoch of
    /// −1 is not compared. An unregistered broker is never eligible.
    pub(crate) fn is_isr_eligible(&self, node: NodeId, epoch: i64) -> bool {
        self.views.get(&node).is_some_and(|view| view.active && (epoch == -1 || epoch == view.epoch))
    }

    pub(crate) fn epoch(&self, node: NodeId) -> i64 {
        self.views.get(&node).map_or(-1, |view| view.epoch)
    }
}

pub(crate) struct Shared {
    pub node_id: NodeId,
    pub logs: LogManager,
    settings: RwLock<ReplicationSettings>,
    brokers: RwLock<Arc<Brokers>>,
    /// The image that is applied, or being applied.
    image: RwLock<Arc<Image>>,
    /// This broker's epoch, −1 until it has registered.
    broker_epoch: AtomicI64,
    /// The latest monotonic time passed to any call, in ms.
    now_ms: AtomicI64,
    pub isr: IsrQueue,
    pub conflicts: Conflicts,
    /// A client waits for a leader's report to the controller.
    pub report_due: Notify,
    pub image_changed: Notify,
    /// Unset if tiered storage is off.
    pub remote: OnceLock<Arc<dyn RemoteLog>>,
    pub pending: PendingWork,
}

impl Shared {
    pub(crate) fn new(node_id: NodeId, logs: LogManager) -> Arc<Shared> {
        Arc::new(Shared {
            node_id,
            logs,
            settings: RwLock::default(),
            brokers: RwLock::default(),
            image: RwLock::default(),
            broker_epoch: AtomicI64::new(-1),
            now_ms: AtomicI64::new(0),
            isr: IsrQueue::default(),
            conflicts: Conflicts::default(),
            report_due: Notify::new(),
            image_changed: Notify::new(),
            remote: OnceLock::new(),
            pending: PendingWork::default(),
        })
    }

    pub(crate) fn settings(&self) -> ReplicationSettings {
        *self.settings.read()
    }

    pub(crate) fn set_settings(&self, settings: ReplicationSettings) {
        *self.settings.write() = settings;
    }

    pub(crate) fn brokers(&self) -> Arc<Brokers> {
        self.brokers.read().clone()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.image.read().clone()
    }

    /// Returns whether the broker registrations changed.
    pub(crate) fn set_image(&self, image: &Arc<Image>) -> bool {
        *self.image.write() = image.clone();
        self.image_changed.notify_waiters();

        let next = Brokers::of(image);
        let mut brokers = self.brokers.write();
        let changed = **brokers != next;
        if changed {
            *brokers = Arc::new(next);
        }
        changed
    }

    pub(crate) fn registered(&self, epoch: i64) {
        self.broker_epoch.store(epoch, Ordering::Release);
    }

    /// Whether the latest image assigns leadership to this incarnation of the broker. An earlier incarnation may have
    /// served offsets that this one has lost.
    pub(crate) fn may_lead(&self) -> bool {
        let own = self.broker_epoch.load(Ordering::Acquire);
        own == -1 || self.brokers.read().epoch(self.node_id) == own
    }

    /// The latest known monotonic time in ms.
    pub(crate) fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    /// Advances the known monotonic time to `now_ms` unless it is later already, and returns it.
    pub(crate) fn advance_clock(&self, now_ms: i64) -> i64 {
        self.now_ms.fetch_max(now_ms, Ordering::Relaxed).max(now_ms)
    }
}

/// Partitions with an ISR change to propose.
#[derive(Default)]
pub(crate) struct IsrQueue {
    keys: Mutex<BTreeSet<PartitionKey>>,
    non_empty: Notify,
}

impl IsrQueue {
    pub(crate) fn push(&self, key: PartitionKey) {
        if self.keys.lock().insert(key) {
            self.non_empty.notify_one();
        }
    }

    /// Removes up to `limit` partitions; the rest stay for the next call.
    pub(crate) fn take(&self, limit: usize) -> Vec<PartitionKey> {
        let mut keys = self.keys.lock();
        let mut taken = Vec::with_capacity(keys.len().min(limit));
        while taken.len() < limit {
            let Some(key) = keys.pop_first() else {
                break;
            };
            taken.push(key);
        }

        if !keys.is_empty() {
            self.non_empty.notify_one();
        }
        taken
    }

    pub(crate) async fn non_empty(&self) {
        self.non_empty.notified().await;
    }
}
