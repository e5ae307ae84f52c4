//! Coordinates the cleaners of a partition's replicas through the metadata.

use millrace_log::cleaner::{CleanError, Cleaned, CleaningBounds, CleaningPlan, Throttle};
use millrace_metadata::Image;
use millrace_metadata::features::{LOG_REPORTS, MILLRACE_VERSION};
use millrace_metadata::replica_logs::{CleanerProgress, LogReport, LogStatus};

use crate::manager::ReplicaManager;
use crate::partition::Partition;

impl ReplicaManager {
    pub fn cleaning_bounds(&self, partition: &Partition) -> CleaningBounds {
        let mut bounds = self.replica_cleaning_bounds(partition);
        let head = partition.log().remote_head();
        let is_uploading = self.shared().remote.get().is_some()
            && !partition.log().config().remote.is_copy_disabled
            && self.shared().image().is_uploaded(partition.topic())
            && !self.shared().pending.uploads.lock().has_ended;

        // A record must not go because of a later one that is not uploaded yet: a restore would lack both.
        if is_uploading {
            bounds.high_watermark = bounds.high_watermark.min(head.as_ref().map_or(0, |head| head.end));
        }
        // The bucket may still have the values that a tombstone deletes.
        if is_uploading || head.as_ref().is_some_and(|head| head.root.is_some()) {
            let uploaded = head.map_or(0, |head| head.cleaning.expiry_offset.max(head.start));
            bounds.is_expiry_final = !is_uploading && uploaded <= bounds.expiry_offset;
            bounds.expiry_offset = bounds.expiry_offset.min(uploaded);
        }
        bounds
    }

    /// Runs a pass, and interrupts it as soon as a copy may need what it expires. Blocks on disk.
    pub fn clean(
        &self,
        partition: &Partition,
        plan: CleaningPlan,
        map_bytes: usize,
        now_ms: i64,
        throttle: Throttle<'_>,
    ) -> Result<Cleaned, CleanError> {
        partition.log().clean_pass(plan, map_bytes, now_ms, &mut |bytes| {
            throttle(bytes) && plan.expiry_offset <= self.cleaning_bounds(partition).expiry_offset
        })
    }

    /// The bounds that the other replicas set, without those of the bucket.
    pub fn replica_cleaning_bounds(&self, partition: &Partition) -> CleaningBounds {
        let image = self.shared().image();
        let logs = image.replica_logs(partition.key());

        // A copy in progress may already have the records whose marker would expire.
        let expiry_offset = if !partition.is_fully_replicated() || self.is_moving(partition) {
            0
        } else if image.level(MILLRACE_VERSION) < LOG_REPORTS {
            i64::MAX
        } else {
            logs.expiry_offset
        };

        let high_watermark = partition.high_watermark();
        let awaited_clean_end = logs.awaited_clean_end();
        CleaningBounds { high_watermark, expiry_offset, is_expiry_final: false, awaited_clean_end }
    }

    /// The cleaner progress that the metadata lacks. `now_ms` is wall-clock time. Blocks on disk.
    pub fn cleaner_reports(&self, now_ms: i64) -> Vec<LogReport> {
        let image = self.applied_image();
        if image.level(MILLRACE_VERSION) < LOG_REPORTS {
            return Vec::new();
        }
        // The copy of a running move may have records that the cleaner has since removed from its source.
        let settled = self.partitions().into_iter().filter(|partition| !self.is_moving(partition));
        settled.filter_map(|partition| cleaner_report(&partition, &image, now_ms)).collect()
    }
}

/// Also `None` after a storage error, which the cleaner reports.
fn cleaner_report(partition: &Partition, image: &Image, now_ms: i64) -> Option<LogReport> {
    let log = partition.log();
    if !log.config().cleanup_policy.compact {
        return None;
    }
    let node = partition.shared().node_id;
    let known = image.partition_by_id(partition.key()).filter(|known| known.isr.contains(&node))?;
    let logs = image.replica_logs(partition.key());

    // Evicted records need no cleaning here.
    let evicted_end = if log.remote_head().is_some() { partition.local_start_offset() } else { 0 };
    let clean_end = log.clean_end().ok()?.max(evicted_end).min(partition.high_watermark());
    let is_waiting = clean_end > logs.expiry_offset && log.has_expired_horizon(now_ms).ok()?;
    let is_reported = logs.cleaner(node) == CleanerProgress { node, clean_end, is_waiting };
    // Only a report advances the expiry offset, so one is also due after the ISR has become complete.
    if is_reported && logs.next_expiry_offset(known) == logs.expiry_offset {
        return None;
    }

    Some(LogReport {
        topic: partition.topic_id(),
        partition: partition.index(),
        leader_epoch: known.leader_epoch,
        status: LogStatus::Cleaned { clean_end, is_waiting },
    })
}
