//! DescribeOperations (Millrace extension): long-running cluster operations, their progress, and what blocks them.

use std::collections::BTreeMap;

use millrace_core::Broker;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::features::require_configurations;
use millrace_metadata::operation::{Operation, OperationKind, OperationState, ReplicaLocation, StepState};
use millrace_metadata::{Image, NodeId, PartitionImage};
use millrace_state::{Defaults, current_operation, wait_reason};
use millrace_wire::extensions::{
    DescribeOperationsRequest, DescribeOperationsResponse, OperationDescription, OperationStep, PartitionPlacement,
};

use crate::{Cx, Response};

pub fn handle(
    cx: Cx,
    request: DescribeOperationsRequest,
) -> impl Future<Output = Response<DescribeOperationsResponse>> + Send + 'static {
    respond(cx, request)
}

async fn respond(cx: Cx, request: DescribeOperationsRequest) -> Response<DescribeOperationsResponse> {
    let image = cx.broker.image();
    let mut operations = match describe(&image, request.id) {
        Ok(operations) => operations,
        Err(error) => return Response::Send(failed(error.code, error.message)),
    };

    for description in operations.iter_mut().filter(|description| description.waits_for.is_none()) {
        description.waits_for = waiting_restart(&cx.broker, &image, description.id).await;
    }

    let brokers = image.drained().iter().filter(|holder| holder.dir.is_none());
    let drained = brokers.map(|holder| holder.broker).collect();
    Response::Send(DescribeOperationsResponse { operations, drained, ..Default::default() })
}

/// Why the broker whose turn it is does not restart. Only that broker knows.
async fn waiting_restart(broker: &Broker, image: &Image, id: i64) -> Option<String> {
    let operation =
        image.operations().get(id).filter(|operation| !operation.state.is_finished() && !operation.paused)?;
    let step = operation.steps.iter().find(|step| matches!(step.state, StepState::Changing | StepState::Reverting))?;
    let changing = image.broker(step.broker).filter(|changing| changing.is_active())?.id;

    let why = broker.report_of(changing).await?.restart_waits_for?;
    Some(format!("broker {changing} may not stop: {why}"))
}

fn describe(image: &Image, id: i64) -> Result<Vec<OperationDescription>, ApiError> {
    require_configurations(image)?;
    let all = image.operations();
    if id == 0 {
        return Ok(all.iter().map(|operation| description(image, operation)).collect());
    }

    let missing = || {
        ApiError::new(
            ErrorCode::ResourceNotFound,
            format!("There is no operation {id}; it may have been removed from the history."),
        )
    };

    let operation = all.get(id).ok_or_else(missing)?;
    Ok(vec![OperationDescription { left: remaining_moves(image, operation), ..description(image, operation) }])
}

fn description(image: &Image, operation: &Operation) -> OperationDescription {
    let steps = operation.steps.iter().map(|step| OperationStep {
        broker: step.broker,
        state: step.state.name().to_owned(),
        since_ms: step.since_ms,
    });
    let steps = steps.chain(move_progress(image, operation));
    let state = if operation.paused { "paused" } else { operation.state.name() };

    OperationDescription {
        id: operation.id,
        kind: operation.kind.name().to_owned(),
        target: operation.kind.target(),
        state: state.to_owned(),
        percent: operation.percent(image),
        waits_for: waits_for(image, operation),
        reason: Some(operation.reason.clone()).filter(|reason| !reason.is_empty()),
        requester: operation.requester.clone(),
        created_ms: operation.created_ms,
        begun_ms: operation.started_ms,
        ended_ms: operation.ended_ms,
        steps: steps.collect(),
        left: Vec::new(),
    }
}

/// The partitions that have yet to move between brokers.
fn remaining_moves(image: &Image, operation: &Operation) -> Vec<PartitionPlacement> {
    let placement =
        |topic: &str, partition, replicas| PartitionPlacement { topic: topic.to_owned(), partition, replicas };
    match &operation.kind {
        _ if operation.state != OperationState::Running => Vec::new(),
        OperationKind::Drain { location: ReplicaLocation { broker, dir: None }, .. } => {
            let mut left = Vec::new();
            for topic in image.topics() {
                let hosted = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.replicas.contains(broker));
                left.extend(
                    hosted.map(|(at, partition)| placement(&topic.name, at, replicas_without(partition, *broker))),
                );
            }
            left
        }
        OperationKind::Rebalance { left, .. } => {
            let left = left.iter().filter(|at| !at.is_complete(image));
            left.map(|at| placement(&at.topic, at.partition, at.replicas.clone())).collect()
        }
        OperationKind::Apply { .. } | OperationKind::Drain { .. } => Vec::new(),
    }
}

/// The partition's replicas after it has moved off the drained broker.
fn replicas_without(partition: &PartitionImage, drained: NodeId) -> Vec<NodeId> {
    const UNASSIGNED: NodeId = -1;
    let replicas = partition.replicas.iter().copied();
    if partition.removing.contains(&drained) {
        return replicas.filter(|id| !partition.removing.contains(id)).collect();
    }
    replicas.map(|id| if id == drained { UNASSIGNED } else { id }).collect()
}

/// The progress of replica moves per broker. It is not stored, but derived from the partitions.
fn move_progress(image: &Image, operation: &Operation) -> Vec<OperationStep> {
    if operation.started_ms == 0 {
        return Vec::new();
    }

    let step = |broker: NodeId, state: String| OperationStep { broker, state, since_ms: operation.started_ms };
    match &operation.kind {
        OperationKind::Apply { .. } => Vec::new(),
        OperationKind::Drain { location: holder, .. } => {
            let all = usize::try_from(operation.replicas).unwrap_or(0);
            let partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
            let remaining = partitions.filter(|partition| holder.has_replica(partition)).count();
            // More replicas may have been placed there since the drain started.
            let moved = if operation.state == OperationState::Done { all } else { all.saturating_sub(remaining) };
            vec![step(holder.broker, format!("{moved} of {all} replica(s) moved away"))]
        }
        OperationKind::Rebalance { left, .. } => {
            let mut per_broker: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
            for placement in left.iter() {
                let is_placed = usize::from(placement.is_complete(image));
                for broker in &placement.replicas {
                    let (placed, all) = per_broker.entry(*broker).or_default();
                    *placed += is_placed;
                    *all += 1;
                }
            }

            let steps = per_broker.into_iter();
            steps
                .map(|(broker, (placed, all))| step(broker, format!("{placed} of {all} replica(s) in place")))
                .collect()
        }
    }
}

/// Why the operation is blocked. The controller applies the same rule, and reads the required minimum ISR from the
/// cluster metadata.
fn waits_for(image: &Image, operation: &Operation) -> Option<String> {
    if operation.state.is_finished() || operation.paused {
        return None;
    }

    // A later operation may have passed this one.
    let own = wait_reason(image, operation, &Defaults::default());
    if own.is_some() && operation.started_ms > 0 {
        return own;
    }

    match current_operation(image) {
        Some(first) if first.id != operation.id && first.paused => {
            Some(format!("operation {} comes first, and is paused: resume or cancel it", first.id))
        }
        Some(first) if first.id != operation.id => Some(format!("operation {} comes first", first.id)),
        _ => own,
    }
}

fn failed(error: ErrorCode, message: String) -> DescribeOperationsResponse {
    DescribeOperationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &DescribeOperationsRequest, _: i16, error: ErrorCode) -> DescribeOperationsResponse {
    failed(error, error.default_message().to_owned())
}
