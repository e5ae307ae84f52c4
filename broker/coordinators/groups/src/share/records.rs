//! The records of share groups in `__consumer_offsets`, in Kafka's format (`ShareGroup*{Key,Value}.json`).
//!
//! ```text
//! key type  10 member    11 group epoch    12 assignment epoch    13 target    14 current    15 partitions with state
//! ```

use std::ops::RangeInclusive;

use bytes::Bytes;
use millrace_coordinator::Records;
use millrace_metadata::{Image, TopicId};
use millrace_schema::records::share_group_current_member_assignment_value::TopicPartitions;
use millrace_schema::records::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use millrace_schema::records::share_group_target_assignment_member_value::TopicPartition;
use millrace_schema::records::*;
use millrace_schema::{DecodeError, Reader, RecordKey, RecordValue, Uuid};

use super::types::ShareSubscription;
use super::{Member, ShareGroup};
use crate::by_topic::by_topic;
use crate::types::Assignment;

/// What follows the group id in a key. `S` is a member id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareKey<S> {
    Member(S),
    Epoch,
    AssignmentEpoch,
    Target(S),
    Current(S),
    Partitions,
}

impl ShareKey<String> {
    pub const VERSIONS: RangeInclusive<i16> =
        ShareGroupMemberMetadataKey::TYPE..=ShareGroupStatePartitionMetadataKey::TYPE;

    pub fn decode(version: i16, reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match version {
            ShareGroupMemberMetadataKey::TYPE => ShareKey::Member(reader.string(false)?),
            ShareGroupMetadataKey::TYPE => ShareKey::Epoch,
            ShareGroupTargetAssignmentMetadataKey::TYPE => ShareKey::AssignmentEpoch,
            ShareGroupTargetAssignmentMemberKey::TYPE => ShareKey::Target(reader.string(false)?),
            ShareGroupCurrentMemberAssignmentKey::TYPE => ShareKey::Current(reader.string(false)?),
            ShareGroupStatePartitionMetadataKey::TYPE => ShareKey::Partitions,
            version => return Err(DecodeError::UnknownVersion { what: "key", version }),
        })
    }
}

impl ShareKey<&str> {
    fn encode(self, out: &mut Vec<u8>, group: &str) {
        let group_id = group.to_owned();
        match self {
            ShareKey::Member(id) => ShareGroupMemberMetadataKey { group_id, member_id: id.into() }.encode(out),
            ShareKey::Epoch => ShareGroupMetadataKey { group_id }.encode(out),
            ShareKey::AssignmentEpoch => ShareGroupTargetAssignmentMetadataKey { group_id }.encode(out),
            ShareKey::Target(id) => ShareGroupTargetAssignmentMemberKey { group_id, member_id: id.into() }.encode(out),
            ShareKey::Current(id) => {
                ShareGroupCurrentMemberAssignmentKey { group_id, member_id: id.into() }.encode(out)
            }
            ShareKey::Partitions => ShareGroupStatePartitionMetadataKey { group_id }.encode(out),
        }
    }

    pub fn delete(self, records: &mut Records, group_id: &str) {
        records.delete(|out| self.encode(out, group_id));
    }

    /// Writes the part of `group` that this key names.
    pub fn put(self, records: &mut Records, group_id: &str, group: &ShareGroup, image: &Image) {
        records.put(|out| self.encode(out, group_id), |out| self.put_value(out, group, image));
    }

