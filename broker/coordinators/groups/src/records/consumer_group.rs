//! The records of a consumer group (KIP-848). `millrace_schema::records` has their layouts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_metadata::TopicId;
use millrace_schema::records::consumer_group_current_member_assignment_value::TopicPartitions;
use millrace_schema::records::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use millrace_schema::records::consumer_group_target_assignment_member_value::TopicPartition;
use millrace_schema::records::*;
use millrace_schema::tagged::{Explicit, Nullable};
use millrace_schema::{DecodeError, Reader, RecordKey, RecordValue};

use crate::by_topic::by_topic;
use crate::types::{Assignment, Partition, Protocol};

type Result<T> = std::result::Result<T, DecodeError>;

/// Which record of a group a key names. `S` is a member id or a regular expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerKey<S> {
    Epoch,
    Member(S),
    AssignmentEpoch,
    Target(S),
    Current(S),
    Regex(S),
}

impl ConsumerKey<String> {
    pub(super) const TYPES: [i16; 6] = [
        ConsumerGroupMetadataKey::TYPE,
        ConsumerGroupMemberMetadataKey::TYPE,
        ConsumerGroupTargetAssignmentMetadataKey::TYPE,
        ConsumerGroupTargetAssignmentMemberKey::TYPE,
        ConsumerGroupCurrentMemberAssignmentKey::TYPE,
        ConsumerGroupRegularExpressionKey::TYPE,
    ];

    /// Reads what follows the group id.
    pub(super) fn decode(record_type: i16, reader: &mut Reader) -> Result<Self> {
        Ok(match record_type {
            ConsumerGroupMetadataKey::TYPE => ConsumerKey::Epoch,
            ConsumerGroupMemberMetadataKey::TYPE => ConsumerKey::Member(reader.string(false)?),
            ConsumerGroupTargetAssignmentMetadataKey::TYPE => ConsumerKey::AssignmentEpoch,
            ConsumerGroupTargetAssignmentMemberKey::TYPE => ConsumerKey::Target(reader.string(false)?),
            ConsumerGroupCurrentMemberAssignmentKey::TYPE => ConsumerKey::Current(reader.string(false)?),
            _ => ConsumerKey::Regex(reader.string(false)?),
        })
    }
}

impl ConsumerKey<&str> {
    pub fn encode(self, out: &mut Vec<u8>, group: &str) {
        let group_id = group.to_owned();
        match self {
            ConsumerKey::Epoch => ConsumerGroupMetadataKey { group_id }.encode(out),
            ConsumerKey::Member(id) => ConsumerGroupMemberMetadataKey { group_id, member_id: id.into() }.encode(out),
            ConsumerKey::AssignmentEpoch => ConsumerGroupTargetAssignmentMetadataKey { group_id }.encode(out),
            ConsumerKey::Target(id) => {
                ConsumerGroupTargetAssignmentMemberKey { group_id, member_id: id.into() }.encode(out)
            }
            ConsumerKey::Current(id) => {
                ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id: id.into() }.encode(out)
            }
            ConsumerKey::Regex(regex) => {
                ConsumerGroupRegularExpressionKey { group_id, regular_expression: regex.into() }.encode(out)
            }
        }
    }
}

/// A part of a group's state that one record stores.
pub trait Value: Sized {
    type Record: RecordValue;

    fn to_record(&self) -> Self::Record;
    fn from_record(record: Self::Record) -> Self;

    fn encode(&self, out: &mut Vec<u8>) {
        self.to_record().encode(out);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        Self::Record::decode_named(bytes, "consumer group record").map(Self::from_record)
    }
}

/// The group epoch with the hash of the subscribed topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Epoch(pub i32, pub i64);

impl Value for Epoch {
    type Record = ConsumerGroupMetadataValue;

    fn to_record(&self) -> Self::Record {
        ConsumerGroupMetadataValue { epoch: self.0, metadata_hash: Explicit(Some(self.1)) }
    }

    fn from_record(record: Self::Record) -> Self {
        Epoch(record.epoch, record.metadata_hash.0.unwrap_or(0))
    }
}

/// The assignment epoch with its time in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AssignmentEpoch(pub i32, pub i64);

impl Value for AssignmentEpoch {
    type Record = ConsumerGroupTargetAssignmentMetadataValue;

    fn to_record(&self) -> Self::Record {
        ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.0,
            assignment_timestamp: Explicit(Some(self.1)),
        }
    }

    fn from_record(record: Self::Record) -> Self {
        AssignmentEpoch(record.assignment_epoch, record.assignment_timestamp.0.unwrap_or(0))
    }
}

/// What a member has told the coordinator about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    /// Empty for none.
    pub regex: String,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMember {
    pub session_timeout_ms: i32,
    pub protocols: Vec<Protocol>,
}

