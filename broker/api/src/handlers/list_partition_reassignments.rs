//! ListPartitionReassignments (KIP-455; `ReplicationControlManager.listPartitionReassignments`).

use std::future::ready;

use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::{PartitionImage, TopicImage};
use millrace_wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use millrace_wire::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use crate::convert::{broker_ids, topic_name};
use crate::{NodeCx, Response};

/// Lists ongoing reassignments. Omits unknown partitions and those that are not being reassigned.
pub fn handle(
    cx: NodeCx,
    request: ListPartitionReassignmentsRequest,
) -> impl Future<Output = Response<ListPartitionReassignmentsResponse>> + Send + 'static {
    let image = cx.node().image();
    let mut response = ListPartitionReassignmentsResponse::default();
    response.error_message = None;
    match &request.topics {
        None => {
            response.topics =
                image.topics().filter_map(|topic| ongoing(topic, 0..topic.partitions.len() as i32)).collect();
        }
        Some(topics) => {
            let known = topics.iter().filter_map(|requested| Some((image.topic(&requested.name)?, requested)));
            response.topics = known
                .filter_map(|(topic, requested)| ongoing(topic, requested.partition_indexes.iter().copied()))
                .collect();
        }
    }

    ready(Response::Send(response))
}

fn ongoing(topic: &TopicImage, indexes: impl Iterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let mut out = OngoingTopicReassignment::default();
    for index in indexes {
        if let Some(partition) = topic.partition(index).filter(|partition| partition.is_reassigning()) {
            out.partitions.push(reassignment(index, partition));
        }
    }
    out.name = topic_name(&topic.name);
    (!out.partitions.is_empty()).then_some(out)
}

fn reassignment(index: i32, partition: &PartitionImage) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(broker_ids(&partition.replicas))
        .with_adding_replicas(broker_ids(&partition.adding))
        .with_removing_replicas(broker_ids(&partition.removing))
}

/// Sets the top-level error and echoes the requested partitions without replicas.
pub fn refuse(
    request: &ListPartitionReassignmentsRequest,
    _version: i16,
    error: ErrorCode,
) -> ListPartitionReassignmentsResponse {
    let mut response = ListPartitionReassignmentsResponse::default();
    response.error_code = error.code();
    response.error_message = None;
    for topic in request.topics.iter().flatten() {
        let mut out = OngoingTopicReassignment::default();
        out.name = topic.name.clone();
        for index in &topic.partition_indexes {
            out.partitions.push(OngoingPartitionReassignment::default().with_partition_index(*index));
        }
        response.topics.push(out);
    }

    response
}
