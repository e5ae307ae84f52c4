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
use millrace_tests::raw::{Conn, FetchPart, ProducePart, ready_batch};

pub const TOPICS: [&str; 3] = ["orders", "orders-eu", "secret"];
const ABSENT: &str = "absent";
const GROUPS: [&str; 2] = ["readers", "writers"];
/// Config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The authorization errors for topic, group, cluster and transactional id.
const RIGHTS: [i32; 4] = [29, 30, 31, 53];

/// Every value of `field` in a response's debug output.
fn numbers<'a>(answer: &'a str, field: &'a str) -> impl Iterator<Item = i32> + 'a {
    let digits = |rest: &str| rest.split(|c: char| c != '-' && !c.is_ascii_digit()).next().unwrap_or_default().parse();
    answer.split(field).skip(1).filter_map(move |rest| digits(rest).ok())
}

/// The authorization errors (0 for any other code), followed by the authorized operations.
fn verdict(answer: &str) -> Vec<i32> {
    let errors = numbers(answer, "error_code: ").map(|code| if RIGHTS.contains(&code) { code } else { 0 });
    let mut errors: Vec<i32> = errors.collect();
    errors.sort_unstable();
    errors.dedup();
    errors.extend(numbers(answer, "authorized_operations: "));
    errors
}

struct Asking<'a> {
    conn: &'a mut Conn,
    said: Vec<String>,
}

impl Asking<'_> {
    fn ask<R: Request<Response: Debug>>(&mut self, what: &str, version: i16, request: &R) -> anyhow::Result<()> {
        let answer = format!("{:?}", self.conn.request(version, request)?);
        let name = std::any::type_name::<R>().rsplit(':').next().unwrap_or_default();
        self.said.push(format!("{name} {what}: {:?}", verdict(&answer)));
        Ok(())
    }

    fn about_topic(&mut self, name: &'static str) -> anyhow::Result<()> {
        let (text, topic) = (StrBytes::from_static_str(name), || TopicName(StrBytes::from_static_str(name)));
        let named = MetadataRequestTopic::default().with_name(Some(topic()));
        let request = MetadataRequest::default().with_topics(Some(vec![named])).with_allow_auto_topic_creation(false);
        self.ask(name, 12, &request.with_include_topic_authorized_operations(true))?;
        let part = ListOffsetsPartition::default().with_timestamp(-1);
        let asked = ListOffsetsTopic::default().with_name(topic()).with_partitions(vec![part]);
        self.ask(name, 7, &ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]))?;
        let part = OffsetForLeaderPartition::default();
        let asked = OffsetForLeaderTopic::default().with_topic(topic()).with_partitions(vec![part]);
        self.ask(
            name,
            4,
            &OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]),
        )?;
        let asked = DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text.clone());
        self.ask(name, 4, &DescribeConfigsRequest::default().with_resources(vec![asked]))?;
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str("retention.ms"))
            .with_value(Some(StrBytes::from_static_str("-1")));
        let asked = AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text);
        let request = IncrementalAlterConfigsRequest::default().with_validate_only(true);
        self.ask(name, 1, &request.with_resources(vec![asked.with_configs(vec![config])]))?;
        let asked = CreatePartitionsTopic::default().with_name(topic()).with_count(2).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_timeout_ms(5000).with_validate_only(true);
        self.ask(name, 3, &request.with_topics(vec![asked]))?;
        let part = DeleteRecordsPartition::default().with_offset(0);
        let asked = DeleteRecordsTopic::default().with_name(topic()).with_partitions(vec![part]);
        self.ask(name, 2, &DeleteRecordsRequest::default().with_timeout_ms(5000).with_topics(vec![asked]))?;
        let asked = CreatableTopic::default().with_name(topic()).with_num_partitions(1).with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_timeout_ms(5000).with_validate_only(true);
        self.ask(name, 5, &request.with_topics(vec![asked]))
    }

    /// Probes Produce and Fetch.
    fn use_topic(&mut self, topic: &'static str) -> anyhow::Result<()> {
        let rights = |error: i16| if RIGHTS.contains(&i32::from(error)) { error } else { 0 };
        let written = self.conn.produce(&ProducePart { topic, partition: 0, batch: &ready_batch(100, 100) }, -1)?;
        let read = self.conn.fetch(&FetchPart { topic, partition: 0, offset: 0, max_bytes: 100 }, 0)?;
        self.said.push(format!("produce {topic}: [{}]", rights(written.error)));
        self.said.push(format!("fetch {topic}: [{}]", rights(read.error)));
        Ok(())
    }

    fn about_group(&mut self, name: &'static str) -> anyhow::Result<()> {
        let group = || GroupId(StrBytes::from_static_str(name));
        let request = DescribeGroupsRequest::default().with_groups(vec![group()]);
        self.ask(name, 5, &request.with_include_authorized_operations(true))?;
        self.ask(name, 3, &FindCoordinatorRequest::default().with_key(StrBytes::from_static_str(name)))?;
        self.ask(name, 2, &DeleteGroupsRequest::default().with_groups_names(vec![group()]))?;
        for topic in TOPICS {
            let topic = || TopicName(StrBytes::from_static_str(topic));
            let asked = OffsetFetchRequestTopic::default().with_name(topic()).with_partition_indexes(vec![0]);
            self.ask(name, 7, &OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![asked])))?;
            let part = OffsetCommitRequestPartition::default();
            let asked = OffsetCommitRequestTopic::default().with_name(topic()).with_partitions(vec![part]);
            // The generation does not exist, so nothing is committed.
            let request = OffsetCommitRequest::default().with_group_id(group()).with_generation_id_or_member_epoch(7);
            self.ask(name, 8, &request.with_topics(vec![asked]))?;
        }
        Ok(())
    }

    fn about_cluster(&mut self) -> anyhow::Result<()> {
        self.ask("", 0, &DescribeClusterRequest::default().with_include_cluster_authorized_operations(true))?;
        let broker = DescribeConfigsResource::default().with_resource_type(BROKER);
        let broker = broker.with_resource_name(StrBytes::from_static_str("0"));
        self.ask("broker", 4, &DescribeConfigsRequest::default().with_resources(vec![broker]))?;
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        self.ask("", 4, &request)?;
        self.ask("", 2, &DescribeLogDirsRequest::default().with_topics(None))?;
        self.ask("", 0, &ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(5000))
    }
}

/// Whether each group has a working coordinator. The first request creates the offsets topic.
pub fn groups_are_served(conn: &mut Conn) -> anyhow::Result<bool> {
    let mut served = true;
    for group in GROUPS {
        let text = StrBytes::from_static_str(group);
        let found = conn.request(3, &FindCoordinatorRequest::default().with_key(text.clone()))?.error_code == 0;
        let asked = DescribeGroupsRequest::default().with_groups(vec![GroupId(text)]);
        served &= found && conn.request(5, &asked)?.groups.iter().all(|group| group.error_code == 0);
    }
    Ok(served)
}

/// Returns one line per request.
pub fn ask(conn: &mut Conn) -> anyhow::Result<Vec<String>> {
    let mut asking = Asking { conn, said: Vec::new() };
    for topic in TOPICS {
        asking.about_topic(topic)?;
        asking.use_topic(topic)?;
    }
    asking.about_topic(ABSENT)?;
    for group in GROUPS {
        asking.about_group(group)?;
    }
    asking.about_cluster()?;
    Ok(asking.said)
}
