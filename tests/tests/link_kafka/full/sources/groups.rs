//! Share groups, offsets in transactions, offset metadata and group settings. Each group reads the topic of its name.

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{DescribeConfigsRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName};
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};
use millrace_tests::harness::proc;

use super::{TIMEOUT, append, create_topic, link_only, wait_for_value};
use crate::link_kafka::clusters::Clusters;
use crate::link_kafka::writer::Writer;

const GROUP_RESOURCE: i8 = 32;

pub fn commit(cluster: &Cluster, name: &str, offset: i64, metadata: &str) -> Result<()> {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(metadata.to_owned().into()));
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(name.to_owned().into()));
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(name.to_owned().into()))
        .with_topics(vec![topic.with_partitions(vec![partition])]);

    cluster.on_any_broker(|conn| {
        conn.coordinator(name)?;
        let response = conn.request(8, &request)?;
        ensure!(response.topics[0].partitions[0].error_code == 0, "{response:?}");
        Ok(())
    })
}

/// The committed offset and its metadata.
pub fn committed(cluster: &Cluster, name: &str) -> Result<(i64, String)> {
    let topic = OffsetFetchRequestTopic::default().with_name(TopicName(name.to_owned().into()));
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(name.to_owned().into()))
        .with_topics(Some(vec![topic.with_partition_indexes(vec![0])]));

    let mut conn = cluster.connect(1)?;
    conn.coordinator(name)?;
    let response = conn.request(7, &request)?;
    ensure!(response.error_code == 0, "{response:?}");
    let partition = &response.topics[0].partitions[0];
    Ok((partition.committed_offset, partition.metadata.as_deref().unwrap_or_default().to_owned()))
}

fn wait_for_setting(cluster: &Cluster, group: &str, key: &str, value: &str) -> Result<()> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(group.to_owned().into())
        .with_configuration_keys(Some(vec![key.to_owned().into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);

    wait_for_value(key, value.to_owned(), || {
        let response = cluster.connect(1)?.request(4, &request)?;
        let setting = response.results[0].configs.first().with_context(|| format!("{response:?}"))?;
        Ok(setting.value.as_deref().unwrap_or_default().to_owned())
    })
}

/// Joins the share group, accepts records up to the offset `last`, and leaves. Returns their offsets.
fn accept_until(cluster: &Cluster, name: &str, last: i64) -> Result<Vec<i64>> {
    let mut consumer = ShareConsumer::join(cluster.connect_long_timeout(1)?, (name, "d29ya2VyLTAwMDAwMDAwMQ"), name)?;
    consumer.request.max_wait_ms = 500;

    let mut accepted = Vec::new();
    let waited = proc::wait_for("the share group's records", TIMEOUT, || {
        let ranges = consumer.fetch(&[], ACCEPT)?;
        if !ranges.is_empty() {
            consumer.acknowledge(&ranges, ACCEPT)?;
        }
        accepted.extend(ranges.iter().flat_map(|range| range.first..=range.last));
        Ok(accepted.contains(&last).then_some(()))
    });
    waited.with_context(|| format!("{} delivered {accepted:?}", cluster.peer().name()))?;

    consumer.leave()?;
    Ok(accepted)
}

/// Neither value of `share.auto.offset.reset` leads to offset 15.
pub fn a_share_group_keeps_its_backlog(clusters: &mut Clusters, name: &str) -> Result<()> {
    create_topic(&clusters.kafka, name, &[])?;
    clusters.kafka.connect(1)?.set_group_configs(name, &[("share.auto.offset.reset", "earliest")])?;
    wait_for_setting(&clusters.kafka, name, "share.auto.offset.reset", "earliest")?;
    for (count, last) in [(10, 9), (5, 14)] {
        append(&clusters.kafka, name, count, 10)?;
        accept_until(&clusters.kafka, name, last)?;
    }
    append(&clusters.kafka, name, 35, 10)?;

    let link = link_only(clusters, name)?;
    clusters.wait_for_copy(name)?;
    link.promote()?;

    // Kafka stores and reports the start offset from before the last acknowledgement.
    for (cluster, start) in [(&clusters.kafka, 15), (&clusters.millrace, 10)] {
        let backlog = accept_until(cluster, name, 49)?;
        ensure!(backlog == Vec::from_iter(start..50), "{} delivered {backlog:?}", cluster.peer().name());
    }
    Ok(())
}

pub fn a_pending_offset_does_not_hide_the_committed_one(clusters: &mut Clusters, name: &str) -> Result<()> {
    create_topic(&clusters.kafka, name, &[])?;
    append(&clusters.kafka, name, 30, 10)?;
    let application = Writer::transactional(&clusters.kafka, name)?;
    application.add_offset(&clusters.kafka, name, name, 10)?;
    application.commit()?;
    application.add_offset(&clusters.kafka, name, name, 20)?;
    wait_for_value("Kafka's offset", 10, || Ok(committed(&clusters.kafka, name)?.0))?;

    let link = link_only(clusters, name)?;
    wait_for_value("the copied offset", 10, || Ok(committed(&clusters.millrace, name)?.0))?;

    // The pause hides the moment between two transactions from the link.
    link.run(&["pause"])?;
    application.commit()?;
    application.add_offset(&clusters.kafka, name, name, 30)?;
    link.run(&["resume"])?;
    wait_for_value("the next offset", 20, || Ok(committed(&clusters.millrace, name)?.0))?;

    application.abort()?;
    link.promote()?;
    let (offset, _) = committed(&clusters.millrace, name)?;
    ensure!(offset == 20, "the group is at {offset} after the abort");
    Ok(())
}

pub fn group_settings_follow(clusters: &mut Clusters, name: &str) -> Result<()> {
    const KEY: &str = "consumer.session.timeout.ms";
    create_topic(&clusters.kafka, name, &[])?;
    commit(&clusters.kafka, name, 0, "")?;
    clusters.kafka.connect(1)?.set_group_configs(name, &[(KEY, "50000")])?;
    wait_for_setting(&clusters.kafka, name, KEY, "50000")?;

    let link = link_only(clusters, name)?;
    wait_for_setting(&clusters.millrace, name, KEY, "50000")?;

    clusters.kafka.connect(1)?.set_group_configs(name, &[(KEY, "55000")])?;
    wait_for_setting(&clusters.kafka, name, KEY, "55000")?;
    link.promote()?;
    wait_for_setting(&clusters.millrace, name, KEY, "55000")
}

/// Millrace has the default `offset.metadata.max.bytes`, 4096.
pub fn large_offset_metadata_is_copied(clusters: &mut Clusters, name: &str) -> Result<()> {
    let metadata = "0123456789".repeat(1_000);
    create_topic(&clusters.kafka, name, &[])?;
    append(&clusters.kafka, name, 10, 10)?;
    commit(&clusters.kafka, name, 7, &metadata)?;

    let link = link_only(clusters, name)?;
    let waited = wait_for_value("the copied offset", 7, || Ok(committed(&clusters.millrace, name)?.0));
    waited.with_context(|| format!("{:?}", link.status()))?;
    link.promote()?;

    let (_, copied) = committed(&clusters.millrace, name)?;
    ensure!(copied == metadata, "the copied metadata differs, and has {} bytes", copied.len());
    Ok(())
}
