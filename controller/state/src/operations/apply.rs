//! Rolls a revision out to one broker at a time. A broker adopts `Image::revision_for`, restarts if necessary, and
//! reports. The next broker follows once that report has arrived and the cluster is healthy. A broker that cannot start
//! with the revision returns with the previous one, and the brokers before it are rolled back.

use std::sync::Arc;

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::named_config::{Applied, RevisionId, display_revision};
use millrace_metadata::operation::{IgnoredBrokers, Operation, OperationState, Step, StepState};
use millrace_metadata::{ApiError, ConfigResource, NodeId, Record, ResourceKind};

use super::health::{health_problem, must_wait};
use crate::{Cx, Draft, configs, election};

/// How long a rollback waits for replicas, which the revision itself may keep from catching up.
const ROLLBACK_WAIT_MS: i64 = 60_000;

pub(super) fn advance(draft: &mut Draft, operation: &mut Operation, to: Option<&RevisionId>, cx: &Cx<'_>) {
    let image = draft.image();
    operation.steps.retain(|step| image.broker(step.broker).is_some());
    match operation.state {
        OperationState::Planned if !must_wait(image, operation, cx.defaults) => {
            operation.state = OperationState::Running;
            operation.started_ms = cx.wall_ms;
            plan_brokers(draft, operation, cx.wall_ms);
        }
        OperationState::Running => roll_forward(draft, operation, to, cx),
        OperationState::Cancelling | OperationState::Failing => roll_back(draft, operation, cx),
        OperationState::Planned | OperationState::Done | OperationState::Cancelled | OperationState::Failed => return,
    }

    // A broker that restarted leads nothing. Automatic leader rebalancing later covers replicas that cannot lead yet.
    if operation.state.is_finished() {
        drop(election::leaders(draft, false, None, cx.defaults));
    }
}

/// Adds a step for each broker that has none, and returns whether it added any.
pub(super) fn plan_brokers(draft: &Draft, operation: &mut Operation, since_ms: i64) -> bool {
    let planned = operation.steps.len();
    for broker in draft.image().brokers() {
        if !operation.steps.iter().any(|step| step.broker == broker.id) {
            operation.steps.push(Step { broker: broker.id, state: StepState::Waiting, since_ms });
        }
    }
    operation.steps.len() > planned
}

/// A broker's status with respect to its target revision.
enum RevisionStatus {
    /// The broker is active and runs the revision.
    Running,
    Rejected(String),
    Pending,
}

/// Only a report from the current incarnation counts; one sent before a restart is stale.
fn revision_status(draft: &Draft, broker: NodeId, target: Option<&RevisionId>) -> RevisionStatus {
    let image = draft.image();
    let active = image.broker(broker).filter(|b| b.is_active());
    let report = image.configurations().report(broker);
    let Some(report) = report.filter(|report| active.is_some_and(|b| b.epoch == report.broker_epoch)) else {
        return RevisionStatus::Pending;
    };
    if let Some((id, why)) = &report.rejected
        && id.as_ref() == target
    {
        return RevisionStatus::Rejected(why.clone());
    }
    if report.running.as_ref() == target { RevisionStatus::Running } else { RevisionStatus::Pending }
}

fn set(step: &mut Step, state: StepState, now_ms: i64) {
    step.state = state;
    step.since_ms = now_ms;
}

