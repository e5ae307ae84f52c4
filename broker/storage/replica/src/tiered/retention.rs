//! Evicts uploaded records from the disks, and decides what is ready for an upload.

use std::ops::Range;
use std::sync::Arc;

use millrace_log::{LogDir, PartitionKey};
use millrace_metadata::Image;
use millrace_metadata::config::Retention;
use millrace_metadata::features::{LOCAL_STARTS, MILLRACE_VERSION};
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::Location;
use millrace_store::StoreError;

use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::pending_work::LastRetention;

/// On a disk with less free space than this, each eviction halves the replicas, whatever their local retention.
const LOW_SPACE_PERCENT: u64 = 10;

/// Which uploaded records may leave the disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Eviction {
    /// Those beyond the local retention, and more on a nearly full disk.
    Regular,
    /// Only those on a nearly full disk, because clients cannot read the bucket at the moment.
    ForSpace,
}

impl ReplicaManager {
    /// Stops the cleaners from waiting for uploads, because another cluster owns the bucket.
    pub fn end_uploads(&self) {
        self.shared().pending.uploads.lock().has_ended = true;
    }

    /// Undoes [`ReplicaManager::end_uploads`].
    pub fn resume_uploads(&self) {
        self.shared().pending.uploads.lock().has_ended = false;
    }

    /// Stops repairs and [`ReplicaManager::evict_before`] from evicting, until the next [`Eviction::Regular`].
    pub fn suspend_eviction(&self) {
        self.shared().pending.uploads.lock().evicted_ms = None;
    }

    /// Stops the eviction of a partition for as long as its committed manifest is `root`, which the bucket has lost.
    pub fn set_lost_manifest(&self, key: PartitionKey, root: Location) {
        self.shared().pending.uploads.lock().lost_manifests.insert(key, root);
    }

    /// Keeps a replica's records from `offset` on, also on a full disk and when tiering is turned off. `None` undoes that.
    pub fn set_unreadable(&self, key: PartitionKey, offset: Option<i64>) {
        let unreadable = &mut self.shared().pending.uploads.lock().unreadable;
        match offset {
            Some(offset) => unreadable.insert(key, offset),
            None => unreadable.remove(&key),
        };
    }

    pub fn has_lost_manifest(&self, partition: &Partition) -> bool {
        let lost = self.shared().pending.uploads.lock().lost_manifests.get(&partition.key()).copied();
        lost.is_some() && lost == partition.log().remote_head().and_then(|head| head.root)
    }

    pub(crate) fn may_evict(&self, partition: &Partition) -> bool {
        partition.is_evictable() && !self.has_lost_manifest(partition)
    }

    /// Applies the local retention a last time on the leaders for which `next` turns tiering off. Otherwise each follower
    /// that has evicted since its leader did would have to copy its log again. Call it before [`ReplicaManager::apply`].
    /// `now_ms` is wall-clock time. Blocks on disk.
    pub fn evict_before(&self, next: &Image, upload_interval_ms: i64, now_ms: i64) {
        let evicted_ms = self.shared().pending.uploads.lock().evicted_ms;
        // While the bucket fails, nobody evicts. The records that have stayed for that reason may be the only copy.
        let until_ms = evicted_ms.map(|ms| ms.saturating_add(upload_interval_ms.saturating_mul(2)));
        let current = self.shared().image();
        self.keep_local_retentions(&current, next, until_ms);

        let Some(until_ms) = until_ms.filter(|_| !self.is_paused_for_backup()) else { return };
        for key in next.tiering().changed_since(current.tiering()) {
            if next.tiering().head(key).is_none()
                && next.partition_by_id(key).is_some()
                && let Ok(partition) = self.partition_by_id(&key.0, key.1)
                && partition.is_leader()
                && self.may_evict(&partition)
            {
                let last = LastRetention { limits: partition.log().config().local_retention(), until_ms };
                let (retention, time_ms) = last.at(now_ms);
                partition.evict(retention, i64::MAX, time_ms);
            }
        }
    }

