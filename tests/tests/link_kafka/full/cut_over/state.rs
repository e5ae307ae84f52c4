//! Reads group offsets, ACLs and quotas with raw requests, which share no code with the link.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeClientQuotasRequest};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::proc;

use super::PARTITIONS;
use crate::link_kafka::TIMEOUT;

const ANY: i8 = 1;

/// The committed offset of each partition.
pub fn group_offsets(cluster: &Cluster, group: &str, topic: &str) -> Result<Vec<i64>> {
    let mut coordinator = cluster.connect(cluster.on_any_broker(|conn| conn.coordinator(group))?)?;
    let mut offsets = Vec::new();
    for partition in 0..PARTITIONS {
        let (error, offset) = coordinator.committed(group, topic, partition)?;
        ensure!(error == 0, "OffsetFetch of {group}: error {error}");
        offsets.push(offset);
    }
    Ok(offsets)
}

pub fn acls(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = cluster.connect(1)?.request(3, &request)?;
    ensure!(response.error_code == 0, "{response:?}");

    let mut lines = BTreeSet::new();
    for resource in response.resources {
        let pattern = (resource.resource_type, resource.pattern_type, resource.resource_name);
        lines.extend(resource.acls.iter().map(|acl| format!("{pattern:?} {acl:?}")));
    }
    Ok(lines)
}

/// Waits until every broker has `count` ACLs.
pub fn wait_for_acl_count(cluster: &Cluster, count: usize) -> Result<()> {
    for id in cluster.brokers() {
        let mut conn = cluster.connect(id)?;
        let waited = proc::wait_for("the ACLs", TIMEOUT, || Ok((conn.count_acls()? == count).then_some(())));
        waited.map_err(|error| error.context(format!("expected {count} in {:#?}", acls(cluster))))?;
    }
    Ok(())
}

pub fn quotas(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let response = cluster.connect(1)?.request(1, &DescribeClientQuotasRequest::default())?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(response.entries.iter().flatten().map(|entry| format!("{entry:?}")).collect())
}
