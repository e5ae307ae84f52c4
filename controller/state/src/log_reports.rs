//! ReportLogs: stores what a broker reports about its logs, then elects leaders and advances expiry offsets.

use millrace_metadata::features::{self, LOG_REPORTS, MILLRACE_VERSION, ONE_HISTORY, PROVISIONAL_ELECTIONS};
use millrace_metadata::local_starts::LocalStart;
use millrace_metadata::replica_logs::{
    Candidate, CleanerProgress, LogComparison, LogPosition, LogReport, LogStatus, ReplicaLogs, SUMMARY_EPOCHS_MAX,
};
use millrace_metadata::{ApiError, NodeId, PartitionImage, Record};

use crate::draft::elr_enabled;
use crate::partition_change::ChangeBuilder;
use crate::{Defaults, Draft, disable_tiering, tiering};

/// Ignores outdated reports. A broker reports again until the image shows its report.
pub(crate) fn report(
    draft: &mut Draft,
    node: NodeId,
    broker_epoch: i64,
    reports: &[LogReport],
    defaults: &Defaults,
) -> Result<(), ApiError> {
    features::require(draft.image(), LOG_REPORTS, "Log reports")?;
    draft.broker_at(node, broker_epoch)?;

    for report in reports {
        let key = (report.topic, report.partition);
        let Some(partition) = draft.image().partition_by_id(key) else { continue };
        if partition.leader_epoch != report.leader_epoch || !partition.replicas.contains(&node) {
            continue;
        }

        let mut logs = draft.image().replica_logs(key).clone();
        let was_provisional = logs.commit_limit().is_some();
        match report.status.clone() {
            // Without the ELR feature no log takes over, so the replica must follow the leader.
            LogStatus::End { .. } if was_provisional && !elr_enabled(draft.image()) => confirm_leader(&mut logs),
            LogStatus::End { log, has_waited } => {
                if partition.isr.is_empty() {
                    open_comparison(&mut logs, partition, draft.image().level(MILLRACE_VERSION));
                }
                add_candidate(&mut logs, Candidate { node, broker_epoch, log, has_waited });
            }
            LogStatus::Appended if node == partition.leader => confirm_leader(&mut logs),
            LogStatus::Trimmed { start } if node == partition.leader => {
                advance_start(&mut logs, start);
                if draft.image().level(MILLRACE_VERSION) >= ONE_HISTORY {
                    logs.add_trim(LogPosition { epoch: report.leader_epoch, end: start });
                }
                if let Some(record) = tiering::advance_start(draft.image(), key, start) {
                    draft.push(record);
                }
            }
            LogStatus::Appended | LogStatus::Trimmed { .. } => {}
            LogStatus::LocalStart { partition_epoch, offset, retained_offset } => {
                let start = LocalStart { node, partition_epoch, offset, retained_offset };
                disable_tiering::report(draft, key, start, defaults);
                continue;
            }
            LogStatus::Cleaned { clean_end, is_waiting } => {
                add_cleaner(&mut logs, partition, CleanerProgress { node, clean_end, is_waiting });
            }
        }

        let is_confirmed = was_provisional && logs.commit_limit().is_none();
        if logs != *draft.image().replica_logs(key) {
            draft.push(Record::ReplicaLogs { topic: report.topic, index: report.partition, logs: Box::new(logs) });
        }
        if is_confirmed {
            // The new partition epoch makes the replicas apply the confirmation.
            draft.push(Record::PartitionChange { topic: report.topic, index: report.partition, delta: Box::default() });
        }

        if let Some(election) = elect(draft, report, defaults) {
            draft.push(election);
        }
    }

    disable_tiering::finish(draft);
    Ok(())
}

fn open_comparison(logs: &mut ReplicaLogs, partition: &PartitionImage, level: i16) {
    logs.comparison.get_or_insert_with(|| LogComparison {
        since_epoch: partition.leader_epoch,
        candidates: Vec::new(),
        elected: None,
        is_provisional: level >= PROVISIONAL_ELECTIONS,
    });
}

fn confirm_leader(logs: &mut ReplicaLogs) {
    if let Some(comparison) = &mut logs.comparison {
        comparison.is_provisional = false;
    }
}

fn advance_start(logs: &mut ReplicaLogs, start: i64) {
    if let Some(comparison) = &mut logs.comparison
        && let Some(elected) = &mut comparison.elected
    {
        elected.start = elected.start.max(start);
    }
}

fn add_candidate(logs: &mut ReplicaLogs, candidate: Candidate) {
    if let Some(comparison) = &mut logs.comparison
        && candidate.log.epochs.len() <= SUMMARY_EPOCHS_MAX
    {
        comparison.candidates.retain(|other| other.node != candidate.node);
        comparison.candidates.push(candidate);
        comparison.candidates.sort_by_key(|candidate| candidate.node);
    }
}

fn add_cleaner(logs: &mut ReplicaLogs, partition: &PartitionImage, progress: CleanerProgress) {
    // The log of any other replica may be about to be replaced.
    if !partition.isr.contains(&progress.node) {
        return;
    }

    logs.cleaners.retain(|other| other.node != progress.node);
    logs.cleaners.push(progress);
    logs.cleaners.sort_by_key(|cleaner| cleaner.node);
    logs.expiry_offset = logs.next_expiry_offset(partition);
}

fn elect(draft: &Draft, report: &LogReport, defaults: &Defaults) -> Option<Record> {
    draft.image().replica_logs((report.topic, report.partition)).comparison.as_ref()?;

    let topic = draft.image().topic_by_id(&report.topic)?;
    ChangeBuilder::new(draft, topic, report.partition, defaults)?.build()
}
