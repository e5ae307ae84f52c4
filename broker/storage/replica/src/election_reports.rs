//! Reports where the local logs end while their partitions have no ISR, so that the most complete log is elected.
//! While another log can take over, the leader reports its first append. It always reports the deletion of replicated
//! or uploaded records.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::features::{LOG_REPORTS, MILLRACE_VERSION, PROVISIONAL_ELECTIONS};
use millrace_metadata::replica_logs::{Candidate, LogReport, LogStatus};
use millrace_metadata::{Image, NodeId, diff};

use crate::deletion_reports;
use crate::error::CommitError;
use crate::manager::ReplicaManager;
use crate::partition::Partition;

/// How long a restarted replica waits for the other replicas before it leads without comparing logs with them.
pub const ELECTION_WAIT_MS: i64 = 10_000;

/// The elections that concern one run of a broker.
#[derive(Default)]
pub struct ElectionReports {
    image: Arc<Image>,
    /// The partitions whose logs are being compared, and when their latest election began, in monotonic ms.
    open: BTreeMap<PartitionKey, i64>,
    /// A leader waits for the controller to store a deletion.
    has_deletions: bool,
}

impl ElectionReports {
    /// Whether only a new image can make a report due.
    pub fn is_idle(&self) -> bool {
        self.open.is_empty() && !self.has_deletions
    }

    /// The reports that the metadata lacks. `now_ms` is monotonic. Blocks on disk.
    pub fn due(&mut self, replicas: &ReplicaManager, now_ms: i64) -> Vec<LogReport> {
        let image = replicas.applied_image();
        if image.level(MILLRACE_VERSION) < LOG_REPORTS {
            return Vec::new();
        }

        let node = replicas.node_id();
        self.open.retain(|key, _| is_open(&image, *key, node));
        let changes = diff::topics(&self.image, &image);
        for topic in changes.created.iter().chain(changes.changed.iter().map(|(_, now)| now)) {
            for key in (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index)) {
                if is_open(&image, key, node) {
                    let since_ms = self.open.entry(key).or_insert(now_ms);
                    // That leader may have the only complete log.
                    if has_lost_leader(&self.image, &image, key) {
                        *since_ms = now_ms;
                    }
                }
            }
        }
        self.image = image.clone();

        let mut reports = deletion_reports::due(replicas, &image);
        self.has_deletions = !reports.is_empty();
        for ((topic, index), since_ms) in &self.open {
            let Ok(partition) = replicas.partition_by_id(topic, *index) else { continue };
            let is_complete = partition.was_in_sync() && !partition.is_leader();
            let has_waited = is_complete || now_ms - since_ms >= ELECTION_WAIT_MS;
            reports.extend(report(&partition, &image, has_waited));
        }
        reports
    }
}

fn is_open(image: &Image, key: PartitionKey, node: NodeId) -> bool {
    let Some(known) = image.partition_by_id(key) else { return false };
    let is_shared = known.replicas.len() > 1 && known.replicas.contains(&node);
    is_shared && (known.isr.is_empty() || image.replica_logs(key).comparison.is_some())
}

fn has_lost_leader(before: &Image, now: &Image, key: PartitionKey) -> bool {
    let (Some(before), Some(now)) = (before.partition_by_id(key), now.partition_by_id(key)) else { return false };
    // A leader that came and went between the images takes two epochs. A cancelled reassignment takes one.
    let had_leader = before.has_leader() || now.leader_epoch.wrapping_sub(before.leader_epoch) >= 2;
    had_leader && now.isr.is_empty()
}

impl ReplicaManager {
    /// Resolves when an append or a deletion waits for a report. Only one task may wait at a time.
    pub async fn report_due(&self) {
        self.shared().report_due.notified().await;
    }
}

impl Partition {
    /// Resolves when no replica can take over with the records below `start`.
    pub(crate) async fn wait_for_reported_start(&self, start: i64) -> Result<(), CommitError> {
        loop {
            let changed = self.shared().image_changed.notified();
            let image = self.shared().image();
            if image.partition_by_id(self.key()).is_none_or(|known| known.leader != self.shared().node_id) {
                return Err(CommitError::NotLeader);
            }
            let is_applied = self.log().remote_head().map_or(self.local_start_offset(), |head| head.start) >= start;
            if is_applied && !is_start_unreported(&image, self.key(), start) && !self.is_trim_unreported(&image, start)
            {
                return Ok(());
            }

            self.shared().report_due.notify_one();
            changed.await;
        }
    }
}

fn is_start_unreported(image: &Image, key: PartitionKey, start: i64) -> bool {
    image.level(MILLRACE_VERSION) >= PROVISIONAL_ELECTIONS
        && image.replica_logs(key).elected().is_some_and(|elected| elected.start < start)
}

/// Also `None` if the log is unreadable: such a replica must not lead.
fn report(partition: &Partition, image: &Image, has_waited: bool) -> Option<LogReport> {
    // The lock keeps the replica from becoming leader while its epochs are read.
    let state = partition.locked_state();
    let known = image.partition_by_id(partition.key()).filter(|known| known.leader_epoch == state.leader_epoch)?;

    let start = partition.log_start_offset();
    let status = if partition.needs_confirmation() {
        LogStatus::Appended
    } else if partition.is_leader() && is_start_unreported(image, partition.key(), start) {
        LogStatus::Trimmed { start }
    } else {
        log_end(partition, image, has_waited)?
    };

    Some(LogReport {
        topic: partition.topic_id(),
        partition: partition.index(),
        leader_epoch: known.leader_epoch,
        status,
    })
}

/// `None` if the controller does not need it.
fn log_end(partition: &Partition, image: &Image, has_waited: bool) -> Option<LogStatus> {
    let known = image.partition_by_id(partition.key())?;
    // A leader that has taken over stops waiting for a follower.
    let has_min_isr = partition.log().config().min_insync_replicas <= 1;
    let commits_alone = partition.is_leader() && has_waited && has_min_isr && !known.elr.is_empty();
    if known.has_leader() && !commits_alone && !partition.supersedes_leader(image).ok()? {
        return None;
    }

    let node = partition.shared().node_id;
    let broker = image.broker(node).filter(|broker| broker.is_active())?;
    let comparison = image.replica_logs(partition.key()).comparison.as_ref();
    let log = partition.log_summary(comparison.map_or(known.leader_epoch, |open| open.since_epoch)).ok()?;

    let candidate = Candidate { node, broker_epoch: broker.epoch, log, has_waited };
    // A report that has not replaced the leader is repeated, because the broker may have been fenced at the time.
    if !known.has_leader() && comparison.and_then(|open| open.candidate(node)) == Some(&candidate) {
        return None;
    }

    Some(LogStatus::End { log: candidate.log, has_waited })
}
