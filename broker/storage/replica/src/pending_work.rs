//! What replicas wait for: the bucket, or the controller.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use millrace_log::{PartitionKey, RemoteState};
use millrace_metadata::config::Retention;
use millrace_metadata::replica_logs::LogPosition;
use millrace_metadata::tiering::Location;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The start of a follower's next copy of a log.
pub(crate) struct Seed {
    /// It is void in any other epoch, because the bucket may have lost the records that it skips.
    pub leader_epoch: i32,
    pub offset: i64,
    pub state: RemoteState,
}

/// A replica's local retention from before tiering was turned off.
#[derive(Clone, Copy)]
pub(crate) struct LastRetention {
    pub limits: Retention,
    /// Until when the other replicas may have applied it, in ms since 1970.
    pub until_ms: i64,
}

impl LastRetention {
    /// The limits, and the time at which to apply them. Neither a later time nor later records make them delete more.
    pub fn at(self, now_ms: i64) -> (Retention, i64) {
        if now_ms <= self.until_ms {
            (self.limits, now_ms)
        } else {
            (Retention { bytes: -1, ..self.limits }, self.until_ms)
        }
    }
}

/// What eviction and cleaning must know of this broker's uploads.
#[derive(Default)]
pub(crate) struct UploadState {
    /// When it last applied the local retention, in ms since 1970. `None` while the bucket is not verified.
    pub evicted_ms: Option<i64>,
    /// Manifests that the bucket has lost. While one is committed, the disks may have the only copy of its records.
    pub lost_manifests: BTreeMap<PartitionKey, Location>,
    /// The first offset of an object that this broker has failed to read before an eviction.
    pub unreadable: BTreeMap<PartitionKey, i64>,
    /// This cluster uploads nothing until an operator lets it take the bucket over.
    pub has_ended: bool,
}

impl UploadState {
    /// The first eviction follows the check of the lease.
    pub fn owns_bucket(&self) -> bool {
        self.evicted_ms.is_some() && !self.has_ended
    }
}

#[derive(Default)]
pub(crate) struct PendingWork {
    pub uploads: Mutex<UploadState>,
    /// The replicas that cannot continue without the bucket, and in which leader epoch. They do not fetch meanwhile.
    pub rebuilds: Mutex<BTreeMap<PartitionKey, i32>>,
    /// The leader epochs in which a log has got every marker that the bucket can supply.
    pub marked: Mutex<BTreeMap<PartitionKey, i32>>,
    pub rebuild_requested: Notify,
    /// A replica has begun to lead although the metadata has not changed.
    pub leader_rebuilt: Notify,
    pub seeds: Mutex<BTreeMap<PartitionKey, Seed>>,
    /// The log start offsets that leaders have yet to commit.
    pub starts: Mutex<BTreeMap<PartitionKey, i64>>,
    /// The log start offsets that retention asks for, each with its leader epoch.
    pub expiries: Mutex<BTreeMap<PartitionKey, LogPosition>>,
    /// The offsets that replicas have skipped by starting from the bucket, until the metadata has them. 0 withdraws one.
    pub skipped: Mutex<BTreeMap<PartitionKey, i64>>,
    /// Of the replicas that were evicting when tiering was turned off. The same change may have reset their settings.
    pub last_retentions: Mutex<BTreeMap<PartitionKey, LastRetention>>,
    /// Held during an eviction, which may have begun before tiering was turned off.
    pub evicting: Mutex<()>,
    /// The last snapshot of a clean stop has begun.
    pub is_stopping: AtomicBool,
}

impl PendingWork {
    pub fn request_rebuild(&self, key: PartitionKey, leader_epoch: i32) {
        let mut rebuilds = self.rebuilds.lock();
        let requested = rebuilds.entry(key).or_insert(leader_epoch);
        *requested = leader_epoch.max(*requested);
        self.rebuild_requested.notify_one();
    }

    pub fn forget(&self, key: &PartitionKey) {
        self.uploads.lock().unreadable.remove(key);
        self.rebuilds.lock().remove(key);
        self.marked.lock().remove(key);
        self.seeds.lock().remove(key);
        self.starts.lock().remove(key);
        self.expiries.lock().remove(key);
        self.skipped.lock().remove(key);
        self.last_retentions.lock().remove(key);
    }
}
