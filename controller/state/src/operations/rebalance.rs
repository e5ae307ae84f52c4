//! Reassigns partitions according to a plan, a few at a time. An optional replication throttle (KIP-73) is removed when
//! the operation ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_metadata::command::Reassignment;
use millrace_metadata::limits::REBALANCED_MAX;
use millrace_metadata::operation::{Operation, OperationKind, OperationState, Placement, RebalanceLimits};
use millrace_metadata::{ApiError, ErrorCode, Image, NodeId};

use super::drain::is_drained;
use super::health::{cannot_copy, has_leader, lost_brokers, must_wait};
use super::{cancel_reassignments, reason_to_yield, throttle};
use crate::create_topics::validate_assignment;
use crate::validation::{invalid_request, limit_reached};
use crate::{Cx, Defaults, Draft, election, reassignment};

fn topics(plan: &[Placement]) -> impl Iterator<Item = &str> {
    plan.iter().map(|placement| &*placement.topic)
}

pub(super) fn plan(image: &Image, plan: &[Placement], pace: RebalanceLimits) -> Result<OperationKind, ApiError> {
    if plan.len() > REBALANCED_MAX {
        let why = format!("One operation rebalances at most {REBALANCED_MAX} partitions, not {}.", plan.len());
        return Err(limit_reached(why));
    }
    if plan.is_empty() || pace.concurrency < 1 || pace.bytes_per_second < 0 {
        let why = "A plan needs at least one partition, at least one concurrent move and a non-negative throttle.";
        return Err(invalid_request(why.to_owned()));
    }

    for Placement { topic, partition, replicas } in plan {
        if image.partition(topic, *partition).is_none() {
            let why = format!("There is no partition {topic}-{partition}.");
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, why));
        }
        validate_assignment(image, replicas, None)?;
    }

    for earlier in image.operations().iter().filter(|operation| !operation.state.is_finished()) {
        if let Some(Placement { topic, partition, .. }) = undone_placement(image, earlier, plan) {
            let why = format!(
                "Operation {} changes the replication factor of {topic}-{partition}, which this plan would undo; \
                 wait for it, or cancel it.",
                earlier.id
            );
            return Err(invalid_request(why));
        }
    }

    let partitions = i32::try_from(plan.len()).unwrap_or(i32::MAX);
    Ok(OperationKind::Rebalance { partitions, left: plan.into(), pace })
}

/// A placement that keeps its partition's present replication factor, although `earlier` is about to change that.
fn undone_placement<'a>(image: &Image, earlier: &Operation, plan: &'a [Placement]) -> Option<&'a Placement> {
    let OperationKind::Rebalance { left, .. } = &earlier.kind else { return None };
    let factors: BTreeMap<_, _> = left.iter().map(|at| ((&at.topic, at.partition), at.replicas.len())).collect();

    plan.iter().find(|at| {
        let present = image.partition(&at.topic, at.partition).map(|it| it.replicas.len() - it.adding.len());
        let planned = factors.get(&(&at.topic, at.partition));
        present == Some(at.replicas.len()) && planned.is_some_and(|planned| *planned != at.replicas.len())
    })
}

pub(super) fn advance(
    draft: &mut Draft,
    operation: &mut Operation,
    plan: &Arc<[Placement]>,
    pace: RebalanceLimits,
    cx: &mut Cx<'_>,
) {
    if let Some(why) = missing_broker(draft.image(), plan).or_else(|| reason_to_yield(draft.image(), operation)) {
        if operation.state == OperationState::Running {
            stop(draft, operation, cx.defaults);
        }
        operation.state = OperationState::Failed;
        operation.reason = why;
        return;
    }

    let is_throttled = pace.bytes_per_second > 0;
    if must_wait(draft.image(), operation, cx.defaults) {
        if is_throttled && operation.state == OperationState::Running {
            throttle::replicas(draft, topics(plan), true, cx.defaults);
        }
        return;
    }

    if operation.state == OperationState::Planned {
        operation.state = OperationState::Running;
        operation.started_ms = cx.wall_ms;
        if is_throttled {
            // An automatic rebalance keeps the rates that an operator has set.
            let overwrites = !operation.is_automatic();
            throttle::rates(draft, Some(pace.bytes_per_second), |rate| rate.is_none() || overwrites, cx.defaults);
        }
    } else if is_throttled {
        throttle::resume_rates(draft, pace.bytes_per_second, !operation.is_automatic(), cx.defaults);
    }

    match start_moves(draft, plan, pace, cx.defaults) {
        Ok(true) if is_throttled => throttle::replicas(draft, topics(plan), true, cx.defaults),
        Ok(true) => {}
        Ok(false) => {
            elect_preferred(draft, plan, cx.defaults);
            remove_throttle(draft, operation, cx.defaults);
            operation.state = OperationState::Done;
        }
        Err(error) => {
            stop(draft, operation, cx.defaults);
            operation.state = OperationState::Failed;
            operation.reason = error.message;
        }
    }
}

/// Returns the failure reason if the plan needs a broker that is no longer registered, or is drained.
fn missing_broker(image: &Image, plan: &[Placement]) -> Option<String> {
    let lost = lost_brokers(image);
    plan.iter().filter(|placement| !placement.is_complete(image)).find_map(|placement| {
        let Placement { topic, partition, replicas } = placement;
        if let Some(broker) = replicas.iter().find(|broker| lost.contains(broker)) {
            return Some(format!("{topic}-{partition} cannot move: broker {broker} is down and has a drain"));
        }

        let present = image.partition(topic, *partition).map_or(&[][..], |it| &it.replicas);
        let mut added = replicas.iter().copied().filter(|broker| !present.contains(broker));
        if let Some(broker) = added.find(|broker| is_drained(image, *broker, None)) {
            return Some(format!("{topic}-{partition} cannot move: broker {broker} is drained; rebalance again"));
        }

        let broker = replicas.iter().find(|broker| image.broker(**broker).is_none())?;
        Some(format!("{topic}-{partition} cannot move: broker {broker} is not registered any more"))
    })
}