impl ClassicMember {
    fn to_record(&self) -> ClassicMemberMetadata {
        let protocols = self
            .protocols
            .iter()
            .map(|protocol| ClassicProtocol { name: protocol.name.clone(), metadata: protocol.metadata.clone() });
        ClassicMemberMetadata { session_timeout_ms: self.session_timeout_ms, supported_protocols: protocols.collect() }
    }

    /// Copies the metadata so that it does not keep the batch alive.
    fn from_record(record: ClassicMemberMetadata) -> Self {
        let protocols = record
            .supported_protocols
            .into_iter()
            .map(|protocol| Protocol { name: protocol.name, metadata: Bytes::copy_from_slice(&protocol.metadata) });
        ClassicMember { session_timeout_ms: record.session_timeout_ms, protocols: protocols.collect() }
    }
}

impl Value for Subscription {
    type Record = ConsumerGroupMemberMetadataValue;

    fn to_record(&self) -> Self::Record {
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.iter().cloned().collect(),
            subscribed_topic_regex: Some(self.regex.clone()),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.clone(),
            classic_member_metadata: Nullable(self.classic.as_ref().map(ClassicMember::to_record)),
        }
    }

    fn from_record(record: Self::Record) -> Self {
        Subscription {
            instance_id: record.instance_id,
            rack_id: record.rack_id,
            client_id: record.client_id,
            client_host: record.client_host,
            topics: record.subscribed_topic_names.into_iter().collect(),
            regex: record.subscribed_topic_regex.unwrap_or_default(),
            rebalance_timeout_ms: record.rebalance_timeout_ms,
            assignor: record.server_assignor,
            classic: record.classic_member_metadata.0.map(ClassicMember::from_record),
        }
    }
}

impl Value for Assignment {
    type Record = ConsumerGroupTargetAssignmentMemberValue;

    fn to_record(&self) -> Self::Record {
        let topic_partitions = by_topic(self, |topic_id, partitions| TopicPartition { topic_id, partitions });
        ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
    }

    fn from_record(record: Self::Record) -> Self {
        let mut target = Assignment::new();
        for TopicPartition { topic_id, partitions } in record.topic_partitions {
            target.extend(partitions.into_iter().map(|index| (TopicId(topic_id), index)));
        }
        target
    }
}

/// The discriminants are Kafka's, and are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it gets the next epoch.
    Revoking = 1,
    /// Other members still own partitions of its target.
    Waiting = 2,
}

/// Partitions with the epoch in which the member received each (KIP-1251).
pub type Owned = BTreeMap<Partition, i32>;

/// How far a member has come towards its target assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Owned,
    pub revoking: Owned,
}

impl Value for Current {
    type Record = ConsumerGroupCurrentMemberAssignmentValue;

    fn to_record(&self) -> Self::Record {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            assigned_partitions: store_owned(&self.assigned),
            partitions_pending_revocation: store_owned(&self.revoking),
        }
    }

    fn from_record(record: Self::Record) -> Self {
        let state = match record.state {
            0 => MemberState::Stable,
            2 => MemberState::Waiting,
            _ => MemberState::Revoking,
        };

        Current {
            epoch: record.member_epoch,
            previous_epoch: record.previous_member_epoch,
            state,
            assigned: restore_owned(record.assigned_partitions, record.member_epoch),
            revoking: restore_owned(record.partitions_pending_revocation, record.member_epoch),
        }
    }
}

fn store_owned(owned: &Owned) -> Vec<TopicPartitions> {
    let mut epochs = owned.values().copied();
    by_topic(owned.keys(), |topic_id, partitions| {
        let assignment_epochs = Some(epochs.by_ref().take(partitions.len()).collect());
        TopicPartitions { topic_id, partitions, assignment_epochs }
    })
}

/// A partition without an assignment epoch gets the member's.
fn restore_owned(topics: Vec<TopicPartitions>, member_epoch: i32) -> Owned {
    let mut owned = Owned::new();
    for TopicPartitions { topic_id, partitions, assignment_epochs } in topics {
        let epochs = assignment_epochs.into_iter().flatten().chain(std::iter::repeat(member_epoch.max(0)));
        owned.extend(partitions.into_iter().map(|index| (TopicId(topic_id), index)).zip(epochs));
    }
    owned
}

/// The topics that a regular expression matched at a metadata index and a time in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Matches {
    pub topics: BTreeSet<String>,
    pub index: i64,
    pub at_ms: i64,
}

impl Value for Matches {
    type Record = ConsumerGroupRegularExpressionValue;

    fn to_record(&self) -> Self::Record {
        ConsumerGroupRegularExpressionValue {
            topics: self.topics.iter().cloned().collect(),
            version: self.index,
            timestamp: self.at_ms,
        }
    }

    fn from_record(record: Self::Record) -> Self {
        Matches { topics: record.topics.into_iter().collect(), index: record.version, at_ms: record.timestamp }
    }
}
