//! Tells the controller and the leader which replicas lack local history, for elections and for turning tiering off.

use std::collections::BTreeMap;

use millrace_log::PartitionKey;
use millrace_metadata::config::RemoteConfig;
use millrace_metadata::features::{LOCAL_STARTS, MILLRACE_VERSION, ONE_HISTORY};
use millrace_metadata::replica_logs::{LogReport, LogStatus};
use millrace_metadata::tiering::RemoteHead;
use millrace_metadata::{Image, NodeId, PartitionImage};
use millrace_store::StoreError;

use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::pending_work::LastRetention;

impl ReplicaManager {
    /// Whether a report can become due without a new image.
    pub fn reports_local_starts(&self) -> bool {
        self.shared().image().tiering().disabling().next().is_some() || !self.shared().pending.skipped.lock().is_empty()
    }

    /// The local start offsets that the metadata lacks. `now_ms` is wall-clock time. Blocks on disk.
    pub fn local_start_reports(&self, now_ms: i64) -> Vec<LogReport> {
        let image = self.applied_image();
        let mut reports = self.skip_reports(&image);
        let Some(_no_eviction) = self.shared().pending.evicting.try_lock() else { return reports };

        let mut by_dir = BTreeMap::new();
        for topic in image.tiering().disabling().filter_map(|id| image.topic_by_id(id)) {
            for (index, _) in (0..).zip(&topic.partitions) {
                if let Ok(partition) = self.partition_by_id(&topic.id, index)
                    && let Some(report) = partition.local_start_report(&image, now_ms)
                {
                    let dir = partition.log_dir();
                    by_dir.entry(dir.id()).or_insert((dir, Vec::new())).1.push(report);
                }
            }
        }

        // Without the head, a crash must not bring deleted records back.
        for (dir, due) in by_dir.into_values() {
            if dir.store().and_then(|store| store.sync_unless_full()).is_ok() {
                reports.extend(due);
            }
        }
        reports
    }

    fn skip_reports(&self, image: &Image) -> Vec<LogReport> {
        let tiering = image.tiering();
        let mut skipped = self.shared().pending.skipped.lock();
        skipped.retain(|key, offset| {
            let Some(head) = tiering.head(*key).filter(|_| !tiering.is_disabling(&key.0)) else { return false };
            let stored = tiering.local_starts(*key).of(self.node_id()).map(|start| start.offset);
            stored != Some(*offset).filter(|offset| *offset > head.start)
        });

        skipped.iter().filter_map(|(key, offset)| report(image, *key, *offset, *offset)).collect()
    }

    /// Call it before the settings of `next` are applied. `until_ms` is `None` unless this broker evicts.
    pub(super) fn keep_local_retentions(&self, before: &Image, next: &Image, until_ms: Option<i64>) {
        let retentions = &self.shared().pending.last_retentions;
        retentions.lock().retain(|key, _| next.tiering().is_disabling(&key.0));
        let Some(until_ms) = until_ms else { return };

        let disabled = next.tiering().disabling().filter(|id| !before.tiering().is_disabling(id));
        for topic in disabled.filter_map(|id| before.topic_by_id(id)) {
            for (index, _) in (0..).zip(&topic.partitions) {
                let Ok(partition) = self.partition_by_id(&topic.id, index) else { continue };
                let limits = partition.log().config().local_retention();
                retentions.lock().insert(partition.key(), LastRetention { limits, until_ms });
            }
        }
    }
}

impl Partition {
    /// Makes elections avoid this replica, which lacks the records below `offset`.
    pub(super) fn report_skipped(&self, offset: i64) {
        if self.shared().image().level(MILLRACE_VERSION) >= LOCAL_STARTS {
            self.shared().pending.skipped.lock().insert(self.key(), offset);
            self.shared().report_due.notify_one();
        }
    }

    /// After its first eviction, a replica has as much history as the others.
    pub(super) fn withdraw_skipped(&self) {
        if self.shared().image().tiering().local_starts(self.key()).of(self.shared().node_id).is_some() {
            self.report_skipped(0);
        }
    }

    /// Also `None` after a storage error.
    fn local_start_report(&self, image: &Image, now_ms: i64) -> Option<LogReport> {
        let node = self.shared().node_id;
        let known = image.partition_by_id(self.key())?;
        let head = image.tiering().head(self.key())?;

        let offset = if known.isr.contains(&node) && (self.is_leader() || self.is_follower()) {
            self.local_start_offset()
        } else if self.must_start_from_bucket(image, known, head).ok()? {
            let end = head.restore.map_or(head.end, |restore| restore.end.max(head.end));
            if known.leader == node {
                self.skip_empty_log_to(end).ok()?;
            }
            end
        } else {
            return None;
        };
        let stored = image.tiering().local_starts(self.key()).of(node);
        if stored.is_some_and(|stored| stored.offset == offset && stored.partition_epoch == known.partition_epoch) {
            return None;
        }

        report(image, self.key(), offset, self.retained_offset(offset, now_ms).ok()?)
    }

