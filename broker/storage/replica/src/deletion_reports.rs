//! Reports a leader's deletions until the metadata has them, and applies those that waited for that.

use millrace_metadata::Image;
use millrace_metadata::replica_logs::{LogReport, LogStatus};

use crate::manager::ReplicaManager;
use crate::partition::Partition;

/// The log start offsets that the metadata lacks. Blocks on disk.
pub(crate) fn due(replicas: &ReplicaManager, image: &Image) -> Vec<LogReport> {
    let mut reports = expiries(replicas, image);
    reports.extend(deletions(replicas, image));
    reports
}

/// Retention deletes only what the controller has accepted from this leader epoch.
fn expiries(replicas: &ReplicaManager, image: &Image) -> Vec<LogReport> {
    let pending = &replicas.shared().pending.expiries;
    let requested = std::mem::take(&mut *pending.lock());
    let mut reports = Vec::new();

    for ((topic, index), expiry) in requested {
        let Ok(partition) = replicas.partition_by_id(&topic, index) else { continue };
        if !partition.is_leader() || partition.leader_epoch() != expiry.epoch {
            continue;
        }

        if is_unreported(&partition, image, expiry.end) {
            pending.lock().entry((topic, index)).or_insert(expiry);
            let status = LogStatus::Trimmed { start: expiry.end };
            reports.push(LogReport { topic, partition: index, leader_epoch: expiry.epoch, status });
        } else if let Err(error) = partition.advance_start(expiry.end) {
            tracing::warn!(topic = %partition.topic(), partition = index, %error, "retention failed");
        }
    }
    reports
}

fn deletions(replicas: &ReplicaManager, image: &Image) -> Vec<LogReport> {
    let starts = &replicas.shared().pending.starts;
    let requested = std::mem::take(&mut *starts.lock());
    let mut reports = Vec::new();

    for ((topic, index), start) in requested {
        let Ok(partition) = replicas.partition_by_id(&topic, index) else { continue };
        let leader_epoch = partition.leader_epoch();
        if !partition.is_leader() || start > partition.high_watermark() {
            continue;
        }

        // The start is a follower's, or the topic is no longer tiered.
        if partition.log().remote_head().is_none() && partition.local_start_offset() < start {
            let advanced = partition.advance_start(start);
            if advanced.and_then(|()| partition.log_dir().store()?.sync_unless_full()).is_err() {
                continue;
            }
            replicas.shared().image_changed.notify_waiters();
        }

        if is_unreported(&partition, image, start) {
            let mut starts = starts.lock();
            let waiting = starts.entry((topic, index)).or_default();
            *waiting = start.max(*waiting);
            reports.push(LogReport { topic, partition: index, leader_epoch, status: LogStatus::Trimmed { start } });
        }
    }
    reports
}

fn is_unreported(partition: &Partition, image: &Image, start: i64) -> bool {
    partition.log().remote_head().is_some_and(|head| head.start < start) || partition.is_trim_unreported(image, start)
}