/// Starts the next moves, or returns false if the plan is complete. Overrides reassignments to other replicas.
fn start_moves(
    draft: &mut Draft,
    plan: &[Placement],
    pace: RebalanceLimits,
    defaults: &Defaults,
) -> Result<bool, ApiError> {
    let mut left: Vec<&Placement> = plan.iter().filter(|placement| !placement.is_complete(draft.image())).collect();

    // A move to a full broker never completes. It fails the operation once no other is left.
    let first_blocked = left.iter().find_map(|placement| Some((*placement, full_target(draft, placement)?)));
    left.retain(|placement| full_target(draft, placement).is_none());
    if let Some((Placement { topic, partition, .. }, broker)) = first_blocked.filter(|_| left.is_empty()) {
        let why = format!("{topic}-{partition} cannot move: broker {broker} is full; free some space, and try again");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    }

    let (in_progress, waiting): (Vec<&Placement>, Vec<_>) =
        left.into_iter().partition(|at| at.is_in_progress(draft.image()));
    let copying = in_progress.iter().filter(|at| has_leader(draft.image(), at)).count();
    let mut slots = usize::try_from(pace.concurrency).unwrap_or(1).saturating_sub(copying);
    for placement in &waiting {
        if slots == 0 {
            return Ok(true);
        }
        let Placement { topic, partition, replicas } = placement;
        let reassignment =
            Reassignment { topic: topic.clone(), partition: *partition, replicas: Some(replicas.clone()) };
        for (_, result) in reassignment::partitions(draft, &[reassignment], true, defaults) {
            result.map_err(|error| {
                ApiError::new(error.code, format!("{topic}-{partition} cannot move: {}", error.message))
            })?;
        }
        // Reordering the same replicas completes immediately, and an offline partition copies nothing.
        slots -= usize::from(placement.is_in_progress(draft.image()) && has_leader(draft.image(), placement));
    }

    Ok(plan.iter().any(|placement| !placement.is_complete(draft.image())))
}

/// A full broker that the move awaits: a new replica, or with a lower replication factor any that stays.
fn full_target(draft: &Draft, placement: &Placement) -> Option<NodeId> {
    let partition = draft.image().partition(&placement.topic, placement.partition)?;
    let is_lowered = placement.replicas.len() + partition.adding.len() < partition.replicas.len();

    placement.replicas.iter().copied().find(|id| {
        let is_awaited = is_lowered || partition.adding.contains(id) || !partition.replicas.contains(id);
        is_awaited && cannot_copy(draft, partition, *id)
    })
}

/// Elects the preferred leaders where possible.
fn elect_preferred(draft: &mut Draft, plan: &[Placement], defaults: &Defaults) {
    let mut partitions: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for at in plan.iter() {
        partitions.entry(&at.topic).or_default().push(at.partition);
    }
    let partitions: Vec<(String, Vec<i32>)> =
        partitions.into_iter().map(|(topic, partitions)| (topic.to_owned(), partitions)).collect();
    // Automatic leader rebalancing later covers the replicas that cannot lead yet.
    drop(election::leaders(draft, false, Some(&partitions), defaults));
}

/// The plan amended by manual reassignments, or `None` if none affects it. A cancelled partition keeps its current
/// replicas.
pub(super) fn amended_plan(image: &Image, plan: &[Placement], requests: &[&Reassignment]) -> Option<Arc<[Placement]>> {
    if plan.iter().all(|at| request_for(at, requests).is_none()) {
        return None;
    }
    Some(plan.iter().map(|at| amended_placement(image, at, requests)).collect())
}

fn request_for<'a>(at: &Placement, requests: &[&'a Reassignment]) -> Option<&'a Reassignment> {
    requests.iter().copied().find(|request| request.topic == at.topic && request.partition == at.partition)
}

fn amended_placement(image: &Image, at: &Placement, requests: &[&Reassignment]) -> Placement {
    let Some(request) = request_for(at, requests) else { return at.clone() };
    let replicas = match &request.replicas {
        Some(replicas) => replicas.clone(),
        None => image.partition(&at.topic, at.partition).map(|p| p.replicas.to_vec()).unwrap_or_default(),
    };
    Placement { replicas, ..at.clone() }
}

/// Cancels the unfinished moves.
pub(super) fn stop(draft: &mut Draft, operation: &Operation, defaults: &Defaults) {
    let OperationKind::Rebalance { left, .. } = &operation.kind else { return };
    let ours: BTreeSet<(&str, i32)> = left.iter().map(|at| (&*at.topic, at.partition)).collect();
    cancel_reassignments(draft, defaults, |topic, partition, _| ours.contains(&(topic, partition)));
    remove_throttle(draft, operation, defaults);
}

/// Removes the throttle only if this operation set one.
fn remove_throttle(draft: &mut Draft, operation: &Operation, defaults: &Defaults) {
    let OperationKind::Rebalance { left, pace, .. } = &operation.kind else { return };
    if pace.bytes_per_second > 0 {
        let own = pace.bytes_per_second.to_string();
        throttle::replicas(draft, topics(left), false, defaults);
        throttle::rates(draft, None, |rate| !operation.is_automatic() || rate == Some(&own), defaults);
    }
}
