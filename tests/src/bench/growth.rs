//! Costs that must not grow faster than the job. Each is measured at one size and at ten times that size.

use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, GroupId, OffsetCommitRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::compaction::set_topic_config;
use super::scenarios::{Bench, Row, TOPIC};
use super::transactions::now_ms;
use super::{MIB, Meter, Variant};
use crate::harness::proc;
use crate::raw::{Batch, Conn, ProduceResult};

/// Row names for the command line.
pub const ROWS: [Row; 3] = [
    ("growth-metadata", Bench::metadata_changes),
    ("growth-producers", |bench, variant| [1e5, 1e6].into_iter().try_for_each(|n| bench.many_producers(variant, n))),
    ("growth-offsets", |bench, variant| [5, 50].into_iter().try_for_each(|n| bench.offset_load(variant, n))),
];

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const TIMEOUT: Duration = Duration::from_secs(300);
const NAMES_PER_REQUEST: usize = 1000;

type Change = fn(&mut Conn, &[String]) -> Result<()>;
const CHANGES: [(&str, Change); 5] = [
    ("create a topic", create_topics),
    ("change a config", |conn, names| set_topic_config(conn, &names[0], "retention.ms", "7200000")),
    ("create an ACL", create_acls),
    ("delete an ACL", |conn, names| delete_acl(conn, &names[0])),
    ("delete a topic", |conn, names| succeeded([conn.delete_topic(&names[0])?])),
];

impl Bench {
    fn scaled(&self, count: f64) -> usize {
        (count * self.options.scale).ceil() as usize
    }

    /// One change per request, in a cluster where every topic has a config and an ACL.
    fn metadata_changes(&mut self, variant: Variant) -> Result<()> {
        let settings = [("authorizer.class.name", AUTHORIZER), ("super.users", "User:ANONYMOUS")];
        let cluster = self.single_node(variant, &settings)?;
        let (mut conn, mut existing) = (cluster.connect_long_timeout(1)?, 0);
        for size in [self.scaled(2e3), self.scaled(2e4)] {
            let names = Vec::from_iter((std::mem::replace(&mut existing, size)..size).map(|n| format!("old.{n}")));
            for names in names.chunks(NAMES_PER_REQUEST) {
                create_topics(&mut conn, names).and_then(|()| create_acls(&mut conn, names))?;
            }
            let names = Vec::from_iter((0..self.scaled(500.0)).map(|n| format!("new.{size}.{n}")));
            for (what, change) in CHANGES {
                let meter = Meter::of(cluster.pids())?;
                names.chunks(1).try_for_each(|name| change(&mut conn, name))?;
                let cpu_ms = meter.stop()?.cpu * 1e3 / names.len() as f64;
                self.add(&format!("{what} among {size}, broker CPU ms"), variant, cpu_ms);
            }
        }
        Ok(())
    }

    /// One record from each idempotent producer.
    fn many_producers(&mut self, variant: Variant, count: f64) -> Result<()> {
        const PARTITIONS: i32 = 100;
        const IDLE: Duration = Duration::from_secs(5);
        let (mut cluster, count) = (self.single_node(variant, &[])?, self.scaled(count));
        cluster.create_topic(TOPIC, PARTITIONS, 1, &[])?;
        let (mut conn, meter) = (cluster.connect_long_timeout(1)?, Meter::of(cluster.pids())?);
        for round in 0..count as i64 / i64::from(PARTITIONS) {
            succeeded(produce_round(&mut conn, (TOPIC, PARTITIONS), round, 0)?.iter().map(|result| result.error))?;
        }
        let (used, idle) = (meter.stop()?, Meter::of(cluster.pids())?);
        std::thread::sleep(IDLE);
        let peak = proc::peak_rss_bytes(cluster.pids()[0])? as f64 / MIB;
        self.add(&format!("{count} producers, broker CPU µs each"), variant, used.cpu * 1e6 / count as f64);
        self.add(&format!("{count} producers, CPU s in the next 5 idle s"), variant, idle.stop()?.cpu);
        self.add(&format!("{count} producers, peak resident MiB"), variant, peak);
        Ok(())
    }

