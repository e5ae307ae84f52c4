//! A share consumer of one topic on one broker, which sends exactly the requests that a test asks for.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    GroupId, IncrementalAlterConfigsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, TopicName,
};

use crate::harness::proc;
use crate::raw::Conn;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;

const GROUP_RESOURCE: i8 = 32;
const JOIN_TIMEOUT: Duration = Duration::from_secs(90);

/// Acquired or acknowledged offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    pub partition: i32,
    pub first: i64,
    pub last: i64,
    pub delivery_count: i16,
}

pub struct ShareConsumer {
    pub conn: Conn,
    /// The next request.
    pub request: ShareFetchRequest,
    topic: FetchTopic,
    /// Of the last response.
    pub throttle_time_ms: i32,
}

impl Conn {
    pub fn set_group_configs(&mut self, group: &str, configs: &[(&'static str, &'static str)]) -> Result<()> {
        let set = |(name, value): &(&'static str, &'static str)| {
            AlterableConfig::default().with_name((*name).into()).with_value(Some((*value).into()))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(group.to_owned().into());
        let resources = vec![resource.with_configs(configs.iter().map(set).collect())];
        let response = self.request(1, &IncrementalAlterConfigsRequest::default().with_resources(resources))?;
        ensure!(response.responses.iter().all(|result| result.error_code == 0), "{response:?}");
        Ok(())
    }
}

impl ShareConsumer {
    /// Joins through `conn`, which must lead to the group's coordinator, and takes its first assignment.
    pub fn join(mut conn: Conn, (group, member): (&str, &str), topic: &str) -> Result<ShareConsumer> {
        let (group_id, member_id) = (GroupId(group.to_owned().into()), member.to_owned().into());
        let join = ShareGroupHeartbeatRequest::default().with_group_id(group_id).with_member_id(member_id);
        let join = join.with_subscribed_topic_names(Some(vec![TopicName(topic.to_owned().into())]));
        let assigned = proc::wait_for("an assignment", JOIN_TIMEOUT, || {
            // Kafka creates the offsets topic in the background.
            if conn.coordinator(group).is_err() {
                return Ok(None);
            }
            Ok(conn.request(1, &join)?.assignment.and_then(|mut assignment| assignment.topic_partitions.pop()))
        })?;
        let partitions = assigned.partitions.iter().map(|index| FetchPartition::default().with_partition_index(*index));
        let topic = FetchTopic::default().with_topic_id(assigned.topic_id).with_partitions(partitions.collect());
        let request =
            ShareFetchRequest::default().with_group_id(Some(join.group_id)).with_member_id(Some(join.member_id));
        let request = request.with_max_wait_ms(30_000).with_min_bytes(1).with_max_bytes(50 << 20).with_max_records(500);
        Ok(ShareConsumer { conn, request: request.with_batch_size(500), topic, throttle_time_ms: 0 })
    }

    /// Fetches from these partitions, whatever was assigned.
    pub fn read(&mut self, partitions: impl Iterator<Item = i32>) {
        self.topic.partitions = partitions.map(|index| FetchPartition::default().with_partition_index(index)).collect();
    }

    /// Sends one ShareFetch, which gives all of `ranges` the acknowledge type `kind`.
    pub fn fetch(&mut self, ranges: &[Range], kind: i8) -> Result<Vec<Range>> {
        let mut topic = self.topic.clone();
        for range in ranges {
            let batch = AcknowledgementBatch::default().with_first_offset(range.first).with_last_offset(range.last);
            let partition = topic.partitions.iter_mut().find(|partition| partition.partition_index == range.partition);
            partition.context("not assigned")?.acknowledgement_batches.push(batch.with_acknowledge_types(vec![kind]));
        }
        self.request.topics = vec![topic];
        let response = self.conn.request(1, &self.request)?;
        ensure!(response.error_code == 0, "ShareFetch: error {}", response.error_code);
        self.request.share_session_epoch += 1;
        self.throttle_time_ms = response.throttle_time_ms;
        let mut acquired = Vec::new();
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let errors = (data.error_code, data.acknowledge_error_code);
            ensure!(errors == (0, 0), "ShareFetch: errors {errors:?}");
            acquired.extend(data.acquired_records.iter().map(|found| Range {
                partition: data.partition_index,
                first: found.first_offset,
                last: found.last_offset,
                delivery_count: found.delivery_count,
            }));
        }
        Ok(acquired)
    }

    /// Closes the session and leaves the group.
    pub fn leave(mut self) -> Result<()> {
        self.request.share_session_epoch = -1;
        self.fetch(&[], ACCEPT)?;
        let (group, member) = self.request.group_id.zip(self.request.member_id).context("no member")?;
        let leave =
            ShareGroupHeartbeatRequest::default().with_group_id(group).with_member_id(member).with_member_epoch(-1);
        ensure!(self.conn.request(1, &leave)?.error_code == 0, "failed to leave");
        Ok(())
    }

    /// Acknowledges `ranges` and acquires nothing.
    pub fn acknowledge(&mut self, ranges: &[Range], kind: i8) -> Result<()> {
        let limits = (std::mem::take(&mut self.request.max_records), std::mem::take(&mut self.request.max_wait_ms));
        let result = self.fetch(ranges, kind);
        (self.request.max_records, self.request.max_wait_ms) = limits;
        result.map(drop)
    }
}
