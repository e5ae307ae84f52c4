//! Describes share groups, and reads and resets their start offsets (KIP-932).

use std::collections::BTreeMap;

use millrace_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use millrace_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use millrace_wire::messages::{AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ListGroupsRequest};

use crate::client::Client;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::protocol::{Offsets, TopicPartition, str_bytes};

/// Where a group continues in each partition.
#[derive(Debug, Default)]
pub struct Positions {
    /// Committed offsets, or the start offsets of a share group.
    pub offsets: Offsets,
    /// Reported for share groups only. It leaves out finished records after the start offset.
    pub lags: BTreeMap<TopicPartition, i64>,
}

impl Client {
    /// The names of the share groups that `broker` coordinates.
    pub async fn share_groups(&self, broker: &Broker) -> Result<Vec<String>, Error> {
        let request = ListGroupsRequest::default().with_types_filter(vec![str_bytes("share")]);
        let response = self.broker(broker).send(&request).await?;
        check("groups", response.error_code, None)?;
        Ok(response.groups.iter().map(|group| group.group_id.to_string()).collect())
    }

    /// The offsets of a group of any type.
    pub async fn positions(&self, coordinator: &Broker, group: &str, is_share: bool) -> Result<Positions, Error> {
        if is_share {
            let fetch = |at| async move { self.share_positions(&at, group).await };
            return self.at_coordinator(coordinator, group, fetch).await;
        }
        Ok(Positions { offsets: self.committed_offsets(coordinator, group).await?, lags: BTreeMap::new() })
    }

    async fn share_positions(&self, coordinator: &Broker, group: &str) -> Result<Positions, Error> {
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.to_owned(), topics: None }];
        let response = self.broker(coordinator).send(&DescribeShareGroupOffsetsRequest { groups }).await?;
        let result = response.groups.into_iter().next().ok_or(Error::MissingEntry("group"))?;
        let resource = format!("offsets of group {group}");
        let mut positions = Positions::default();
        check(&resource, result.error_code, result.error_message.as_deref())?;

        for topic in &result.topics {
            for partition in &topic.partitions {
                check(&resource, partition.error_code, partition.error_message.as_deref())?;
                let known =
                    |value: i64| (value >= 0).then(|| ((topic.topic_name.clone(), partition.partition_index), value));
                positions.offsets.extend(known(partition.start_offset));
                positions.lags.extend(known(partition.lag));
            }
        }

        Ok(positions)
    }

    /// Sets the start offsets of a share group without members, and forgets what it has acknowledged after them.
    pub async fn reset_share_offsets(&self, coordinator: &Broker, group: &str, offsets: &Offsets) -> Result<(), Error> {
        let alter = |at| async move { self.alter_share_offsets(&at, group, offsets).await };
        self.at_coordinator(coordinator, group, alter).await
    }

    async fn alter_share_offsets(&self, coordinator: &Broker, group: &str, offsets: &Offsets) -> Result<(), Error> {
        let offsets = Vec::from_iter(offsets);
        let topics = offsets.chunk_by(|a, b| a.0.0 == b.0.0).map(|topic| {
            let partitions = topic.iter().map(|((_, index), offset)| AlterShareGroupOffsetsRequestPartition {
                partition_index: *index,
                start_offset: **offset,
            });
            AlterShareGroupOffsetsRequestTopic { topic_name: topic[0].0.0.clone(), partitions: partitions.collect() }
        });

        let request = AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() };
        let response = self.mutate_at(coordinator, &request).await?;
        check(&format!("group {group}"), response.error_code, response.error_message.as_deref())?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let subject = format!("offset of {}-{}", topic.topic_name, partition.partition_index);
                check(&subject, partition.error_code, partition.error_message.as_deref())?;
            }
        }
        Ok(())
    }
}