    /// Commits the same offsets `rounds` times, lets the cleaner run, and restarts after `kill -9`.
    fn offset_load(&mut self, variant: Variant, rounds: i64) -> Result<()> {
        const PARTITIONS: i32 = 1000;
        /// Two rounds of the cleaner with its default backoff.
        const QUIET: Duration = Duration::from_secs(35);
        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, &[])?;
        let (mut conn, groups) = (cluster.connect_long_timeout(1)?, (0..self.scaled(100.0)).map(|n| format!("g{n}")));
        let groups = Vec::from_iter(groups);
        for offset in 1..=rounds {
            groups.iter().try_for_each(|group| commit_all(&mut conn, group, (TOPIC, PARTITIONS), offset))?;
        }
        std::thread::sleep(QUIET);
        let row = format!("{} offsets committed {rounds} times", groups.len() * PARTITIONS as usize);
        self.add(&format!("{row}, MiB in the topic"), variant, conn.log_bytes(OFFSETS_TOPIC)? as f64 / MIB);
        cluster.kill9(1)?;
        cluster.start_node(1)?;
        let mut conn = cluster.connect_long_timeout(1)?;
        for group in &groups {
            proc::wait_for("offsets", TIMEOUT, || Ok((conn.committed(group, TOPIC, 0)? == (0, rounds)).then_some(())))?;
        }
        self.add(&format!("{row}, CPU s to start and load"), variant, proc::cpu_seconds(cluster.pids()[0])?);
        Ok(())
    }
}

/// Sends one record to each partition, each from its own producer. A round always has the same producers.
pub fn produce_round(
    conn: &mut Conn,
    (topic, partitions): (&str, i32),
    round: i64,
    sequence: i32,
) -> Result<Vec<ProduceResult>> {
    let ids = round * i64::from(partitions)..(round + 1) * i64::from(partitions);
    let template = Batch { producer_epoch: 0, sequence, ..Batch::of_values([&b"value"[..]], now_ms()) };
    let batches = Vec::from_iter(ids.map(|producer_id| Batch { producer_id, ..template.clone() }.encode()));
    let parts = Vec::from_iter((0..).zip(batches.iter().map(Vec::as_slice)));
    Ok(conn.produce_all(topic, &parts, -1)?.into_iter().map(|(_, result)| result).collect())
}

/// Commits `offset` for every partition, once the group's coordinator is ready.
pub fn commit_all(conn: &mut Conn, group: &str, (topic, partitions): (&str, i32), offset: i64) -> Result<()> {
    let partition =
        |index| OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions((0..partitions).map(partition).collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    proc::wait_for("a commit", TIMEOUT, || {
        let is_known = conn.coordinator(group).is_ok();
        let response = conn.request(8, &request)?;
        Ok((is_known && response.topics[0].partitions.iter().all(|it| it.error_code == 0)).then_some(()))
    })
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

fn succeeded(codes: impl IntoIterator<Item = i16>) -> Result<()> {
    let error = codes.into_iter().find(|code| *code != 0);
    ensure!(error.is_none(), "error {error:?}");
    Ok(())
}

fn create_topics(conn: &mut Conn, names: &[String]) -> Result<()> {
    let config = CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(Some(text("3600000")));
    let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1).with_configs(vec![config]);
    let topics = names.iter().map(|name| topic.clone().with_name(TopicName(text(name)))).collect();
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT.as_millis() as i32);
    succeeded(conn.request(5, &request)?.topics.iter().map(|topic| topic.error_code))
}

/// Kafka's wire codes.
const TOPIC_RESOURCE: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;

/// Lets one user read each of the topics.
pub fn create_acls(conn: &mut Conn, topics: &[String]) -> Result<()> {
    let acl = AclCreation::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:reader"))
        .with_host(text("*"))
        .with_operation(READ)
        .with_permission_type(ALLOW);
    let acls = topics.iter().map(|topic| acl.clone().with_resource_name(text(topic))).collect();
    let response = conn.request(3, &CreateAclsRequest::default().with_creations(acls))?;
    succeeded(response.results.iter().map(|result| result.error_code))
}

fn delete_acl(conn: &mut Conn, topic: &str) -> Result<()> {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC_RESOURCE)
        .with_resource_name_filter(Some(text(topic)))
        .with_pattern_type_filter(LITERAL)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(READ)
        .with_permission_type(ALLOW);
    let response = conn.request(3, &DeleteAclsRequest::default().with_filters(vec![filter]))?;
    ensure!(response.filter_results[0].matching_acls.len() == 1, "{response:?}");
    Ok(())
}