    /// A report may remove the head, and a restored leader would then assign its offsets again.
    fn skip_empty_log_to(&self, end: i64) -> Result<(), StoreError> {
        let _role = self.locked_state();
        let is_behind = !self.is_leader() && self.size_bytes() == 0 && self.log_end_offset() < end;
        if is_behind { self.skip_to(end) } else { Ok(()) }
    }

    /// Where a log that starts at `offset` would start after one more eviction. A replica that was stopped, or could
    /// not evict, keeps everything.
    fn retained_offset(&self, offset: i64, now_ms: i64) -> Result<i64, StoreError> {
        let last = self.shared().pending.last_retentions.lock().get(&self.key()).copied();
        let Some((retention, time_ms)) = last.map(|last| last.at(now_ms)) else { return Ok(offset) };
        let retained =
            self.log().retained_from(offset..self.intact_end().min(self.readable_end()), retention, time_ms)?;

        let config = self.log().config();
        if config.remote.local_retention == RemoteConfig::default().local_retention {
            return Ok(retained);
        }

        // The change that turned tiering off may have raised it.
        let current = RemoteConfig { is_enabled: true, ..config.remote }.local_retention(config.retention());
        self.log().retained_from(offset..retained, current, time_ms)
    }

    /// Such a replica keeps no history, and must not be awaited: the bucket may be gone for good.
    fn must_start_from_bucket(
        &self,
        image: &Image,
        known: &PartitionImage,
        head: &RemoteHead,
    ) -> Result<bool, StoreError> {
        if known.leader == self.shared().node_id {
            let awaits_bucket = self.shared().pending.rebuilds.lock().get(&self.key()) == Some(&known.leader_epoch);
            // A log that lacks only markers stays.
            return Ok(awaits_bucket && !self.continues(head)?);
        }

        let leader = image.tiering().local_starts(self.key()).of(known.leader);
        Ok(leader.is_some_and(|leader| {
            leader.partition_epoch == known.partition_epoch && self.log_end_offset() < leader.offset
        }))
    }

    /// Whether tiering ends once all replicas have the records from the log start offset on.
    fn has_final_start(&self) -> bool {
        self.shared().image().tiering().local_starts(self.key()).final_start.is_some()
    }

    /// The start offset that a follower sends to its leader.
    pub(crate) fn follower_start(&self) -> i64 {
        let log_start = self.log_start_offset();
        let local_start = self.local_start_offset();
        if local_start > log_start && self.has_final_start() { local_start } else { log_start }
    }

    /// Whether tiering was turned off, and a follower must copy the earlier records of its leader.
    pub(crate) fn lacks_history(&self, follower_start: i64, leader_start: i64) -> bool {
        if follower_start <= leader_start {
            return false;
        }
        if self.log().remote_head().is_some() {
            return self.has_final_start() && (!self.is_leader() || self.local_start_offset() <= leader_start);
        }

        // Below `LOCAL_STARTS`, the head is removed at once.
        let remote = self.log().config().remote;
        remote.deletes_on_disable && !remote.is_enabled
    }

    /// Whether a replica must copy its leader's earlier records before it is in the ISR. One that was away when tiering
    /// ended returns with a log that starts after its evicted records, and the topic's settings may no longer show that.
    pub(crate) fn must_copy_history(&self, follower: NodeId, follower_start: i64, leader_start: i64) -> bool {
        let is_in_isr = || {
            let image = self.shared().image();
            image.partition_by_id(self.key()).is_some_and(|known| known.isr.contains(&follower))
        };

        self.lacks_history(follower_start, leader_start)
            || (follower_start > leader_start && self.may_follow_erased_uploads(follower_start) && !is_in_isr())
    }

    /// Whether another log may start at `start` because it evicted records that the bucket no longer has. From
    /// `ONE_HISTORY` on, the metadata has the deletions that a leader must repeat, so it need not trust such a start.
    pub(crate) fn may_follow_erased_uploads(&self, start: i64) -> bool {
        let image = self.shared().image();
        image.tiering().claim().is_some()
            && image.level(MILLRACE_VERSION) >= ONE_HISTORY
            && self.log().remote_head().is_none_or(|head| head.end < start)
    }
}

fn report(image: &Image, key: PartitionKey, offset: i64, retained_offset: i64) -> Option<LogReport> {
    let known = image.partition_by_id(key)?;
    let status = LogStatus::LocalStart { partition_epoch: known.partition_epoch, offset, retained_offset };
    Some(LogReport { topic: key.0, partition: key.1, leader_epoch: known.leader_epoch, status })
}