    /// The offsets that [`Eviction::Regular`] would evict now. `now_ms` is wall-clock time. Blocks on disk.
    pub fn due_evictions(&self, now_ms: i64) -> Vec<(Arc<Partition>, Range<i64>)> {
        let mut due = Vec::new();
        for (partition, retention) in self.local_retentions(Eviction::Regular) {
            let offsets = partition.or_warn(partition.due_offsets(retention, i64::MAX, now_ms));
            due.extend(offsets.filter(|offsets| !offsets.is_empty()).map(|offsets| (partition, offsets)));
        }
        due
    }

    /// The replicas that may evict, and what each of them keeps.
    fn local_retentions(&self, eviction: Eviction) -> impl Iterator<Item = (Arc<Partition>, Retention)> {
        let short_of_space: Vec<_> = self.dirs().iter().filter(|dir| is_short_of_space(dir)).collect();

        self.partitions().into_iter().filter(|partition| self.may_evict(partition)).filter_map(move |partition| {
            let mut retention = partition.log().config().local_retention();
            if short_of_space.iter().any(|dir| Arc::ptr_eq(dir, &partition.log_dir())) {
                let half = (partition.size_bytes() / 2).cast_signed();
                retention.bytes = if retention.bytes < 0 { half } else { retention.bytes.min(half) };
            } else if eviction == Eviction::ForSpace {
                return None;
            }
            Some((partition, retention))
        })
    }

    /// Returns the number of replicas that it shortened. `now_ms` is wall-clock time. Blocks on disk.
    pub fn evict(&self, eviction: Eviction, now_ms: i64) -> usize {
        self.evict_below(eviction, |_| i64::MAX, now_ms)
    }

    /// As [`ReplicaManager::evict`], but each partition keeps the offsets from its `limit` on.
    pub fn evict_below(&self, eviction: Eviction, limit: impl Fn(PartitionKey) -> i64, now_ms: i64) -> usize {
        let _evicting = self.shared().pending.evicting.lock();
        let mut shortened = 0;
        if eviction == Eviction::Regular {
            self.shared().pending.uploads.lock().evicted_ms = Some(now_ms);
        }

        let image = self.shared().image();
        self.shared().pending.uploads.lock().lost_manifests.retain(|key, _| image.partition_by_id(*key).is_some());

        for (partition, retention) in self.local_retentions(eviction) {
            // See `apply_retention`.
            if self.is_paused_for_backup() {
                break;
            }
            shortened += usize::from(partition.evict(retention, limit(partition.key()), now_ms));
        }

        if shortened > 0 && self.dirs().iter().any(|dir| is_short_of_space(dir)) {
            tracing::info!("a disk has less than {LOW_SPACE_PERCENT}% free space, so uploaded records leave it early");
        }
        shortened
    }
}

fn is_short_of_space(dir: &LogDir) -> bool {
    let Ok(store) = dir.store() else { return false };
    let usage = store.usage();
    store.is_full() || usage.free < usage.total / 100 * LOW_SPACE_PERCENT
}

impl Partition {
    /// Whether records leave this replica once they are uploaded. Coordinators must load without the bucket.
    pub fn is_evictable(&self) -> bool {
        let remote = self.log().config().remote;
        remote.is_enabled && !remote.is_copy_disabled && !is_service_state(self.topic()) && self.failure().is_none()
    }

    /// The offset of [`ReplicaManager::set_unreadable`], or else [`i64::MAX`].
    pub fn readable_end(&self) -> i64 {
        self.shared().pending.uploads.lock().unreadable.get(&self.key()).copied().unwrap_or(i64::MAX)
    }

    /// The offset below which this replica may evict.
    fn evictable_end(&self) -> i64 {
        self.intact_end().min(self.high_watermark())
    }