    fn put_value(self, out: &mut Vec<u8>, group: &ShareGroup, image: &Image) {
        let absent = Member::default();
        let member = |id| group.members.get(id).unwrap_or(&absent);
        match self {
            ShareKey::Member(id) => {
                let ShareSubscription { rack_id, client_id, client_host, topics } = member(id).subscription.clone();
                let subscribed_topic_names = topics.into_iter().collect();
                ShareGroupMemberMetadataValue { rack_id, client_id, client_host, subscribed_topic_names }.encode(out);
            }
            ShareKey::Epoch => {
                ShareGroupMetadataValue { epoch: group.epoch, metadata_hash: group.topics_hash }.encode(out)
            }
            ShareKey::AssignmentEpoch => {
                let assignment_epoch = group.assignment_epoch;
                let assignment_timestamp = group.assigned_at_ms;
                ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }.encode(out);
            }
            ShareKey::Target(id) => {
                let topic_partitions =
                    by_topic(&member(id).target, |topic_id, partitions| TopicPartition { topic_id, partitions });
                ShareGroupTargetAssignmentMemberValue { topic_partitions }.encode(out);
            }
            ShareKey::Current(id) => ShareGroupCurrentMemberAssignmentValue {
                member_epoch: member(id).epoch,
                previous_member_epoch: member(id).previous_epoch,
                // Stable: a member of a share group never waits for a revocation.
                state: 0,
                assigned_partitions: by_topic(&member(id).assigned, |topic_id, partitions| TopicPartitions {
                    topic_id,
                    partitions,
                }),
            }
            .encode(out),
            ShareKey::Partitions => {
                ShareGroupStatePartitionMetadataValue {
                    initializing_topics: partitions_info(&group.initializing, image),
                    initialized_topics: partitions_info(&group.initialized, image),
                    deleting_topics: group
                        .deleting
                        .iter()
                        .map(|id| TopicInfo { topic_id: id.0, topic_name: topic_name(image, id.0) })
                        .collect(),
                }
                .encode(out);
            }
        }
    }
}

fn partitions_info(partitions: &Assignment, image: &Image) -> Vec<TopicPartitionsInfo> {
    by_topic(partitions, |topic_id, partitions| TopicPartitionsInfo {
        topic_id,
        topic_name: topic_name(image, topic_id),
        partitions,
    })
}

fn topic_name(image: &Image, id: Uuid) -> String {
    image.topic_name(&TopicId(id)).unwrap_or_default().to_owned()
}

macro_rules! flatten {
    ($topics:expr) => {
        $topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (TopicId(topic.topic_id), *index)))
            .collect()
    };
}

/// Applies a record. After compaction, a group's records come in any order. An invalid value changes nothing.
pub fn replay(group: &mut ShareGroup, key: ShareKey<String>, value: Bytes) -> Result<(), DecodeError> {
    match key {
        ShareKey::Member(id) => {
            let ShareGroupMemberMetadataValue { rack_id, client_id, client_host, subscribed_topic_names } =
                RecordValue::decode(value)?;
            let topics = subscribed_topic_names.into_iter().collect();
            group.members.entry(id.into()).or_default().subscription =
                ShareSubscription { rack_id, client_id, client_host, topics };
        }
        ShareKey::Epoch => {
            let value = ShareGroupMetadataValue::decode(value)?;
            group.epoch = value.epoch;
            group.topics_hash = value.metadata_hash;
        }
        ShareKey::AssignmentEpoch => {
            let value = ShareGroupTargetAssignmentMetadataValue::decode(value)?;
            group.assignment_epoch = value.assignment_epoch;
            group.assigned_at_ms = value.assignment_timestamp;
        }
        ShareKey::Target(id) => {
            let value = ShareGroupTargetAssignmentMemberValue::decode(value)?;
            group.members.entry(id.into()).or_default().target = flatten!(value.topic_partitions);
        }
        ShareKey::Current(id) => {
            let value = ShareGroupCurrentMemberAssignmentValue::decode(value)?;
            let member = group.members.entry(id.into()).or_default();
            member.epoch = value.member_epoch;
            member.previous_epoch = value.previous_member_epoch;
            member.assigned = flatten!(value.assigned_partitions);
        }
        ShareKey::Partitions => {
            let value = ShareGroupStatePartitionMetadataValue::decode(value)?;
            group.initializing = flatten!(value.initializing_topics);
            group.initialized = flatten!(value.initialized_topics);
            group.deleting = value.deleting_topics.iter().map(|topic| TopicId(topic.topic_id)).collect();
        }
    }

    Ok(())
}