fn roll_forward(draft: &mut Draft, operation: &mut Operation, to: Option<&RevisionId>, cx: &Cx<'_>) {
    if let Some(step) = operation.steps.iter_mut().find(|step| step.state == StepState::Changing) {
        match revision_status(draft, step.broker, to) {
            RevisionStatus::Rejected(why) => {
                let why = format!("broker {} does not start with {}: {why}", step.broker, display_revision(to));
                fail(operation, why);
            }
            RevisionStatus::Running if health_problem(draft.image(), &IgnoredBrokers::None, cx.defaults).is_none() => {
                set(step, StepState::Changed, cx.wall_ms)
            }
            RevisionStatus::Running | RevisionStatus::Pending => {}
        }
        return;
    }

    if must_wait(draft.image(), operation, cx.defaults) {
        return;
    }

    // The active controller goes last, so that the controller fails over only once.
    let waiting = operation.steps.iter_mut().filter(|step| step.state == StepState::Waiting);
    if let Some(step) = waiting.min_by_key(|step| step.broker == cx.me) {
        set(step, StepState::Changing, cx.wall_ms);
    } else if !plan_brokers(draft, operation, cx.wall_ms) {
        match mark_applied(draft, to, cx) {
            Ok(()) => operation.state = OperationState::Done,
            Err(error) => fail(operation, error.message),
        }
    }
}

fn fail(operation: &mut Operation, why: String) {
    operation.paused = false;
    operation.state = OperationState::Failing;
    operation.reason = why;
}

/// Marks the revision as applied once all brokers run it. The same Raft entry makes its dynamic settings cluster-wide.
fn mark_applied(draft: &mut Draft, to: Option<&RevisionId>, cx: &Cx<'_>) -> Result<(), ApiError> {
    let all = Arc::clone(draft.image().configurations());
    let now = draft.image().cluster_config().map(|values| (**values).clone()).unwrap_or_default();
    let (values, covered) = all.cluster_values(&now, to);
    let removed = now.keys().filter(|key| !values.contains_key(*key));
    let removed = removed.map(|key| ConfigOp { key: key.clone(), op: ConfigOpKind::Delete, value: None });
    let changed = values.iter().filter(|(key, value)| now.get(*key) != Some(value));
    let changed =
        changed.map(|(key, value)| ConfigOp { key: key.clone(), op: ConfigOpKind::Set, value: Some(value.clone()) });
    let ops: Vec<ConfigOp> = removed.chain(changed).collect();
    if !ops.is_empty() {
        let resource = ConfigResource::new(ResourceKind::Broker, "");
        let changes = [ConfigChange { resource, ops, replace: false }];
        for (_, result) in configs::alter(draft, &changes, cx.defaults) {
            result?;
        }
    }

    let applied = Applied { current: to.cloned(), previous: all.applied().current.clone(), overwritten: covered };
    draft.push(Record::AppliedRevision(Box::new(applied)));
    Ok(())
}

fn roll_back(draft: &Draft, operation: &mut Operation, cx: &Cx<'_>) {
    let image = draft.image();
    let previous = image.configurations().applied().current.as_ref();
    if let Some(step) = operation.steps.iter_mut().find(|step| step.state == StepState::Reverting) {
        match revision_status(draft, step.broker, previous) {
            RevisionStatus::Running => set(step, StepState::Reverted, cx.wall_ms),
            RevisionStatus::Rejected(why) => {
                set(step, StepState::Reverted, cx.wall_ms);
                let more =
                    format!("; broker {} does not go back to {}: {why}", step.broker, display_revision(previous));
                operation.reason.push_str(&more);
            }
            RevisionStatus::Pending => {}
        }
        return;
    }

    // Revert the broker in mid-change without a health check: it may be the reason why the cluster is unhealthy.
    let changing = operation.steps.iter().position(|step| step.state == StepState::Changing);
    let changed = operation.steps.iter().rposition(|step| step.state == StepState::Changed);
    let last_step_ms = operation.steps.iter().map(|step| step.since_ms).max().unwrap_or(0);
    let is_overdue = cx.wall_ms - last_step_ms > ROLLBACK_WAIT_MS
        && !operation.paused
        && image.brokers().all(|broker| broker.is_active());

    match changing.or(changed) {
        Some(at) if changing.is_some() || is_overdue || !must_wait(image, operation, cx.defaults) => {
            set(&mut operation.steps[at], StepState::Reverting, cx.wall_ms);
        }
        Some(_) => {}
        None if operation.state == OperationState::Cancelling => operation.state = OperationState::Cancelled,
        None => operation.state = OperationState::Failed,
    }
}
