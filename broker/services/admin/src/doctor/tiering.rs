//! Checks the brokers' bucket, and the work that depends on it.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::extensions::{TieredReplica, TieringFailure};

use crate::config_sources::settings;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::text::{byte_size, duration, some, visible};
use crate::tiering::{AWAITS_BUCKET, TieringReport};
use crate::timestamp::now_ms;

pub const NAME: &str = "tiered storage";

const INTERVAL_KEY: &str = "remote.log.manager.task.interval.ms";
/// Uploads are behind if their lag exceeds both of these.
const BEHIND_MS: i64 = 300_000;
const BEHIND_INTERVALS: i64 = 10;

/// By the kind of the failure, in the order of the findings.
const REMEDIES: [(&str, Severity, &str); 14] = [
    (
        "foreign",
        Severity::Problem,
        "Nothing is uploaded or evicted. If this cluster replaces a lost one, stop it, empty its directories and run \
         `millrace backup restore URL DIR`. Otherwise give it its own prefix in rsm.config.url.",
    ),
    (
        "unclaimed",
        Severity::Problem,
        "Nothing is uploaded or evicted. Check that rsm.config.url is the same on all brokers, that a directory is \
         mounted on all of them, and that nobody has emptied the bucket.",
    ),
    (
        "superseded",
        Severity::Problem,
        "The restored cluster may delete records that this one has evicted. Move the clients to it and stop this one, or \
         get the bucket back with `millrace backup take-over`.",
    ),
    (
        "outdated",
        Severity::Problem,
        "Nothing is uploaded or evicted, and the bucket is unchanged. Restore a cluster from the bucket, and copy the \
         other topics to it.",
    ),
    (
        "awaits_takeover",
        Severity::Warning,
        "Nothing is uploaded or evicted, and the disks fill. If this cluster replaces the original, stop that one and run \
         `millrace backup take-over`. Do not run it on a clone or in a drill.",
    ),
    (
        "disputed",
        Severity::Warning,
        "Deleted records stay in the bucket, because the other copy may need them. The copy that does not take the \
         bucket over loses the records that it has evicted.",
    ),
    (
        "damage",
        Severity::Problem,
        "Its records cannot be read, and uploads may have stopped; `millrace topic describe TOPIC -o wide` shows each \
         partition's error. Restore the object, or let each in-sync replica lead, because a leader uploads the records \
         that it has. Otherwise give up records with `millrace topic trim --before` the end of the \
         damage or the LOCAL BEGIN shown there, whichever is lower. A compacted topic needs \
         cleanup.policy=compact,delete for that. Check that no lifecycle rule deletes objects.",
    ),
    (
        "upload",
        Severity::Problem,
        "The disks fill meanwhile. Check the bucket, the network path to it and the keys. Uploads resume by themselves.",
    ),
    (
        "read",
        Severity::Problem,
        "Consumers of evicted records wait. Check the bucket, and the brokers' right to get objects. The finding ends \
         with a successful read, or five minutes after the last attempt.",
    ),
    (
        "rebuild",
        Severity::Problem,
        "The replica cannot catch up or lead. Check the bucket, and the broker's right to get objects.",
    ),
    (
        "snapshot",
        Severity::Warning,
        "A restore from the bucket would be outdated or incomplete. Correct the cause; the broker retries by itself.",
    ),
    (
        "sweep",
        Severity::Warning,
        "Deleted records stay in the bucket. Check the brokers' right to list and delete objects. A server without \
         DeleteObjects needs rsm.config.s3.bulk.delete.enable=false.",
    ),
    (
        "compaction",
        Severity::Warning,
        "Replaced records stay in the bucket. Check the bucket; the broker retries by itself.",
    ),
    (
        "retention",
        Severity::Warning,
        "Expired records stay in the bucket. Check the bucket; the broker retries by itself.",
    ),
];
const OTHER_REMEDY: &str = "The broker's log has the details.";

/// # Errors
/// A broker did not respond, and the others show nothing.
pub async fn check(client: &Client, mut report: TieringReport) -> Result<Vec<Finding>, Error> {
    let now_ms = now_ms();
    let mut findings = broker_findings(&report);
    findings.extend(failures(&report, now_ms));
    findings.extend(waiting_leaders(&report));

    for (id, broker) in report.brokers.iter().filter(|(_, broker)| broker.error.is_none()) {
        // Only a broker that may be behind needs its settings.
        if upload_lag(*id, &broker.replicas, BEHIND_MS, now_ms).is_some() {
            let limit_ms = upload_interval_ms(client, *id).await.unwrap_or(0).saturating_mul(BEHIND_INTERVALS);
            findings.extend(upload_lag(*id, &broker.replicas, limit_ms.max(BEHIND_MS), now_ms));
        }
    }

    match report.errors.pop() {
        Some(error) if findings.is_empty() => Err(error),
        _ => Ok(findings),
    }
}

