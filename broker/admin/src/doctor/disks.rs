//! Checks for reported faults, failed data directories, and disks that are full or filling up.

use millrace_client::admin::log_dirs::LogDir;
use millrace_client::{Broker, Client};

use super::finding::{Finding, Severity};
use crate::brokers::Cluster;
use crate::disk_growth::Growth;
use crate::error::Error;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// Hours until a disk is full at which it is urgent, and at which it is first reported.
const URGENT_HOURS: i64 = 24;
const SOON_HOURS: i64 = 7 * 24;
/// The same thresholds for free disk space, in percent.
const URGENT_PERCENT: i64 = 5;
const SOON_PERCENT: i64 = 10;

pub async fn check(client: &Client, cluster: &Cluster, brokers: &[Broker]) -> Result<Vec<Finding>, Error> {
    let (mut dirs, mut findings) = (Vec::new(), Vec::new());
    for broker in brokers {
        dirs.extend(client.describe_log_dirs(broker).await?);
        findings.extend(client.broker_faults(broker).await?.into_iter().map(|fault| {
            let severity = if fault.is_problem { Severity::Problem } else { Severity::Warning };
            Finding::new(severity, format!("broker {}: {}", broker.id, fault.what), fault.remedy)
        }));
    }
    let growth = match Growth::fetch(client, &cluster.metadata, brokers).await {
        // A damaged partition cannot be searched by timestamp.
        Err(_) if !findings.is_empty() => return Ok(findings),
        growth => growth?,
    };
    findings.extend(dirs.iter().filter_map(|dir| evaluate(dir, &growth)));
    Ok(findings)
}

fn evaluate(dir: &LogDir, growth: &Growth) -> Option<Finding> {
    let place = format!("{} of broker {}", dir.path, dir.broker);
    if let Some(error) = dir.error {
        let what = format!("data directory {place} failed ({error}); its replicas are offline");
        return Some(Finding::new(
            Severity::Problem,
            what,
            "Replace the disk and restart the broker. It copies the missing data from other replicas.",
        ));
    }
    let (total, free) = (dir.total_bytes.filter(|total| *total > 0)?, dir.free_bytes?);
    let percent = free.saturating_mul(100) / total;
    let gains: Vec<(i64, &String)> = dir.replicas.iter().map(|held| (growth.of(held), &held.partition.0)).collect();
    let hours = growth.hours_left(dir);
    let severity = match (percent, hours.unwrap_or(i64::MAX)) {
        (..URGENT_PERCENT, _) | (_, ..URGENT_HOURS) => Severity::Problem,
        (..SOON_PERCENT, _) | (_, ..SOON_HOURS) => Severity::Warning,
        _ => return None,
    };
    let forecast = hours.map(|hours| format!(", and full in about {hours} h at the rate of the last day"));
    let size = indicatif::BinaryBytes(u64::try_from(free).unwrap_or(0));
    let what = format!("{percent} % ({size}) of the disk is free under {place}{}", forecast.unwrap_or_default());
    // If nothing grows, point at the largest topic.
    let largest = dir.replicas.iter().max_by_key(|held| held.bytes).map(|held| &held.partition.0);
    let topic = gains.iter().max().filter(|(gain, _)| *gain > 0).map(|(_, topic)| *topic).or(largest);
    let finding = Finding::new(severity, what, "Add disk space, move replicas away, or shorten retention:");
    Some(match topic {
        Some(topic) => finding.command(format!("millrace topic alter {topic} --config retention.ms={DAY_MS}")),
        None => finding,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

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
    fn reports_a_disk_before_it_is_full() {
        let severity = |free, growth: i64| {
            evaluate(&dir(free), &Growth::from(BTreeMap::from([(("orders".to_owned(), 0), growth)])))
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
