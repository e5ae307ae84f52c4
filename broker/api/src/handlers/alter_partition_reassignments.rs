//! AlterPartitionReassignments (KIP-455; `ReplicationControlManager.alterPartitionReassignments`).

use millrace_metadata::command::{Command, PartitionKey, Reassignment, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use millrace_wire::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::convert::error_fields;
use crate::{NodeCx, Response};

/// First version that echoes `allow_replication_factor_change`.
const ALLOW_RF_CHANGE: i16 = 1;

/// Starts, changes or cancels reassignments, with one result per partition.
pub async fn handle(
    cx: NodeCx,
    request: AlterPartitionReassignmentsRequest,
) -> Response<AlterPartitionReassignmentsResponse> {
    let version = cx.version();
    if request.topics.is_empty() {
        // Skip the controller. As in Kafka, the message is then empty rather than null.
        return Response::Send(response(&request, version, &[]).with_error_message(Some(StrBytes::default())));
    }

    let allow_rf_change = request.allow_replication_factor_change;
    let command = Command::AlterPartitionReassignments { partitions: reassignments(&request), allow_rf_change };
    Response::Send(match cx.node().submit_within(command, request.timeout_ms).await {
        Ok(Reply::AlterPartitionReassignments(results)) => response(&request, version, &results),
        Ok(_) => refuse(&request, version, ErrorCode::UnknownServerError),
        Err(error) => refuse(&request, version, error.code),
    })
}

fn reassignments(request: &AlterPartitionReassignmentsRequest) -> Vec<Reassignment> {
    let mut reassignments = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            reassignments.push(Reassignment {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                replicas: partition.replicas.as_ref().map(|nodes| nodes.iter().map(|id| id.0).collect()),
            });
        }
    }
    reassignments
}

/// `results` is in request order.
fn response(
    request: &AlterPartitionReassignmentsRequest,
    version: i16,
    results: &[(PartitionKey, Result<(), ApiError>)],
) -> AlterPartitionReassignmentsResponse {
    let allow_rf_change = version < ALLOW_RF_CHANGE || request.allow_replication_factor_change;
    per_partition(request, results.iter().map(|(_, result)| result))
        .with_allow_replication_factor_change(allow_rf_change)
}

/// A response with the next of `results` for each partition of the request.
fn per_partition<'a>(
    request: &AlterPartitionReassignmentsRequest,
    mut results: impl Iterator<Item = &'a Result<(), ApiError>>,
) -> AlterPartitionReassignmentsResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|p| partition(p.partition_index, results.next().unwrap_or(&Ok(()))));
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    AlterPartitionReassignmentsResponse::default().with_error_message(None).with_responses(topics.collect())
}

fn partition(index: i32, result: &Result<(), ApiError>) -> ReassignablePartitionResponse {
    let mut out = ReassignablePartitionResponse::default();
    out.partition_index = index;
    (out.error_code, out.error_message) = error_fields(result);
    out
}

/// Sets the error at the top level and on every partition.
pub fn refuse(
    request: &AlterPartitionReassignmentsRequest,
    _version: i16,
    error: ErrorCode,
) -> AlterPartitionReassignmentsResponse {
    per_partition(request, std::iter::repeat(&Err(ApiError::new(error, "")))).with_error_code(error.code())
}