async fn upload_interval_ms(client: &Client, broker: i32) -> Option<i64> {
    let resource = ConfigResource::new(ResourceKind::Broker, broker.to_string());
    settings(client, &resource, &[INTERVAL_KEY.to_owned()]).await.ok()?.pop()?.value?.parse().ok()
}

/// Brokers without a bucket, and with different ones.
fn broker_findings(report: &TieringReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    let off: Vec<_> = report.brokers.iter().filter(|(_, broker)| !broker.is_enabled).collect();
    if !off.is_empty() {
        let has_replicas = off.iter().any(|(_, broker)| !broker.replicas.is_empty());
        findings.push(Finding::new(
            if has_replicas { Severity::Problem } else { Severity::Warning },
            format!(
                "tiered storage is off on broker {}, which can neither upload nor read the records of tiered topics",
                some(off.iter().map(|(id, _)| id.to_string()))
            ),
            "Set remote.log.storage.system.enable=true and the cluster's rsm.config.url there, and restart it.",
        ));
    }

    let mut by_url: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (id, url) in report.brokers.iter().filter_map(|(id, broker)| Some((id, broker.url.as_ref()?))) {
        by_url.entry(url.trim_end_matches('/')).or_default().push(id.to_string());
    }
    if by_url.len() > 1 {
        let urls = some(by_url.into_iter().map(|(url, ids)| format!("{url} on broker {}", some(ids))));
        let what = visible(format!("the brokers have different buckets: {urls}"));
        let remedy = "Give all brokers the same rsm.config.url, and restart those that change.";
        findings.push(Finding::new(Severity::Warning, what, remedy));
    }
    findings
}

/// The failures that have the same remedy.
struct Group<'a> {
    /// The first one's.
    message: &'a str,
    since_ms: i64,
    brokers: BTreeSet<i32>,
    partitions: BTreeSet<(&'a str, i32)>,
}

fn failures(report: &TieringReport, now_ms: i64) -> Vec<Finding> {
    let mut groups: BTreeMap<Option<usize>, Group<'_>> = BTreeMap::new();
    for (id, broker) in &report.brokers {
        let of_broker = broker.error.iter().chain(&broker.warnings).map(|failure| (failure, None));
        let of_replicas = broker
            .replicas
            .iter()
            .filter_map(|replica| Some((replica.error.as_ref()?, Some((replica.topic.as_str(), replica.partition)))));

        for (TieringFailure { kind, message, since_ms }, partition) in of_replicas.chain(of_broker) {
            let remedy = REMEDIES.iter().position(|(name, ..)| name == kind);
            let empty = Group { message, since_ms: *since_ms, brokers: BTreeSet::new(), partitions: BTreeSet::new() };
            let group = groups.entry(remedy).or_insert(empty);
            group.since_ms = group.since_ms.min(*since_ms);
            group.brokers.insert(*id);
            group.partitions.extend(partition);
        }
    }

    let mut findings = Vec::new();
    for (remedy, group) in groups {
        let (_, severity, remedy) = remedy.map_or(("", Severity::Warning, OTHER_REMEDY), |index| REMEDIES[index]);
        findings.push(Finding::new(severity, group.what(now_ms), remedy));
    }
    findings
}

impl Group<'_> {
    fn what(&self, now_ms: i64) -> String {
        let mut scope = vec![format!("broker {}", some(self.brokers.iter().map(i32::to_string)))];
        if !self.partitions.is_empty() {
            let names = self.partitions.iter().map(|(topic, index)| format!("{topic}-{index}"));
            scope.push(format!("partition {}", some(names)));
        }
        scope.push(format!("for {}", duration(now_ms - self.since_ms)));
        visible(format!("{}: {}", scope.join(", "), self.message))
    }
}

fn name(replica: &TieredReplica) -> String {
    format!("{}-{}", replica.topic, replica.partition)
}

fn waiting_leaders(report: &TieringReport) -> Option<Finding> {
    let waiting = report.replicas().filter(|(_, replica)| replica.retained_for == AWAITS_BUCKET);
    let names = some(waiting.map(|(id, replica)| format!("{} on broker {id}", name(replica))));
    let what = format!("leaders lack uploaded records, and serve nothing until they have read the bucket: {names}");
    let remedy = "This is brief after a restore or an unclean election. If it lasts, make the bucket readable for them. \
        If the records are lost, turn tiering off for the topic, or for an internal one run `millrace backup take-over`.";
    (!names.is_empty()).then(|| Finding::new(Severity::Problem, what, remedy))
}

