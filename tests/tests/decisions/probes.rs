//! Requests without lasting effects, whose responses reveal the caller's permissions.

use std::fmt::Debug;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, sample_batch};

pub const TOPICS: [&str; 3] = ["orders", "orders-eu", "secret"];
const ABSENT: &str = "absent";
const GROUPS: [&str; 2] = ["readers", "writers"];
/// Config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The authorization errors for topic, group, cluster and transactional id.
const AUTHORIZATION_ERRORS: [i32; 4] = [29, 30, 31, 53];

/// Every value of `field` in a response's debug output.
fn numbers<'a>(response: &'a str, field: &'a str) -> impl Iterator<Item = i32> + 'a {
    let digits = |rest: &str| rest.split(|c: char| c != '-' && !c.is_ascii_digit()).next().unwrap_or_default().parse();
    response.split(field).skip(1).filter_map(move |rest| digits(rest).ok())
}

/// The authorization errors (0 for any other code), followed by the authorized operations.
fn decision(response: &str) -> Vec<i32> {
    let errors =
        numbers(response, "error_code: ").map(|code| if AUTHORIZATION_ERRORS.contains(&code) { code } else { 0 });
    let mut errors: Vec<i32> = errors.collect();
    errors.sort_unstable();
    errors.dedup();
    errors.extend(numbers(response, "authorized_operations: "));
    errors
}

struct Prober<'a> {
    conn: &'a mut Conn,
    results: Vec<String>,
}

impl Prober<'_> {
    fn probe<R: Request<Response: Debug>>(&mut self, what: &str, version: i16, request: &R) -> anyhow::Result<()> {
        let response = format!("{:?}", self.conn.request(version, request)?);
        let name = std::any::type_name::<R>().rsplit(':').next().unwrap_or_default();
        self.results.push(format!("{name} {what}: {:?}", decision(&response)));
        Ok(())
    }

    fn probe_topic(&mut self, name: &'static str) -> anyhow::Result<()> {
        let (text, topic) = (StrBytes::from_static_str(name), || TopicName(StrBytes::from_static_str(name)));
        let named = MetadataRequestTopic::default().with_name(Some(topic()));
        let request = MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(false);
        self.probe(name, 12, &request.with_include_topic_authorized_operations(true))?;
        let part = ListOffsetsPartition::default().with_timestamp(-1);
        let item = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![part]);
        self.probe(name, 7, &ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![item]))?;
        let part = OffsetForLeaderPartition::default();
        let item = OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(vec![part]);
        self.probe(
            name,
            4,
            &OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![item]),
        )?;
        let item = DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text.clone());
        self.probe(name, 4, &DescribeConfigsRequest::default().with_resources(vec![item]))?;
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str("retention.ms"))
            .with_value(Some(StrBytes::from_static_str("-1")));
        let item = AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text);
        let request = IncrementalAlterConfigsRequest::default().with_validate_only(true);
        self.probe(name, 1, &request.with_resources(vec![item.with_configs(vec![config])]))?;
        let item = CreatePartitionsTopic::default().with_name(topic()).with_count(2).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_timeout_ms(5000).with_validate_only(true);
        self.probe(name, 3, &request.with_topics(vec![item]))?;
        let part = DeleteRecordsPartition::default().with_offset(0);
        let item = DeleteRecordsTopic::default().with_name(topic()).with_partitions(vec![part]);
        self.probe(name, 2, &DeleteRecordsRequest::default().with_timeout_ms(5000).with_topics(vec![item]))?;
        let item = CreatableTopic::default().with_name(topic()).with_num_partitions(1).with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_timeout_ms(5000).with_validate_only(true);
        self.probe(name, 5, &request.with_topics(vec![item]))
    }

    /// Probes Produce and Fetch.
    fn probe_data(&mut self, topic: &'static str) -> anyhow::Result<()> {
        let denial = |error: i16| if AUTHORIZATION_ERRORS.contains(&i32::from(error)) { error } else { 0 };
        let written = self.conn.produce(&ProducePart { topic, partition: 0, batch: &sample_batch(100, 100) }, -1)?;
        let read = self.conn.fetch(&FetchPart { topic, partition: 0, offset: 0, max_bytes: 100 }, 0)?;
        self.results.push(format!("produce {topic}: [{}]", denial(written.error)));
        self.results.push(format!("fetch {topic}: [{}]", denial(read.error)));
        Ok(())
    }

    fn probe_group(&mut self, name: &'static str) -> anyhow::Result<()> {
        let group = || GroupId(StrBytes::from_static_str(name));
        let request = DescribeGroupsRequest::default().with_groups(vec![group()]);
        self.probe(name, 5, &request.with_include_authorized_operations(true))?;
        self.probe(name, 3, &FindCoordinatorRequest::default().with_key(StrBytes::from_static_str(name)))?;
        self.probe(name, 2, &DeleteGroupsRequest::default().with_groups_names(vec![group()]))?;
        for topic in TOPICS {
            let topic = || TopicName(StrBytes::from_static_str(topic));
            let item = OffsetFetchRequestTopic::default().with_name(topic()).with_partition_indexes(vec![0]);
            self.probe(name, 7, &OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![item])))?;
            let part = OffsetCommitRequestPartition::default();
            let item = OffsetCommitRequestTopic::default().with_name(topic()).with_partitions(vec![part]);
            // The generation does not exist, so nothing is committed.
            let request = OffsetCommitRequest::default().with_group_id(group()).with_generation_id_or_member_epoch(7);
            self.probe(name, 8, &request.with_topics(vec![item]))?;
        }
        Ok(())
    }

    fn probe_cluster(&mut self) -> anyhow::Result<()> {
        self.probe("", 0, &DescribeClusterRequest::default().with_include_cluster_authorized_operations(true))?;
        let broker = DescribeConfigsResource::default().with_resource_type(BROKER);
        let broker = broker.with_resource_name(StrBytes::from_static_str("0"));
        self.probe("broker", 4, &DescribeConfigsRequest::default().with_resources(vec![broker]))?;
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        self.probe("", 4, &request)?;
        self.probe("", 2, &DescribeLogDirsRequest::default().with_topics(None))?;
        self.probe("", 0, &ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(5000))
    }
}

/// Whether each group has a working coordinator. The first request creates the offsets topic.
pub fn groups_are_served(conn: &mut Conn) -> anyhow::Result<bool> {
    let mut served = true;
    for group in GROUPS {
        let text = StrBytes::from_static_str(group);
        let found = conn.request(3, &FindCoordinatorRequest::default().with_key(text.clone()))?.error_code == 0;
        let item = DescribeGroupsRequest::default().with_groups(vec![GroupId(text)]);
        served &= found && conn.request(5, &item)?.groups.iter().all(|group| group.error_code == 0);
    }
    Ok(served)
}

/// Returns one line per request.
pub fn probe(conn: &mut Conn) -> anyhow::Result<Vec<String>> {
    let mut prober = Prober { conn, results: Vec::new() };
    for topic in TOPICS {
        prober.probe_topic(topic)?;
        prober.probe_data(topic)?;
    }
    prober.probe_topic(ABSENT)?;
    for group in GROUPS {
        prober.probe_group(group)?;
    }
    prober.probe_cluster()?;
    Ok(prober.results)
}
