//! AlterPartitionReassignments (KIP-455; `ReplicationControlManager.alterPartitionReassignments`).

use millrace_metadata::command::{Command, PartitionKey, Reassignment, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::kp::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use millrace_wire::kp::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use millrace_wire::kp::protocol::StrBytes;

use crate::convert::error_fields;
use crate::{Cx, Response};

/// First version that echoes `allow_replication_factor_change`.
const ALLOW_RF_CHANGE: i16 = 1;

/// Starts, changes or cancels reassignments, with one result per partition.
pub fn handle(
    cx: Cx,
    request: AlterPartitionReassignmentsRequest,
) -> impl Future<Output = Response<AlterPartitionReassignmentsResponse>> + Send + 'static {
    async move {
        let version = cx.version();
        if request.topics.is_empty() {
            // Skip the controller. As in Kafka, the message is then empty rather than null.
            let mut response = response(&request, version, &[]);
            response.error_message = Some(StrBytes::default());
            return Response::Send(response);
        }
        let allow_rf_change = request.allow_replication_factor_change;
        let command = Command::AlterPartitionReassignments { partitions: reassignments(&request), allow_rf_change };
        Response::Send(match cx.broker.submit_within(command, request.timeout_ms).await {
            Ok(Reply::AlterPartitionReassignments(results)) => response(&request, version, &results),
            Ok(_) => refuse(&request, version, ErrorCode::UnknownServerError),
            Err(error) => refuse(&request, version, error.code),
        })
    }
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
    let mut response = AlterPartitionReassignmentsResponse::default();
    response.error_message = None;
    response.allow_replication_factor_change = version < ALLOW_RF_CHANGE || request.allow_replication_factor_change;
    let mut results = results.iter();
    for topic in &request.topics {
        let mut out = ReassignableTopicResponse::default();
        out.name = topic.name.clone();
        for requested in &topic.partitions {
            let result = results.next().map_or(&Ok(()), |(_, result)| result);
            out.partitions.push(partition(requested.partition_index, result));
        }
        response.responses.push(out);
    }
    response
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
    let failed = Err(ApiError::new(error, ""));
    let mut response = AlterPartitionReassignmentsResponse::default();
    response.error_code = error.code();
    response.error_message = None;
    for topic in &request.topics {
        let mut out = ReassignableTopicResponse::default();
        out.name = topic.name.clone();
        out.partitions = topic.partitions.iter().map(|p| partition(p.partition_index, &failed)).collect();
        response.responses.push(out);
    }
    response
}
