//! Plans and advances operations ([`millrace_metadata::operation`]). The active controller takes one step at a time
//! while the cluster allows it. All state is in the image, so a new active controller resumes where the previous one
//! stopped.

mod apply;
mod drain;
mod health;
mod leaders;
mod rebalance;
mod saved_throttles;
mod throttle;

use std::sync::Arc;

use millrace_metadata::command::{PartitionKey, Reassignment};
use millrace_metadata::features::require_configurations;
use millrace_metadata::limits::{OPERATIONS_KEPT, OPERATIONS_OPEN_MAX};
use millrace_metadata::named_config::{RevisionId, display_revision};
use millrace_metadata::operation::{
    AUTO_REBALANCE, IgnoredBrokers, Operation, OperationAction, OperationCommand, OperationKind, OperationState,
    StepState,
};
use millrace_metadata::{ApiError, ErrorCode, Image, NodeId, PartitionImage, Record};

use self::health::{drained_broker, lost_brokers, offline_remainder};
pub use self::health::{health_problem, unavailable_broker, wait_reason};
pub(crate) use self::throttle::adopt_throttles;
use crate::draft::indexed;
use crate::validation::{invalid_request, limit_reached};
use crate::{Cx, Defaults, Draft, reassignment};

/// Takes the next step of the current operation, if possible.
pub fn advance_operation(draft: &mut Draft, cx: &mut Cx<'_>) {
    let Some(before) = current_operation(draft.image()) else { return };
    if blocks_an_operator(draft.image(), &before, cx.defaults) {
        // Cannot fail: the operation is an unfinished rebalance.
        return drop(cancel(draft, before.id, cx));
    }

    let mut operation = Operation::clone(&before);
    match before.kind.clone() {
        OperationKind::Apply { to } => apply::advance(draft, &mut operation, to.as_ref(), cx),
        OperationKind::Drain { location: holder, bytes_per_second, .. } => {
            drain::advance(draft, &mut operation, holder, bytes_per_second, cx);
        }
        OperationKind::Rebalance { left, pace, .. } => rebalance::advance(draft, &mut operation, &left, pace, cx),
    }

    if operation != *before {
        save(draft, operation, cx.wall_ms);
    }
}

/// Whether an automatic rebalance is waiting while another operation is queued, such as the drain of a lost broker.
fn blocks_an_operator(image: &Image, operation: &Operation, defaults: &Defaults) -> bool {
    operation.is_automatic() && has_successor(image, operation) && wait_reason(image, operation, defaults).is_some()
}

fn has_successor(image: &Image, operation: &Operation) -> bool {
    image.operations().iter().any(|other| other.id > operation.id && !other.state.is_finished() && !other.paused)
}

/// Why a rebalance must fail: its remaining partitions are offline, and the next operation would outdate its plan.
fn reason_to_yield(image: &Image, operation: &Operation) -> Option<String> {
    if !operation.paused && has_successor(image, operation) { offline_remainder(image, operation) } else { None }
}

/// The operation to advance, normally the first unfinished one. If a broker is permanently lost, other operations would
/// wait forever for its replicas, so a rebalance that moves them goes first. Only the rollback of a broker in
/// mid-change takes priority over that.
pub fn current_operation(image: &Image) -> Option<Arc<Operation>> {
    let mut open = image.operations().iter().filter(|operation| !operation.state.is_finished());
    let first = open.find(|operation| !is_idle_drain(image, operation)).or(image.operations().open())?;
    let rolling_back = matches!(first.state, OperationState::Cancelling | OperationState::Failing);
    if rolling_back && first.steps.iter().any(|step| step.state == StepState::Changing) {
        return Some(Arc::clone(first));
    }
    if let Some(running) = rebalances(image).find(|o| o.state == OperationState::Running) {
        return Some(Arc::clone(running));
    }
    if let Some(next) = rebalances(image).next()
        && has_orphaned_replica(image)
    {
        return Some(Arc::clone(next));
    }
    Some(Arc::clone(urgent_drain(image, first).unwrap_or(first)))
}

/// It has only offline partitions left, which may stay so for good, and holds no throttle. Later operations pass it.
fn is_idle_drain(image: &Image, operation: &Operation) -> bool {
    matches!(&operation.kind, OperationKind::Drain { throttled_topics, .. } if throttled_topics.is_empty())
        && offline_remainder(image, operation).is_some()
}

/// The drain of a lost broker, if `first` needs all brokers and would wait for that one forever.
fn urgent_drain<'a>(image: &'a Image, first: &Operation) -> Option<&'a Arc<Operation>> {
    if first.kind.ignored_brokers(image) != IgnoredBrokers::None {
        return None;
    }

    let lost = lost_brokers(image);
    let queued = image.operations().iter().filter(|other| !other.state.is_finished() && !other.paused);
    let mut urgent = queued.filter(|other| drained_broker(&other.kind).is_some_and(|broker| lost.contains(&broker)));
    urgent.find(|drain| !is_idle_drain(image, drain))
}

