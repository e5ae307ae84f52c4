//! A bucket in SeaweedFS behind a faulty proxy, and the offsets of tiered partitions.

use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

use super::{Cluster, Plan};
use crate::harness::{Dir, HttpProxy, SeaweedFs, conda_package};
use crate::raw::Conn;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;

pub const BUCKET: &str = "tiered";
const LIST_OFFSETS_VERSION: i16 = 9;

pub struct S3Bucket {
    pub server: SeaweedFs,
    pub proxy: HttpProxy,
}

impl S3Bucket {
    /// The server keeps its data in `dir`.
    pub fn start(dir: Dir) -> Result<S3Bucket> {
        let server = SeaweedFs::start_in(&conda_package("seaweedfs")?, dir)?;
        server.upload_probe(BUCKET)?;
        Ok(S3Bucket { proxy: HttpProxy::start(&server.url)?, server })
    }

    /// Makes the brokers use this bucket through the proxy.
    pub fn configure(&self, plan: Plan) -> Plan {
        plan.set("remote.log.storage.system.enable", "true")
            .set("rsm.config.url", &format!("s3://{BUCKET}/cluster"))
            .set("rsm.config.s3.endpoint.url", &self.proxy.url)
            .set("rsm.config.aws.access.key.id", "dummy")
            .set("rsm.config.aws.secret.access.key", "dummy")
    }
}

/// The response to ListOffsets for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    pub error: i16,
    pub offset: i64,
    pub timestamp: i64,
    pub leader_epoch: i32,
}

impl Conn {
    /// Sends ListOffsets in a version that has the queries of tiered storage.
    pub fn query_offset(&mut self, topic: &str, partition: i32, timestamp: i64) -> Result<ListedOffset> {
        let partition = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(TopicName(topic.to_owned().into()));
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic.with_partitions(vec![partition])]);

        let response = self.request(LIST_OFFSETS_VERSION, &request)?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first()).context("no partition")?;
        Ok(ListedOffset {
            error: found.error_code,
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: found.leader_epoch,
        })
    }
}

impl Cluster {
    /// The leader's response, once there is one without an error.
    pub fn query_offset(&self, topic: &str, partition: i32, timestamp: i64) -> Result<ListedOffset> {
        self.on_any_broker(|conn| {
            let listed = conn.query_offset(topic, partition, timestamp)?;
            anyhow::ensure!(listed.error == 0, "ListOffsets of {topic}-{partition}: error {}", listed.error);
            Ok(listed)
        })
    }

    /// Waits until the bucket has all records of the partition.
    pub fn wait_uploaded(&mut self, topic: &str, partition: i32, timeout: Duration) -> Result<()> {
        let end = self.query_offset(topic, partition, LATEST)?.offset;
        self.wait(&format!("the upload of {topic}-{partition}"), timeout, |cluster| {
            Ok((cluster.query_offset(topic, partition, LATEST_TIERED)?.offset + 1 >= end).then_some(()))
        })
    }

    /// Waits until the leader of the partition has no record on its disk.
    pub fn wait_evicted(&mut self, topic: &str, partition: i32, timeout: Duration) -> Result<()> {
        let end = self.query_offset(topic, partition, LATEST)?.offset;
        self.wait(&format!("the eviction of {topic}-{partition}"), timeout, |cluster| {
            Ok((cluster.query_offset(topic, partition, EARLIEST_LOCAL)?.offset >= end).then_some(()))
        })
    }
}
