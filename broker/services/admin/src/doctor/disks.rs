//! Checks for reported faults, failed data directories, and disks that are full or filling up.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::admin::log_dirs::LogDir;
use millrace_client::admin::status_text::PathFault;
use millrace_client::{Broker, Client};

use crate::brokers::Cluster;
use crate::disk_growth::Growth;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::text::byte_size;
use crate::tiering::{NO_LOCAL_RETENTION, TieringReport};

const HOUR_MS: i64 = 60 * 60 * 1000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Hours until a disk is full at which it is urgent, and at which it is first reported.
const URGENT_HOURS: i64 = 24;
const SOON_HOURS: i64 = 7 * 24;
/// The same thresholds for free disk space, in percent.
const URGENT_PERCENT: i64 = 5;
const SOON_PERCENT: i64 = 10;
/// A remedy names only a topic with more than this share of a directory's data.
const MIN_TOPIC_PERCENT: i128 = 1;
const REMEDY: &str = "Add disk space, move replicas away, or shorten retention";

/// The topics that a remedy may name.
#[derive(Default)]
struct Candidates {
    /// Tiered topics whose local retention is their total retention.
    fully_local: BTreeSet<String>,
    /// Other topics with a long retention.
    long_retention: BTreeSet<String>,
}

/// The reported faults and the failed directories, without the forecast.
pub async fn faults(client: &Client, brokers: &[Broker]) -> Result<Vec<Finding>, Error> {
    let (dirs, mut findings) = describe(client, brokers).await?;
    findings.extend(dirs.iter().filter_map(failure));
    Ok(findings)
}

/// The directories, and the faults that the brokers report.
async fn describe(client: &Client, brokers: &[Broker]) -> Result<(Vec<LogDir>, Vec<Finding>), Error> {
    let mut dirs = Vec::new();
    let mut findings = Vec::new();
    for broker in brokers {
        let described = client.describe_log_dirs(broker).await?;
        let faults = client.broker_faults(broker).await?;
        // The fault of a missing or damaged directory has its own remedy. A new disk would not restore its records.
        for dir in described {
            let has_fault = faults.iter().any(|fault| PathFault::decode(&fault.what, &dir.path).is_some());
            if dir.error.is_none() || !has_fault {
                dirs.push(dir);
            }
        }

        findings.extend(faults.into_iter().map(|fault| {
            let severity = if fault.is_problem { Severity::Problem } else { Severity::Warning };
            Finding::new(severity, format!("broker {}: {}", broker.id, fault.what), fault.remedy)
        }));
    }
    Ok((dirs, findings))
}

pub async fn check(
    client: &Client,
    cluster: &Cluster,
    brokers: &[Broker],
    tiered: &TieringReport,
) -> Result<Vec<Finding>, Error> {
    let (mut dirs, mut findings) = describe(client, brokers).await?;
    let growth = match Growth::fetch(client, &cluster.metadata, brokers).await {
        // A damaged partition cannot be searched by timestamp.
        Err(_) if !findings.is_empty() => return Ok(findings),
        growth => growth?,
    };
    // Only a directory with a finding needs the configs of its topics.
    dirs.retain(|dir| evaluate(dir, &growth, &Candidates::default()).is_some());

    // Without the configs, a finding lacks only its command.
    let long_retention = topics_with_long_retention(client, &dirs).await.unwrap_or_default();
    let mut topics = Candidates { long_retention, ..Candidates::default() };
    for (_, replica) in tiered.replicas() {
        // A shorter retention would mostly delete records from the bucket.
        topics.long_retention.remove(&replica.topic);
        if replica.retained_for == NO_LOCAL_RETENTION {
            topics.fully_local.insert(replica.topic.clone());
        }
    }

    findings.extend(dirs.iter().filter_map(|dir| evaluate(dir, &growth, &topics)));
    Ok(findings)
}

/// The topics in `dirs` whose retention is longer than one day. Excludes internal topics: those of a delivery stream,
/// for example, hold undelivered records.
async fn topics_with_long_retention(client: &Client, dirs: &[LogDir]) -> Result<BTreeSet<String>, Error> {
    let held: BTreeSet<_> = dirs.iter().flat_map(|dir| &dir.replicas).map(|held| &held.partition.0).collect();
    let names: Vec<_> = held.into_iter().filter(|name| !name.starts_with("__")).cloned().collect();
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }

    let policies = client.topic_config(&names, "cleanup.policy").await?;
    let mut retentions = client.topic_config(&names, "retention.ms").await?;
    retentions.retain(|topic, ms| {
        let deletes = policies.get(topic).is_some_and(|policy| policy.contains("delete"));
        deletes && ms.parse().is_ok_and(|ms: i64| !(0..=DAY_MS).contains(&ms))
    });
    Ok(retentions.into_keys().collect())
}