/// The rebalances that are neither finished nor paused.
fn rebalances(image: &Image) -> impl Iterator<Item = &Arc<Operation>> {
    let all = image.operations().iter();
    all.filter(|o| !o.state.is_finished() && !o.paused && matches!(o.kind, OperationKind::Rebalance { .. }))
}

/// Whether a partition has a replica on an unregistered broker.
fn has_orphaned_replica(image: &Image) -> bool {
    let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
    partitions.any(|p| p.replicas.iter().any(|replica| image.broker(*replica).is_none()))
}

/// Removes the throttles that operations set on a broker that is about to be unregistered.
pub(crate) fn release_broker(draft: &mut Draft, broker: NodeId, defaults: &Defaults) {
    throttle::release_rates(draft, broker, defaults);

    let operations = Arc::clone(draft.image().operations());
    for operation in operations.iter().filter(|operation| !operation.state.is_finished()) {
        if matches!(&operation.kind, OperationKind::Drain { location: holder, .. } if holder.broker == broker && holder.dir.is_some())
        {
            drain::remove_throttle(draft, &operation.kind, defaults);
        }
    }
}

/// Removes deleted topics from the plans, so that a new topic of the same name keeps its replicas.
pub(crate) fn forget_deleted_topics(draft: &mut Draft, now_ms: i64) {
    let operations = Arc::clone(draft.image().operations());
    for operation in operations.iter().filter(|operation| !operation.state.is_finished()) {
        let OperationKind::Rebalance { partitions, left, pace } = &operation.kind else { continue };
        let kept: Arc<[_]> = left.iter().filter(|at| draft.image().topic(&at.topic).is_some()).cloned().collect();
        if kept.len() < left.len() {
            let kind = OperationKind::Rebalance { partitions: *partitions, left: kept, pace: *pace };
            save(draft, Operation { kind, ..Operation::clone(operation) }, now_ms);
        }
    }
}

/// Gives manual reassignments and cancellations precedence over an operation's plan.
pub(crate) fn apply_manual_reassignments(
    draft: &mut Draft,
    requests: &[Reassignment],
    results: &[(PartitionKey, Result<(), ApiError>)],
    cx: &Cx<'_>,
) {
    let accepted: Vec<&Reassignment> =
        requests.iter().zip(results).filter(|(_, (_, r))| r.is_ok()).map(|(w, _)| w).collect();
    let operations = Arc::clone(draft.image().operations());
    for operation in operations.iter().filter(|operation| !operation.state.is_finished()) {
        let OperationKind::Rebalance { partitions, left, pace } = &operation.kind else { continue };
        let Some(left) = rebalance::amended_plan(draft.image(), left, &accepted) else { continue };
        let mut operation = Operation::clone(operation);
        if operation.state == OperationState::Running
            && accepted.iter().any(|request| request.replicas.is_none())
            && left.iter().all(|at| at.is_complete(draft.image()))
        {
            // The remaining moves were cancelled. End the operation, and keep them in the history.
            rebalance::stop(draft, &operation, cx.defaults);
            operation.state = OperationState::Cancelled;
        } else {
            operation.kind = OperationKind::Rebalance { partitions: *partitions, left, pace: *pace };
        }

        save(draft, operation, cx.wall_ms);
    }
}

fn save(draft: &mut Draft, mut operation: Operation, now_ms: i64) {
    if operation.state.is_finished() {
        operation.ended_ms = now_ms;
        operation.paused = false;
        // The history omits completed placements.
        if let OperationKind::Rebalance { left, .. } = &mut operation.kind {
            *left = left.iter().filter(|placement| !placement.is_complete(draft.image())).cloned().collect();
        }
    }
    draft.push(Record::Operation(Box::new(operation)));
    saved_throttles::remove_leftovers(draft);
}

/// Cancels the reassignments of the partitions that `selects` selects.
fn cancel_reassignments(draft: &mut Draft, defaults: &Defaults, selects: impl Fn(&str, i32, &PartitionImage) -> bool) {
    let moving: Vec<Reassignment> = indexed(draft.image().topics())
        .filter(|(topic, index, p)| p.is_reassigning() && selects(&topic.name, *index, p))
        .map(|(topic, partition, _)| Reassignment { topic: topic.name.to_string(), partition, replicas: None })
        .collect();
    // A reassignment that cannot be cancelled continues, which is harmless.
    drop(reassignment::partitions(draft, &moving, false, defaults));
}

pub(crate) fn decide(draft: &mut Draft, command: &OperationCommand, cx: &mut Cx<'_>) -> Result<i64, ApiError> {
    require_configurations(draft.image())?;
    let kind = match &command.action {
        OperationAction::Apply(id) => to_apply(draft, id)?,
        OperationAction::RollBack => to_roll_back(draft)?,
        OperationAction::Drain { holder, path, bytes_per_second } => {
            drain::plan(draft.image(), *holder, path, *bytes_per_second)?
        }
        OperationAction::Undrain(holder) => return drain::undrain(draft, *holder).map(|()| 0),
        OperationAction::Pause(id) | OperationAction::Resume(id) => {
            let operation = find(draft, *id)?;
            let paused = matches!(command.action, OperationAction::Pause(_));
            if operation.paused != paused {
                save(draft, Operation { paused, ..Operation::clone(&operation) }, cx.wall_ms);
            }
            return Ok(*id);
        }
        OperationAction::Cancel(id) => return cancel(draft, *id, cx).map(|()| *id),
        OperationAction::Rebalance { plan, pace } => rebalance::plan(draft.image(), plan, *pace)?,
    };

    plan(draft, kind, command, cx.wall_ms)
}

