//! A source that limits the link's fetches.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::DescribeClientQuotasRequest;
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::proc;
use serde_json::Value;

use super::{append, create_topic, link_only, wait_for_value};
use crate::link_kafka::clusters::Clusters;
use crate::link_kafka::full::admin::administer;
use crate::link_kafka::link::printed;

/// The link needs about 40 s to tell a stopped copy from a slow one.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);

fn limit_link(kafka: &Cluster, bytes_per_second: u32) -> Result<()> {
    administer(kafka, &format!("quota set consumer_byte_rate={bytes_per_second} --client millrace-link"))?;
    wait_for_value("the quota", vec![f64::from(bytes_per_second)], || {
        let response = kafka.connect(1)?.request(1, &DescribeClientQuotasRequest::default())?;
        Ok(response.entries.iter().flatten().map(|entry| entry.values[0].value).collect())
    })
}

/// Kafka allows a burst of ten seconds, which is 4 MB of the topic's 7 MB.
pub fn verify_waits_for_a_quota(clusters: &mut Clusters, name: &str) -> Result<()> {
    create_topic(&clusters.kafka, name, &[])?;
    append(&clusters.kafka, name, 70, 100_000)?;
    limit_link(&clusters.kafka, 400_000)?;
    let link = link_only(clusters, name)?;
    clusters.wait_for_copy(name)?;

    link.run(&["verify"])
}

fn has_quota_problem(status: &Value) -> bool {
    let mut findings = ["findings", "differences"].into_iter().filter_map(|list| status[list].as_array()).flatten();
    findings.any(|finding| finding["severity"] == "problem" && finding.to_string().contains("quota"))
}

/// The batch exceeds the burst, so every response of Kafka is empty and throttled.
pub fn a_quota_that_stops_the_copy_is_a_problem(clusters: &mut Clusters, name: &str) -> Result<()> {
    create_topic(&clusters.kafka, name, &[])?;
    append(&clusters.kafka, name, 1, 900_000)?;
    limit_link(&clusters.kafka, 50_000)?;
    let link = link_only(clusters, name)?;

    let waited = proc::wait_for("a problem", STALL_TIMEOUT, || Ok(has_quota_problem(&link.status()?).then_some(())));
    let status = link.output(&["status"])?;
    waited.with_context(|| printed(&status))?;
    ensure!(status.status.code() == Some(6), "{}: {}", status.status, printed(&status));

    limit_link(&clusters.kafka, 50_000_000)?;
    clusters.wait_for_copy(name)?;
    wait_for_value("the end of the problem", (), || link.run(&["status"]))
}
