//! Coordinates the cleaners of a partition's replicas through the metadata.

use millrace_log::cleaner::CleaningBounds;
use millrace_metadata::Image;
use millrace_metadata::features::{LOG_REPORTS, MILLRACE_VERSION};
use millrace_metadata::replica_logs::{CleanerProgress, LogReport, LogStatus};

use crate::manager::ReplicaManager;
use crate::partition::Partition;

impl ReplicaManager {
    pub fn cleaning_bounds(&self, partition: &Partition) -> CleaningBounds {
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
        CleaningBounds { high_watermark, expiry_offset, awaited_clean_end: logs.awaited_clean_end() }
    }

    /// The cleaner progress that the metadata lacks. `now_ms` is wall-clock time. Blocks on disk.
    pub fn cleaner_reports(&self, now_ms: i64) -> Vec<LogReport> {
        let image = self.applied_image();
        if image.level(MILLRACE_VERSION) < LOG_REPORTS {
            return Vec::new();
        }
        self.partitions().iter().filter_map(|partition| cleaner_report(partition, &image, now_ms)).collect()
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

    let clean_end = log.clean_end().ok()?.min(partition.high_watermark());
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
