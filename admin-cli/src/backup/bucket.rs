//! `millrace backup restore` from the bucket of tiered storage.

use std::path::{Path, PathBuf};

use clap::Args;
use millrace_admin::storage_tool::{Action, BucketReport, BucketRestore, RestoreReport, RestoreStep};

use crate::error::Error;
use crate::output::{Page, list};
use crate::storage::tool;
use crate::terminal::Destructive;
use crate::timestamp::second;

#[derive(Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Restoring from a bucket")]
pub struct BucketOptions {
    /// Leave the bucket to its owner: for a drill, or to get a deleted topic back
    #[arg(long)]
    read_only: bool,
    /// The node.id of each new broker [default: those of the snapshot]
    #[arg(long, value_name = "ID,…", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// The snapshot to restore [default: the newest whole one]
    #[arg(long, value_name = "NAME")]
    snapshot: Option<String>,
    /// The cluster's secrets.keys.location, if it had one
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// The URL of an S3-compatible server
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The region of the bucket [default: AWS_REGION]
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// Without AWS_ACCESS_KEY_ID, use the credentials of the instance or container
    #[arg(long)]
    instance_credentials: bool,
}

impl BucketOptions {
    /// Writes the metadata into `dir`, which is empty.
    pub fn restore(&self, url: &str, dir: &Path, guard: Destructive) -> Result<RestoreReport, Error> {
        if !url.starts_with("s3://") && !url.starts_with("file:///") {
            return Err(Error::usage("the URL names no bucket", "Use s3://bucket/prefix or file:///directory."));
        }
        if self.s3_endpoint.as_ref().is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
            return Err(Error::usage("--s3-endpoint is no URL", "Begin it with http:// or https://."));
        }

        let plan = self.call(url, dir, RestoreStep::Plan)?;
        if guard.dry_run() {
            return Ok(plan);
        }

        let mut step = RestoreStep::Commit;
        if let Some(risk) = &plan.snapshot.confirmation {
            guard.confirm(risk)?;
            step = RestoreStep::CommitConfirmed;
        }

        // Only the plan lists the bucket.
        let mut report = RestoreReport { missing_records: plan.missing_records, ..self.call(url, dir, step)? };
        let offline = &mut report.snapshot.unreadable_partitions;
        offline.extend(plan.snapshot.unreadable_partitions);
        offline.sort();
        offline.dedup();

        let changes = &mut report.snapshot.changes;
        changes.extend(plan.snapshot.changes);
        changes.sort();
        changes.dedup();
        Ok(report)
    }

    fn call(&self, url: &str, dir: &Path, step: RestoreStep) -> Result<RestoreReport, Error> {
        let request = BucketRestore {
            url: url.to_owned(),
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            instance_credentials: self.instance_credentials,
            key_file: self.keys.clone(),
            snapshot: self.snapshot.clone(),
            brokers: (!self.brokers.is_empty()).then(|| self.brokers.iter().copied().collect()),
            step,
        };

        let action = if self.read_only { Action::RestoreReadOnly(request) } else { Action::RestoreBucket(request) };
        let report: RestoreReport = tool::call(dir, action)?;
        if self.keys.is_some() && !report.snapshot.encrypted && step == RestoreStep::Plan {
            crate::output::warn("the snapshot is not encrypted, so the keys cannot prove who wrote it");
        }
        Ok(report)
    }
}

/// Lists the snapshot, and everything that differs from the cluster that wrote it.
pub fn describe(restore: &RestoreReport, page: &mut Page) {
    let report = &restore.snapshot;
    let BucketReport { snapshot, topics, brokers, .. } = report;
    page.line(format_args!("snapshot {snapshot} of {}: {} tiered topic(s)", second(report.snapshot_ms), topics.len()));

    for name in &report.damaged_snapshots {
        page.line(format_args!("skipped: snapshot {name}, which is damaged"));
    }
    if let Some((name, time_ms)) = report.newer_snapshot.as_ref().zip(report.newer_snapshot_ms) {
        page.line(format_args!("newer, but may tear transactions: --snapshot {name} of {}", second(time_ms)));
    }
    if report.partial {
        page.line("partial: transactions may be torn, and transactional ids get new producer ids");
    }

    for topic in &report.empty_topics {
        page.line(format_args!("lost: the records of {topic}, which is not tiered"));
    }
    for partition in &report.incomplete_partitions {
        page.line(format_args!("lost: the records of {partition} that were not uploaded"));
    }
    for records in &restore.missing_records {
        page.line(format_args!("lost: records of {records}, whose objects are missing"));
    }
    for partition in &report.unreadable_partitions {
        page.line(format_args!(
            "offline: {partition}, whose leader needs a missing or damaged object; put the object back, or choose another --snapshot"
        ));
    }
    for credential in &report.lost_credentials {
        page.line(format_args!("lost: {credential}, because the snapshot was written without a key file"));
    }
    for change in &report.changes {
        page.line(format_args!("changed: {change}"));
    }

    if let Some(risk) = &report.confirmation {
        page.line(risk);
    } else if restore.read_only {
        page.line("read-only: the restored cluster uploads, evicts and deletes nothing");
    } else {
        page.line("the restored cluster owns the bucket: any other copy loses the records that it has evicted");
    }
    page.line(format_args!("brokers that get the replicas: {}; --brokers chooses others", list(brokers)));
}