    /// The offset up to which the bucket has this replica's records.
    pub(super) fn intact_end(&self) -> i64 {
        let end = self.log().remote_head().map_or(0, |head| head.end.min(self.log_end_offset()));
        match self.shared().image().tiering().damage(self.key()) {
            Some(damage) if self.local_start_offset() < damage.end => {
                end.min(damage.start.max(self.local_start_offset()))
            }
            _ => end,
        }
    }

    /// Returns whether the log is shorter.
    fn evict(&self, retention: Retention, limit: i64, now_ms: i64) -> bool {
        let due = self.or_warn(self.due_offsets(retention, limit.min(self.readable_end()), now_ms));
        let Some(due) = due.filter(|due| !due.is_empty()) else { return false };

        self.store_evicted_timestamp(due.end);
        let is_shortened = self.or_warn(self.log().set_log_start(due.end)).is_some();
        if is_shortened {
            self.withdraw_skipped();
        }
        is_shortened
    }

    fn due_offsets(&self, retention: Retention, limit: i64, now_ms: i64) -> Result<Range<i64>, StoreError> {
        let start = self.local_start_offset();
        let end = self.evictable_end().min(limit);
        Ok(start..self.log().retained_from(start..end, retention, now_ms)?)
    }

    fn or_warn<T>(&self, step: Result<T, StoreError>) -> Option<T> {
        if let Some(error) = step.as_ref().err().filter(|error| !matches!(error, StoreError::Closed)) {
            tracing::warn!(topic = %self.topic(), partition = self.index(), %error, "failed to evict uploaded records");
        }
        step.ok()
    }

    /// Evicts the records up to `last_offset` if the bucket has them all, and returns whether it does. Blocks on disk.
    pub(crate) fn evict_damaged(&self, last_offset: i64) -> bool {
        let is_rolled_back = self.shared().image().tiering().claim().is_some_and(|claim| claim.is_rolled_back);
        let end = self.evictable_end().min(self.readable_end());
        if is_rolled_back || last_offset >= end || !self.shared().pending.uploads.lock().owns_bucket() {
            return false;
        }

        self.store_evicted_timestamp(last_offset + 1);
        self.log().set_log_start(last_offset + 1).is_ok()
    }

    /// A failure must not stop the eviction. Lookups by time then read the bucket.
    pub(super) fn store_evicted_timestamp(&self, new_start: i64) {
        if self.shared().image().level(MILLRACE_VERSION) >= LOCAL_STARTS
            && let Err(error) = self.log().store_evicted_timestamp(new_start)
        {
            tracing::debug!(topic = %self.topic(), partition = self.index(), %error, "failed to store the highest evicted timestamp");
        }
    }

    /// The offset up to which a leader uploads the batches that follow `from`. Blocks on disk.
    pub fn upload_end(&self, from: i64, now_ms: i64) -> Result<i64, StoreError> {
        let config = self.log().config();
        let high_watermark = self.high_watermark();
        // A restore point keeps its objects, with other topics' records, until the uploads have passed it.
        let restore = self.log().remote_head().and_then(|head| head.restore).filter(|restore| restore.root.is_some());
        let restored = restore.map_or(from, |restore| restore.end.max(from));
        let limit = if config.remote.is_copy_disabled { restored } else { i64::MAX };
        if high_watermark.min(limit) <= from {
            return Ok(from);
        }

        self.log().load()?;
        let stable = self.log().last_stable_offset(high_watermark).unwrap_or(from).clamp(from, limit);
        let Some(mut lag) = config.remote.copy_lag(config.retention()).filter(|_| !is_short_of_space(&self.log_dir()))
        else {
            return Ok(stable);
        };

        // Cleaners stop at the last upload.
        if config.cleanup_policy.compact && !(0..config.max_compaction_lag_ms).contains(&lag.ms) {
            lag.ms = config.max_compaction_lag_ms;
        }
        Ok(self.log().retained_from(from..stable, lag, now_ms)?.max(restored.min(stable)))
    }
}
