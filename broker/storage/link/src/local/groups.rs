//! Reads and changes the groups of this cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_client::{check, group_id, str_bytes, topic_name};
use millrace_coordinator::group_partition;
use millrace_metadata::link::COPIED_OFFSET_EPOCH;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_metadata::{ErrorCode, NodeId, ResourceKind};
use millrace_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use millrace_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use millrace_wire::messages::older::OffsetCommitRequest;
use millrace_wire::messages::older::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use millrace_wire::messages::{AlterShareGroupOffsetsRequest, IncrementalAlterConfigsRequest};

use super::Local;
use crate::error::{LinkError, code_of};
use crate::group_offsets::{self, GroupOffsets, GroupType, Position, Stability};

pub(crate) const CONCURRENT_COMMITS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The last version of OffsetCommit that names topics.
const COMMIT_VERSION: i16 = 9;
/// The offsets of one request form one batch, which must not exceed `max.message.bytes`.
const COMMIT_BYTES: usize = 256 << 10;
/// Of a record, without its names and its metadata.
const RECORD_BYTES: usize = 80;
/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A new offset of one partition.
pub(crate) struct Commit {
    pub topic: String,
    pub index: i32,
    pub position: Position,
    pub leader_epoch: i32,
}

impl Commit {
    pub fn copied(topic: &str, index: i32, offset: i64) -> Commit {
        Commit { topic: topic.to_owned(), index, position: Position::at(offset), leader_epoch: COPIED_OFFSET_EPOCH }
    }
}

impl Local {
    /// Has an entry for each group.
    pub async fn group_offsets(&self, groups: &[(&str, GroupType)]) -> BTreeMap<String, GroupOffsets> {
        if !groups.is_empty() && self.host.image().topic(CONSUMER_OFFSETS).is_none() {
            // After a failure, no group has a coordinator.
            let _ = self.call(self.host.id(), TIMEOUT, async |it| it.create_offsets_topic().await).await;
        }

        let mut all = BTreeMap::new();
        let mut requests: BTreeMap<(NodeId, GroupType), Vec<&str>> = BTreeMap::new();
        for (id, kind) in groups {
            all.insert((*id).to_owned(), GroupOffsets::failed(ErrorCode::CoordinatorNotAvailable));
            if let Some(coordinator) = self.coordinator(id) {
                requests.entry((coordinator, *kind)).or_default().push(id);
            }
        }

        for ((coordinator, kind), ids) in requests {
            let read = self
                .call(coordinator, TIMEOUT, async |it| group_offsets::read(it, &ids, kind, Stability::Committed).await);
            let offsets = read.await.unwrap_or_default();
            all.extend(ids.into_iter().map(str::to_owned).zip(offsets));
        }
        all
    }

    /// Commits for a group without being its member. After an error, some offsets may be written.
    pub async fn commit(&self, group: &str, kind: GroupType, commits: Vec<Commit>) -> Result<(), ErrorCode> {
        let coordinator = self.coordinator(group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let largest = commits.iter().map(|it| it.topic.len() + it.position.metadata.len()).max().unwrap_or(0);

        for chunk in commits.chunks((COMMIT_BYTES / (RECORD_BYTES + group.len() + largest)).max(1)) {
            let codes = match kind {
                GroupType::Consumer => self.commit_offsets(coordinator, group, chunk).await,
                GroupType::Share => self.alter_share_offsets(coordinator, group, chunk).await,
            };
            if let Some(code) = codes.or(Err(ErrorCode::CoordinatorNotAvailable))?.into_iter().find(|code| *code != 0) {
                return Err(code_of(code));
            }
        }
        Ok(())
    }

    /// Returns the error codes of the response.
    async fn commit_offsets(
        &self,
        coordinator: NodeId,
        group: &str,
        commits: &[Commit],
    ) -> Result<Vec<i16>, LinkError> {
        let mut request = OffsetCommitRequest::default().with_group_id(group_id(group));
        for topic in commits.chunk_by(|a, b| a.topic == b.topic) {
            let partitions = topic.iter().map(|commit| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(commit.index)
                    .with_committed_offset(commit.position.offset)
                    .with_committed_leader_epoch(commit.leader_epoch)
                    .with_committed_metadata(Some(str_bytes(&commit.position.metadata)))
            });
            let named = OffsetCommitRequestTopic::default().with_name(topic_name(&topic[0].topic));
            request.topics.push(named.with_partitions(partitions.collect()));
        }

        let response =
            self.call(coordinator, TIMEOUT, async |it| it.send_version(COMMIT_VERSION, &request).await).await?;
        Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code).collect())
    }

    /// Returns the error codes of the response.
    async fn alter_share_offsets(
        &self,
        coordinator: NodeId,
        group: &str,
        commits: &[Commit],
    ) -> Result<Vec<i16>, LinkError> {
        let mut request = AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: Vec::new() };
        for topic in commits.chunk_by(|a, b| a.topic == b.topic) {
            let partitions = topic.iter().map(|commit| AlterShareGroupOffsetsRequestPartition {
                partition_index: commit.index,
                start_offset: commit.position.offset,
            });
            let topic_name = topic[0].topic.clone();
            request.topics.push(AlterShareGroupOffsetsRequestTopic { topic_name, partitions: partitions.collect() });
        }

        let response = self.call(coordinator, TIMEOUT, async |it| it.send(&request).await).await?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        Ok([response.error_code].into_iter().chain(partitions.map(|result| result.error_code)).collect())
    }

    /// A broker checks the value against its limits, which the controller does not know.
    pub async fn alter_group_setting(&self, group: &str, key: &str, value: Option<&str>) -> Result<(), LinkError> {
        let config = AlterableConfig::default()
            .with_name(str_bytes(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(str_bytes));
        let resource = AlterConfigsResource::default()
            .with_resource_type(ResourceKind::Group.code())
            .with_resource_name(str_bytes(group))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

        let response = self.call(self.host.id(), TIMEOUT, async |it| it.send(&request).await).await?;
        let checked = response
            .responses
            .iter()
            .try_for_each(|it| check("this cluster", it.error_code, it.error_message.as_deref()));
        checked.map_err(|error| LinkError::Local(error.to_string()))
    }

    fn coordinator(&self, group: &str) -> Option<NodeId> {
        let image = self.host.image();
        let offsets = image.topic(CONSUMER_OFFSETS)?;
        let partition = offsets.partition(group_partition(group, offsets.partitions.len() as i32))?;

        partition.has_leader().then_some(partition.leader)
    }
}
