//! A group's committed offsets, on a connection to its coordinator. The caller routes and retries.

use std::collections::BTreeMap;

use millrace_wire::messages::FindCoordinatorRequest;
use millrace_wire::messages::older::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use millrace_wire::messages::older::offset_fetch_request::OffsetFetchRequestGroup;
use millrace_wire::messages::older::{OffsetCommitRequest, OffsetFetchRequest};

use crate::connection::Connection;
use crate::error::{Error, check};
use crate::position::Position;
use crate::protocol::{LAST_OFFSET_VERSION_WITH_TOPIC_NAMES, Offsets, group_id, topic_name};

/// First version of OffsetFetch that takes several groups (KIP-709).
const FIRST_BATCHED_VERSION: i16 = 8;
/// The last version of FindCoordinator that takes one key.
const SINGLE_KEY_VERSION: i16 = 3;

impl Connection {
    pub async fn fetch_offsets(&self, group: &str) -> Result<Offsets, Error> {
        let positions = self.fetch_positions(group).await?;
        Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
    }

    /// By topic and partition.
    pub async fn fetch_positions(&self, group: &str) -> Result<BTreeMap<(String, i32), Position>, Error> {
        let version = self.version::<OffsetFetchRequest>()?.min(LAST_OFFSET_VERSION_WITH_TOPIC_NAMES);
        let mut request = OffsetFetchRequest::default();
        if version >= FIRST_BATCHED_VERSION {
            request.groups = vec![OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None)];
        } else {
            request.group_id = group_id(group);
            request.topics = None;
        }

        let response = self.send_version(version, &request).await?;
        let resource = format!("offsets of group {group}");
        check(&resource, response.error_code, None)?;

        let mut offsets = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let position = committed(partition.committed_offset, partition.committed_leader_epoch);
                offsets.insert((topic.name.to_string(), partition.partition_index), position);
            }
        }

        for result in &response.groups {
            check(&resource, result.error_code, None)?;
            for topic in &result.topics {
                for partition in &topic.partitions {
                    let position = committed(partition.committed_offset, partition.committed_leader_epoch);
                    offsets.insert((topic.name.to_string(), partition.partition_index), position);
                }
            }
        }

        Ok(offsets)
    }

    /// For a group without members. `offsets` is by partition.
    pub async fn commit_offsets(&self, group: &str, topic: &str, offsets: &BTreeMap<i32, i64>) -> Result<(), Error> {
        let positions = offsets.iter().map(|(index, offset)| (*index, Position { offset: *offset, epoch: None }));
        self.commit_positions(group, topic, &positions.collect()).await
    }

    /// As [`Connection::commit_offsets`], with leader epochs.
    pub async fn commit_positions(
        &self,
        group: &str,
        topic: &str,
        positions: &BTreeMap<i32, Position>,
    ) -> Result<(), Error> {
        let partitions = positions.iter().map(|(index, position)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*index)
                .with_committed_offset(position.offset)
                .with_committed_leader_epoch(position.epoch.unwrap_or(-1))
        });
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default().with_group_id(group_id(group)).with_topics(vec![topic]);

        let version = self.version::<OffsetCommitRequest>()?.min(LAST_OFFSET_VERSION_WITH_TOPIC_NAMES);
        let response = self.send_version(version, &request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check(&format!("group {group}"), partition.error_code, None))
    }

    /// Asks any broker for a coordinator, which makes it create `__consumer_offsets`.
    pub async fn create_offsets_topic(&self) -> Result<(), Error> {
        self.send_version(SINGLE_KEY_VERSION, &FindCoordinatorRequest::default()).await.map(drop)
    }
}

fn committed(offset: i64, epoch: i32) -> Position {
    Position { offset, epoch: (epoch >= 0).then_some(epoch) }
}
