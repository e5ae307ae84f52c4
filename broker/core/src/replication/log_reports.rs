//! Sends the controller the reports about local logs. A lost report is due again, because the metadata lacks it.

use std::time::{Duration, Instant};

use millrace_metadata::replica_logs::LogReport;
use millrace_metadata::{Command, Reply};
use millrace_replica::ElectionReports;
use millrace_tasks::blocking;
use tokio::time::sleep;

use super::Replication;

const MAX_REPORTS_PER_COMMAND: usize = 1000;
/// Metadata changes within this time share one check.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// Checks run at least this often, so that election waits end and a lower cleaner backoff applies.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Reports after each metadata change, while an election or the end of tiering waits, and at a provisional leader's first write.
pub async fn report_log_ends(replication: Replication) {
    let mut elections = ElectionReports::default();
    let mut applied = replication.served.clone();
    loop {
        applied.mark_unchanged();
        let replicas = replication.replicas.clone();
        let now_ms = replication.clock.monotonic_ms();
        let wall_ms = replication.clock.now_ms();
        let reports;
        (reports, elections) = blocking(move || {
            let mut reports = elections.due(&replicas, now_ms);
            reports.extend(replicas.local_start_reports(wall_ms));
            (reports, elections)
        })
        .await;
        send(&replication, &reports).await;

        sleep(BATCH_DELAY).await;
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = replication.replicas.report_due() => {}
            () = sleep(POLL_INTERVAL), if !elections.is_idle() || replication.replicas.reports_local_starts() => {}
        }
    }
}

/// Reports once per round of the cleaner.
pub async fn report_cleaning(replication: Replication) {
    let mut reported = Instant::now();
    loop {
        let backoff = Duration::from_millis(replication.settings().cleaner.backoff_ms);
        sleep(backoff.clamp(BATCH_DELAY, POLL_INTERVAL)).await;
        if reported.elapsed() < backoff {
            continue;
        }

        let replicas = replication.replicas.clone();
        let now_ms = replication.clock.now_ms();
        let reports = blocking(move || replicas.cleaner_reports(now_ms)).await;
        send(&replication, &reports).await;
        reported = Instant::now();
    }
}

async fn send(replication: &Replication, reports: &[LogReport]) {
    for chunk in reports.chunks(MAX_REPORTS_PER_COMMAND) {
        let broker_epoch = *replication.epoch.borrow();
        let command = Command::ReportLogs { broker: replication.node_id, broker_epoch, reports: chunk.to_vec() };
        if let Ok(Reply::ReportLogs(Err(error))) | Err(error) = replication.controller.submit(command).await {
            tracing::debug!(%error, "failed to report logs to the controller");
            return;
        }
    }
}