/// Looks up an unfinished operation.
fn find(draft: &Draft, id: i64) -> Result<Arc<Operation>, ApiError> {
    let Some(operation) = draft.image().operations().get(id) else {
        let why = format!("There is no operation {id}; it may have been removed from the history.");
        return Err(ApiError::new(ErrorCode::ResourceNotFound, why));
    };
    if operation.state.is_finished() {
        Err(invalid_request(format!("Operation {id} has ended: {}.", operation.state.name())))
    } else {
        Ok(Arc::clone(operation))
    }
}

fn to_apply(draft: &Draft, id: &RevisionId) -> Result<OperationKind, ApiError> {
    let image = draft.image();
    if image.configurations().revision(id).is_none() {
        return Err(ApiError::new(ErrorCode::ResourceNotFound, format!("There is no revision {id}.")));
    }
    if image.operations().open().is_none() && image.configurations().applied().current.as_ref() == Some(id) {
        return Err(invalid_request(format!("{id} is already applied.")));
    }
    Ok(OperationKind::Apply { to: Some(id.clone()) })
}

fn to_roll_back(draft: &Draft) -> Result<OperationKind, ApiError> {
    let image = draft.image();
    if let Some(operation) = image.operations().open() {
        return Err(invalid_request(format!("Operation {} has not ended; cancel it, or wait for it.", operation.id)));
    }

    let applied = image.configurations().applied();
    if applied.current.is_none() {
        return Err(invalid_request("No configuration is applied.".to_owned()));
    }
    if let Some(before) = applied.previous.as_ref().filter(|id| image.configurations().revision(id).is_none()) {
        return Err(invalid_request(format!("The previous revision, {before}, was deleted; apply another revision.")));
    }
    Ok(OperationKind::Apply { to: applied.previous.clone() })
}

fn plan(draft: &mut Draft, kind: OperationKind, command: &OperationCommand, now_ms: i64) -> Result<i64, ApiError> {
    let operations = Arc::clone(draft.image().operations());
    let (over, open): (Vec<_>, Vec<_>) = operations.iter().partition(|operation| operation.state.is_finished());
    if open.len() >= OPERATIONS_OPEN_MAX {
        return Err(limit_reached(format!("The limit of {OPERATIONS_OPEN_MAX} unfinished operations is reached.")));
    }
    if let Some(same) = open.iter().find(|operation| operation.kind.has_same_goal(&kind)) {
        return Err(invalid_request(format!("Operation {} already does that: {}.", same.id, same.kind)));
    }

    // Its plan would be outdated after the other operation.
    if let Some(other) = open.first().filter(|_| command.requester == AUTO_REBALANCE) {
        return Err(invalid_request(format!("Operation {} has not ended.", other.id)));
    }

    let id = operations.next_id();
    let surplus = (operations.len() + 1).saturating_sub(OPERATIONS_KEPT);
    for old in over.iter().take(surplus) {
        draft.push(Record::RemoveOperation { id: old.id });
    }

    let mut operation = Operation {
        id,
        kind,
        state: OperationState::Planned,
        paused: command.paused,
        steps: Vec::new(),
        replicas: 0,
        reason: String::new(),
        requester: command.requester.clone(),
        created_ms: now_ms,
        started_ms: 0,
        ended_ms: 0,
    };

    if matches!(operation.kind, OperationKind::Apply { .. }) {
        apply::plan_brokers(draft, &mut operation, now_ms);
    }
    draft.push(Record::Operation(Box::new(operation)));
    Ok(id)
}

fn cancel(draft: &mut Draft, id: i64, cx: &Cx<'_>) -> Result<(), ApiError> {
    let mut operation = Operation::clone(&*find(draft, id)?);
    operation.paused = false;
    operation.state = match (operation.state, &operation.kind) {
        (OperationState::Planned, _) => OperationState::Cancelled,
        (OperationState::Running, OperationKind::Apply { .. }) => OperationState::Cancelling,
        (OperationState::Running, OperationKind::Drain { .. }) => {
            drain::stop(draft, &operation.kind, cx.defaults);
            OperationState::Cancelled
        }
        (OperationState::Running, OperationKind::Rebalance { .. }) => {
            rebalance::stop(draft, &operation, cx.defaults);
            OperationState::Cancelled
        }
        (OperationState::Cancelling | OperationState::Failing, _) => {
            let back = display_revision(draft.image().configurations().applied().current.as_ref());
            return Err(invalid_request(format!("Operation {id} is already rolling back to {back}.")));
        }
        (state, _) => state,
    };

    save(draft, operation, cx.wall_ms);
    Ok(())
}