fn failure(dir: &LogDir) -> Option<Finding> {
    let error = dir.error?;
    let what =
        format!("data directory {} of broker {} failed ({error}); its replicas are offline", dir.path, dir.broker);
    let remedy = "Replace the disk and restart the broker. It copies the missing data from other replicas.";
    Some(Finding::new(Severity::Problem, what, remedy))
}

/// The finding's command names one of `topics`.
fn evaluate(dir: &LogDir, growth: &Growth, topics: &Candidates) -> Option<Finding> {
    if dir.error.is_some() {
        return failure(dir);
    }

    let place = format!("{} of broker {}", dir.path, dir.broker);
    let total = dir.total_bytes.filter(|total| *total > 0)?;
    let free = dir.free_bytes?;
    let percent = free.saturating_mul(100) / total;
    let hours = growth.hours_left(dir);
    let severity = match (percent, hours.unwrap_or(i64::MAX)) {
        (..URGENT_PERCENT, _) | (_, ..URGENT_HOURS) => Severity::Problem,
        (..SOON_PERCENT, _) | (_, ..SOON_HOURS) => Severity::Warning,
        _ => return None,
    };
    let forecast = hours.map(|hours| format!(", and full in about {hours} h at the rate of the last day"));
    let size = byte_size(u64::try_from(free).unwrap_or(0));
    let what = format!("{percent} % ({size}) of the disk is free under {place}{}", forecast.unwrap_or_default());

    if let Some(topic) = topic_to_shorten(dir, growth, &topics.fully_local) {
        let remedy = format!("The tiered topic {topic} keeps all its records on the disks too. Set a local retention:");
        let command = format!("millrace topic alter {topic} --config local.retention.ms={HOUR_MS}");
        return Some(Finding::new(severity, what, remedy).command(command));
    }
    Some(match topic_to_shorten(dir, growth, &topics.long_retention) {
        Some(topic) => Finding::new(severity, what, format!("{REMEDY}:"))
            .command(format!("millrace topic alter {topic} --config retention.ms={DAY_MS}")),
        None => Finding::new(severity, what, format!("{REMEDY}.")),
    })
}

/// The one of `topics` that grows fastest in `dir`, or the largest if none grows.
fn topic_to_shorten<'a>(dir: &'a LogDir, growth: &Growth, topics: &BTreeSet<String>) -> Option<&'a String> {
    let mut sums: BTreeMap<&String, (i128, i128)> = BTreeMap::new();
    for held in &dir.replicas {
        let (gain, bytes) = sums.entry(&held.partition.0).or_default();
        *gain += i128::from(growth.of(held));
        *bytes += i128::from(held.bytes);
    }
    let total: i128 = sums.values().map(|(_, bytes)| bytes).sum();
    sums.retain(|topic, (_, bytes)| topics.contains(*topic) && *bytes * 100 > total * MIN_TOPIC_PERCENT);
    sums.into_iter().max_by_key(|(_, sum)| *sum).map(|(topic, _)| topic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_client::admin::log_dirs::ReplicaInfo;

    fn dir(free: i64) -> LogDir {
        let replicas = vec![ReplicaInfo { partition: ("orders".into(), 0), bytes: 1000, is_future: false }];
        LogDir {
            broker: 1,
            path: "/d".into(),
            error: None,
            replicas,
            total_bytes: Some(100_000),
            free_bytes: Some(free),
        }
    }

    #[test]
    fn a_tiered_topic_gets_a_local_retention_instead_of_losing_records() {
        let topics = Candidates { fully_local: ["orders".to_owned()].into(), ..Candidates::default() };
        let finding = evaluate(&dir(8_000), &Growth::from(BTreeMap::new()), &topics).unwrap();
        assert_eq!(finding.command.unwrap(), "millrace topic alter orders --config local.retention.ms=3600000");
    }

    #[test]
    fn reports_a_disk_before_it_is_full() {
        let severity = |free, growth: i64| {
            evaluate(
                &dir(free),
                &Growth::from(BTreeMap::from([(("orders".to_owned(), 0), growth)])),
                &Candidates::default(),
            )
            .map(|finding| finding.severity)
        };
        assert_eq!(severity(50_000, 0), None);
        assert_eq!(severity(8_000, 0), Some(Severity::Warning));
        assert_eq!(severity(4_000, 0), Some(Severity::Problem));
        // Each partition doubles within an hour, by 1000 bytes.
        assert_eq!(severity(50_000, 1_000_000), Some(Severity::Warning));
        assert_eq!(severity(20_000, 1_000_000), Some(Severity::Problem));
        assert_eq!(severity(50_000, 100_000), None);
    }
}
