//! ReportLogs: stores what a broker reports about its logs, then elects leaders and advances expiry offsets.

use millrace_metadata::features::{self, LOG_REPORTS};
use millrace_metadata::replica_logs::{
    Candidate, CleanerProgress, LogComparison, LogReport, LogStatus, ReplicaLogs, SUMMARY_EPOCHS_MAX,
};
use millrace_metadata::{ApiError, NodeId, PartitionImage, Record};

use crate::partition_change::ChangeBuilder;
use crate::{Defaults, Draft};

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
        match report.status.clone() {
            LogStatus::End { log, has_waited } => {
                add_candidate(&mut logs, partition, Candidate { node, broker_epoch, log, has_waited });
            }
            LogStatus::Cleaned { clean_end, is_waiting } => {
                add_cleaner(&mut logs, partition, CleanerProgress { node, clean_end, is_waiting });
            }
        }
        if logs != *draft.image().replica_logs(key) {
            draft.push(Record::ReplicaLogs { topic: report.topic, index: report.partition, logs: Box::new(logs) });
        }

        if let Some(election) = elect(draft, report, defaults) {
            draft.push(election);
        }
    }
    Ok(())
}

fn add_candidate(logs: &mut ReplicaLogs, partition: &PartitionImage, candidate: Candidate) {
    if partition.isr.is_empty() && logs.comparison.is_none() {
        let since_epoch = partition.leader_epoch;
        logs.comparison = Some(LogComparison { since_epoch, candidates: Vec::new(), elected: None });
    }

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
    ChangeBuilder::new(draft, (topic, report.partition), defaults)?.build()
}
