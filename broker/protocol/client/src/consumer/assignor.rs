//! The `range` assignor (`RangeAssignor.java`), which the group leader runs.

use std::collections::BTreeMap;

use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::consumer_protocol_assignment::TopicPartition;
use millrace_wire::messages::join_group_response::JoinGroupResponseMember;
use millrace_wire::messages::sync_group_request::SyncGroupRequestAssignment;
use millrace_wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use crate::client::Client;
use crate::error::Error;
use crate::protocol::{decode_consumer_message, encode_consumer_message, name_of, topic_name};

pub(super) const NAME: &str = "range";

/// Divides each topic's partitions among its subscribers.
pub(super) async fn assign(
    client: &Client,
    members: Vec<JoinGroupResponseMember>,
) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
    let mut subscribers: BTreeMap<String, Vec<StrBytes>> = BTreeMap::new();
    let mut assignments: BTreeMap<StrBytes, Vec<TopicPartition>> = BTreeMap::new();
    for member in members {
        for topic in decode_consumer_message::<ConsumerProtocolSubscription>(member.metadata).unwrap_or_default().topics
        {
            subscribers.entry(topic.to_string()).or_default().push(member.member_id.clone());
        }
        assignments.insert(member.member_id, Vec::new());
    }

    let names: Vec<String> = subscribers.keys().cloned().collect();
    for topic in &client.metadata(Some(&names)).await?.topics {
        let mut members = subscribers.remove(name_of(topic)).unwrap_or_default();
        members.sort();
        // A subscription may name a topic twice.
        members.dedup();
        let mut partitions: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
        partitions.sort_unstable();
        for (member, range) in members.iter().zip(ranges(&partitions, members.len())) {
            let range =
                TopicPartition::default().with_topic(topic_name(name_of(topic))).with_partitions(range.to_vec());
            assignments.entry(member.clone()).or_default().push(range);
        }
    }

    let encode = |(id, partitions)| {
        let assignment =
            ConsumerProtocolAssignment::default().with_assigned_partitions(partitions).with_user_data(None);
        let assignment = encode_consumer_message(&assignment)?;
        Ok(SyncGroupRequestAssignment::default().with_member_id(id).with_assignment(assignment))
    };
    assignments.into_iter().map(encode).collect()
}

/// Contiguous ranges. The first ones each take one partition of the remainder.
fn ranges(partitions: &[i32], members: usize) -> impl Iterator<Item = &[i32]> {
    let each = partitions.len() / members.max(1);
    let remainder = partitions.len() % members.max(1);
    (0..members).map(move |index| {
        let start = index * each + index.min(remainder);
        &partitions[start..start + each + usize::from(index < remainder)]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_is_assigned_once() {
        let assigned = |members| ranges(&[0, 1, 2, 3, 4], members).map(<[i32]>::to_vec).collect::<Vec<_>>();
        assert_eq!(assigned(1), [vec![0, 1, 2, 3, 4]]);
        assert_eq!(assigned(2), [vec![0, 1, 2], vec![3, 4]]);
        assert_eq!(assigned(6), [vec![0], vec![1], vec![2], vec![3], vec![4], vec![]]);
    }
}