/// Omits the partitions whose error has a finding.
fn upload_lag(broker: i32, replicas: &[TieredReplica], limit_ms: i64, now_ms: i64) -> Option<Finding> {
    let is_behind = |it: &&TieredReplica| it.error.is_none() && (0..now_ms - limit_ms).contains(&it.pending_since_ms);
    let behind: Vec<&TieredReplica> = replicas.iter().filter(is_behind).collect();
    let lag = duration(now_ms - behind.iter().map(|replica| replica.pending_since_ms).min()?);
    let size = byte_size(behind.iter().map(|replica| replica.pending_bytes.unsigned_abs()).sum());

    let names = some(behind.into_iter().map(name));
    Some(Finding::new(
        Severity::Warning,
        format!("the uploads of broker {broker} are {lag} and {size} behind: partition {names}"),
        "This passes if a large topic was tiered recently. Otherwise raise \
         remote.log.manager.copy.max.bytes.per.second, or check the bandwidth to the bucket.",
    ))
}

#[cfg(test)]
mod tests {
    use millrace_wire::extensions::DescribeTieringResponse;

    use super::*;

    fn replica(partition: i32) -> TieredReplica {
        TieredReplica { topic: "t".to_owned(), partition, pending_since_ms: -1, ..TieredReplica::default() }
    }

    fn broker(url: &str, replicas: Vec<TieredReplica>) -> DescribeTieringResponse {
        DescribeTieringResponse { is_enabled: true, url: Some(url.to_owned()), replicas, ..Default::default() }
    }

    fn report<const N: usize>(brokers: [DescribeTieringResponse; N]) -> TieringReport {
        TieringReport { brokers: (1..).zip(brokers).collect(), errors: Vec::new() }
    }

    #[test]
    fn brokers_must_share_one_bucket() {
        assert_eq!(broker_findings(&report([broker("s3://a", vec![]), broker("s3://a/", vec![])])), []);

        let off = DescribeTieringResponse { replicas: vec![replica(0)], ..Default::default() };
        let found = broker_findings(&report([broker("s3://a", vec![]), broker("s3://b", vec![]), off]));
        assert_eq!(found[0].severity, Severity::Problem);
        assert!(found[0].what.starts_with("tiered storage is off on broker 3"));
        assert!(found[1].what.ends_with("s3://a on broker 1, s3://b on broker 2"));
    }

    #[test]
    fn failures_with_one_remedy_are_one_finding() {
        let failure =
            |kind: &str, message: &str| TieringFailure { kind: kind.into(), message: message.into(), since_ms: 0 };
        let failed =
            |partition, kind, message| TieredReplica { error: Some(failure(kind, message)), ..replica(partition) };
        let first = vec![failed(0, "read", "a"), failed(1, "compaction", "b")];
        let second = DescribeTieringResponse {
            warnings: vec![failure("sweep", "c")],
            ..broker("s3://a", vec![failed(2, "read", "d")])
        };

        let found = failures(&report([broker("s3://a", first), second]), 600_000);
        let found: Vec<_> = found.iter().map(|finding| (finding.severity, finding.what.as_str())).collect();
        let expected = [
            (Severity::Problem, "broker 1, 2, partition t-0, t-2, for 10 minutes: a"),
            (Severity::Warning, "broker 2, for 10 minutes: c"),
            (Severity::Warning, "broker 1, partition t-1, for 10 minutes: b"),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn only_a_long_lag_is_a_finding() {
        let replicas = [replica(0), TieredReplica { pending_since_ms: 0, pending_bytes: 2048, ..replica(1) }];
        assert_eq!(upload_lag(1, &replicas, BEHIND_MS, BEHIND_MS), None);

        let finding = upload_lag(1, &replicas, BEHIND_MS, 2 * BEHIND_MS).unwrap();
        assert_eq!(finding.what, "the uploads of broker 1 are 10 minutes and 2.00 KiB behind: partition t-1");
    }

    #[test]
    fn a_leader_that_waits_for_the_bucket_is_named() {
        let waiting = TieredReplica { retained_for: AWAITS_BUCKET.to_owned(), ..replica(1) };
        assert_eq!(waiting_leaders(&report([broker("s3://a", vec![replica(0)])])), None);
        assert!(waiting_leaders(&report([broker("s3://a", vec![waiting])])).unwrap().what.ends_with("t-1 on broker 1"));
    }
}
