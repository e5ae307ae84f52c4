//! Evicts uploaded records from the disks, and decides what is ready for an upload.

use std::sync::Arc;

use millrace_log::LogDir;
use millrace_metadata::config::Retention;
use millrace_metadata::names::is_internal;
use millrace_store::StoreError;

use crate::manager::ReplicaManager;
use crate::partition::Partition;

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
    /// Returns the number of replicas that it shortened. `now_ms` is wall-clock time. Blocks on disk.
    pub fn evict(&self, eviction: Eviction, now_ms: i64) -> usize {
        let short_of_space: Vec<_> = self.dirs().iter().filter(|dir| is_short_of_space(dir)).collect();
        let mut shortened = 0;

        for partition in self.partitions().iter().filter(|partition| partition.is_evictable()) {
            // See `apply_retention`.
            if self.is_paused_for_backup() {
                break;
            }

            let mut retention = partition.log().config().local_retention();
            if short_of_space.iter().any(|dir| Arc::ptr_eq(dir, &partition.log_dir())) {
                let half = (partition.size_bytes() / 2).cast_signed();
                retention.bytes = if retention.bytes < 0 { half } else { retention.bytes.min(half) };
            } else if eviction == Eviction::ForSpace {
                continue;
            }

            match partition.evict(retention, now_ms) {
                Ok(is_shortened) => shortened += usize::from(is_shortened),
                Err(StoreError::Closed) => {}
                Err(error) => {
                    tracing::warn!(topic = %partition.topic(), partition = partition.index(), %error, "failed to evict uploaded records");
                }
            }
        }

        if shortened > 0 && !short_of_space.is_empty() {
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
        remote.is_enabled && !remote.is_copy_disabled && !is_internal(self.topic()) && self.failure().is_none()
    }

    /// Whether tiering was turned off, and the leader has earlier records on its disk. As leader, this replica would
    /// delete them.
    pub(crate) fn lacks_history(&self, leader_start: i64) -> bool {
        if leader_start >= self.local_start_offset() || self.log().remote_head().is_some() {
            return false;
        }

        let remote = self.log().config().remote;
        remote.deletes_on_disable && !remote.is_enabled
    }

    /// The offset below which this replica may evict.
    fn evictable_end(&self) -> i64 {
        self.log().remote_head().map_or(0, |head| head.end.min(self.high_watermark()))
    }

    fn evict(&self, retention: Retention, now_ms: i64) -> Result<bool, StoreError> {
        let start = self.local_start_offset();
        let new_start = self.log().retained_from(start..self.evictable_end(), retention, now_ms)?;
        if new_start > start {
            self.log().set_log_start(new_start)?;
        }
        Ok(new_start > start)
    }

    /// Evicts the records up to `last_offset` if the bucket has them all, and returns whether it does. Blocks on disk.
    pub(crate) fn evict_damaged(&self, last_offset: i64) -> bool {
        let is_uploaded = self.is_evictable() && last_offset < self.evictable_end();
        is_uploaded && self.log().set_log_start(last_offset + 1).is_ok()
    }

    /// The offset up to which a leader uploads the batches that follow `from`. Blocks on disk.
    pub fn upload_end(&self, from: i64, now_ms: i64) -> Result<i64, StoreError> {
        let config = self.log().config();
        let high_watermark = self.high_watermark();
        if config.remote.is_copy_disabled || high_watermark <= from {
            return Ok(from);
        }

        self.log().load()?;
        let stable = self.log().last_stable_offset(high_watermark).unwrap_or(from).max(from);
        match config.remote.copy_lag(config.retention()) {
            Some(lag) if !is_short_of_space(&self.log_dir()) => self.log().retained_from(from..stable, lag, now_ms),
            _ => Ok(stable),
        }
    }
}
