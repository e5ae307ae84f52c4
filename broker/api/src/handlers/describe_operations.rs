//! DescribeOperations, an API of Millrace's own: what changes the cluster, how far it is, and what it waits for.

use std::collections::BTreeMap;
use std::future::{Future, ready};

use millrace_metadata::configuration::supported;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::operation::{Holder, Operation, OperationKind, OperationState};
use millrace_metadata::{Image, NodeId, PartitionImage};
use millrace_state::{Defaults, operation_in_turn, unwell};
use millrace_wire::own::{
    DescribeOperationsRequest, DescribeOperationsResponse, OperationDescription, OperationStep, PartitionPlacement,
};

use crate::{Answer, Cx};

/// Answers from the image.
pub fn handle(
    cx: Cx,
    request: DescribeOperationsRequest,
) -> impl Future<Output = Answer<DescribeOperationsResponse>> + Send + 'static {
    let image = cx.broker.image();
    let whole = image.drained().iter().filter(|holder| holder.dir.is_none());
    let drained = whole.map(|holder| holder.broker).collect();
    ready(Answer::Send(match describe(&image, request.id) {
        Ok(operations) => DescribeOperationsResponse { operations, drained, ..Default::default() },
        Err(error) => failed(error.code, error.message),
    }))
}

fn describe(image: &Image, id: i64) -> Result<Vec<OperationDescription>, ApiError> {
    supported(image)?;
    let all = image.operations();
    if id == 0 {
        return Ok(all.iter().map(|operation| one(image, operation)).collect());
    }
    let missing =
        || ApiError::new(ErrorCode::ResourceNotFound, format!("There is no operation {id}, or none any more."));
    let operation = all.get(id).ok_or_else(missing)?;
    Ok(vec![OperationDescription { left: left(image, operation), ..one(image, operation) }])
}

fn one(image: &Image, operation: &Operation) -> OperationDescription {
    let steps = operation.steps.iter().map(|step| OperationStep {
        broker: step.broker,
        state: step.state.name().to_owned(),
        since_ms: step.since_ms,
    });
    let steps = steps.chain(moves(image, operation));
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
        begun_ms: operation.begun_ms,
        ended_ms: operation.ended_ms,
        steps: steps.collect(),
        left: Vec::new(),
    }
}

/// What has still to move from broker to broker.
fn left(image: &Image, operation: &Operation) -> Vec<PartitionPlacement> {
    let placement =
        |topic: &str, partition, replicas| PartitionPlacement { topic: topic.to_owned(), partition, replicas };
    match &operation.kind {
        _ if operation.state != OperationState::Running => Vec::new(),
        OperationKind::Drain { holder: Holder { broker, dir: None }, .. } => {
            let mut left = Vec::new();
            for topic in image.topics() {
                let held = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.replicas.contains(broker));
                left.extend(held.map(|(at, partition)| placement(&topic.name, at, without(partition, *broker))));
            }
            left
        }
        OperationKind::Rebalance { left, .. } => {
            let left = left.iter().filter(|at| !at.is_reached(image));
            left.map(|at| placement(&at.topic, at.partition, at.replicas.clone())).collect()
        }
        OperationKind::Apply { .. } | OperationKind::Drain { .. } => Vec::new(),
    }
}

/// The partition's replicas once it has left the broker.
fn without(partition: &PartitionImage, leaving: NodeId) -> Vec<NodeId> {
    const NOBODY: NodeId = -1;
    let replicas = partition.replicas.iter().copied();
    if partition.removing.contains(&leaving) {
        return replicas.filter(|id| !partition.removing.contains(id)).collect();
    }
    replicas.map(|id| if id == leaving { NOBODY } else { id }).collect()
}

/// How far each broker is where replicas move. Nobody keeps that: the partitions tell it.
fn moves(image: &Image, operation: &Operation) -> Vec<OperationStep> {
    if operation.begun_ms == 0 {
        return Vec::new();
    }
    let step = |broker: NodeId, state: String| OperationStep { broker, state, since_ms: operation.begun_ms };
    match &operation.kind {
        OperationKind::Apply { .. } => Vec::new(),
        OperationKind::Drain { holder, .. } => {
            let all = usize::try_from(operation.replicas).unwrap_or(0);
            let partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
            let there = partitions.filter(|partition| holder.holds(partition)).count();
            // Others may have come since.
            let gone = if operation.state == OperationState::Done { all } else { all.saturating_sub(there) };
            vec![step(holder.broker, format!("{gone} of {all} replica(s) moved away"))]
        }
        OperationKind::Rebalance { left, .. } => {
            let mut of_broker: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
            for placement in left.iter() {
                let is_there = usize::from(placement.is_reached(image));
                for broker in &placement.replicas {
                    let (there, all) = of_broker.entry(*broker).or_default();
                    (*there, *all) = (*there + is_there, *all + 1);
                }
            }
            let steps = of_broker.into_iter();
            steps.map(|(broker, (there, all))| step(broker, format!("{there} of {all} replica(s) in place"))).collect()
        }
    }
}

/// The controller goes by the same rule; the smallest in-sync set that it wants is a fact of the cluster.
fn waits_for(image: &Image, operation: &Operation) -> Option<String> {
    if operation.state.is_over() || operation.paused {
        return None;
    }
    match operation_in_turn(image) {
        Some(first) if first.id != operation.id && first.paused => {
            Some(format!("operation {} comes first, and is paused: resume or cancel it", first.id))
        }
        Some(first) if first.id != operation.id => Some(format!("operation {} comes first", first.id)),
        _ => unwell(image, &operation.kind.does_without(image), &Defaults::default()),
    }
}

fn failed(error: ErrorCode, message: String) -> DescribeOperationsResponse {
    DescribeOperationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

/// Answers with the error.
pub fn refuse(_: &DescribeOperationsRequest, _: i16, error: ErrorCode) -> DescribeOperationsResponse {
    failed(error, error.default_message().to_owned())
}
