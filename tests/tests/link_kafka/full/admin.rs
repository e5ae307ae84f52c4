//! Admin requests to a cluster of one node, in versions that Kafka 2.8 supports.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Result, ensure};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::program;

use crate::applications::process::run;

const TIMEOUT_MS: i32 = 60_000;
const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

pub fn delete_records(cluster: &Cluster, topic: &str, partition: i32, before: i64) -> Result<()> {
    let partition = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);

    let response = cluster.connect_long_timeout(1)?.request(2, &request)?;
    ensure!(response.topics[0].partitions[0].error_code == 0, "{response:?}");
    Ok(())
}

/// Sets a topic's setting, or deletes it for `None`.
pub fn alter_setting(cluster: &Cluster, topic: &str, key: &str, value: Option<&str>) -> Result<()> {
    let operation = if value.is_some() { SET } else { DELETE };
    let config = AlterableConfig::default().with_name(text(key)).with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(vec![config.with_config_operation(operation)]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

    let response = cluster.connect_long_timeout(1)?.request(1, &request)?;
    ensure!(response.responses[0].error_code == 0, "{response:?}");
    Ok(())
}

/// The settings that are set on the topic itself.
pub fn settings(cluster: &Cluster, topic: &str) -> Result<BTreeMap<String, String>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);

    let response = cluster.connect_long_timeout(1)?.request(4, &request)?;
    ensure!(response.results[0].error_code == 0, "{response:?}");
    let own = response.results[0].configs.iter().filter(|config| config.config_source == DYNAMIC_TOPIC_CONFIG);
    Ok(own.map(|config| (config.name.to_string(), config.value.as_deref().unwrap_or_default().to_owned())).collect())
}

/// Runs `millrace` with the words of `line` against either kind of cluster.
pub fn administer(cluster: &Cluster, line: &str) -> Result<()> {
    run(Command::new(program("millrace")).args(["-b", &cluster.bootstrap()]).args(line.split(' ')))
}
