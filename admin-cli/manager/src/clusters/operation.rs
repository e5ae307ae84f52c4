//! A change to a cluster, as a durable list of steps.

use serde::{Deserialize, Serialize};

use super::spec::Spec;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Kind {
    Create,
    IncreaseBrokerCount,
    DecreaseBrokerCount,
    UpdateBrokerType,
    UpdateBrokerStorage,
    UpdateStorage,
    UpdateClusterConfiguration,
    UpdateClusterKafkaVersion,
    UpdateConnectivity,
    UpdateMonitoring,
    UpdateRebalancing,
    UpdateSecurity,
    RebootNode,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Create => "CREATE",
            Kind::IncreaseBrokerCount => "INCREASE_BROKER_COUNT",
            Kind::DecreaseBrokerCount => "DECREASE_BROKER_COUNT",
            Kind::UpdateBrokerType => "UPDATE_BROKER_TYPE",
            Kind::UpdateBrokerStorage => "UPDATE_BROKER_STORAGE",
            Kind::UpdateStorage => "UPDATE_STORAGE",
            Kind::UpdateClusterConfiguration => "UPDATE_CLUSTER_CONFIGURATION",
            Kind::UpdateClusterKafkaVersion => "UPDATE_CLUSTER_KAFKA_VERSION",
            Kind::UpdateConnectivity => "UPDATE_CONNECTIVITY",
            Kind::UpdateMonitoring => "UPDATE_MONITORING",
            Kind::UpdateRebalancing => "UPDATE_REBALANCING",
            Kind::UpdateSecurity => "UPDATE_SECURITY",
            Kind::RebootNode => "REBOOT_NODE",
        }
    }
}

/// What a step does. The numbers are broker ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Waits until all brokers are ready.
    Start,
    /// Rolls out the specification's configuration, with the cluster's own operation.
    Configure,
    SetMetrics,
    /// Restarts a broker once all other replicas are in sync.
    Restart(i32),
    /// Restarts a broker with a larger volume. It waits only for the replicas of the brokers that have one, because the
    /// others cannot catch up while their volume is full.
    Resize(i32),
    /// Moves a broker's replicas away, with the cluster's own operation.
    Drain(i32),
    Undrain(i32),
    /// Stops and unregisters a drained broker, and deletes its data.
    Remove(i32),
}

impl Action {
    pub fn name(self) -> String {
        match self {
            Action::Start => "START_BROKERS".to_owned(),
            Action::Configure => "APPLY_CONFIGURATION".to_owned(),
            Action::SetMetrics => "UPDATE_METRICS".to_owned(),
            Action::Restart(id) | Action::Resize(id) => format!("RESTART_BROKER_{id}"),
            Action::Drain(id) => format!("DRAIN_BROKER_{id}"),
            Action::Undrain(id) => format!("UNDRAIN_BROKER_{id}"),
            Action::Remove(id) => format!("REMOVE_BROKER_{id}"),
        }
    }

    fn restarts_any(self, nodes: &[i32]) -> bool {
        matches!(self, Action::Restart(id) | Action::Resize(id) if nodes.contains(&id))
    }

    fn undo(self) -> Option<Action> {
        match self {
            Action::Restart(_) | Action::Resize(_) | Action::SetMetrics => Some(self),
            Action::Drain(id) => Some(Action::Undrain(id)),
            // The cluster rolls a failed configuration back itself.
            Action::Start | Action::Configure | Action::Undrain(_) | Action::Remove(_) => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum StepStatus {
    Pending,
    InProgress,
    Completed,
    Failed,
    Cancelled,
}

impl StepStatus {
    pub fn name(self) -> &'static str {
        match self {
            StepStatus::Pending => "PENDING",
            StepStatus::InProgress => "IN_PROGRESS",
            StepStatus::Completed => "COMPLETED",
            StepStatus::Failed => "FAILED",
            StepStatus::Cancelled => "CANCELLED",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    pub action: Action,
    pub status: StepStatus,
    /// Recorded before the step acts, so that a later manager can tell whether it did: the incarnation of the node to
    /// restart, or the id of the cluster's last operation.
    pub baseline: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_ms: Option<u64>,
}

impl Step {
    fn new(action: Action) -> Step {
        Step { action, status: StepStatus::Pending, baseline: None, started_ms: None }
    }

    fn is_open(&self) -> bool {
        matches!(self.status, StepStatus::Pending | StepStatus::InProgress)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Operation {
    pub arn: String,
    pub kind: Kind,
    pub created_ms: u64,
    pub ended_ms: Option<u64>,
    pub source: Spec,
    pub target: Spec,
    pub steps: Vec<Step>,
    /// Why a step failed. The open steps then undo the earlier ones.
    pub error: Option<String>,
}

impl Operation {
    pub fn new(arn: String, kind: Kind, source: Spec, target: Spec, actions: Vec<Action>, now_ms: u64) -> Operation {
        let steps = actions.into_iter().map(Step::new).collect();
        Operation { arn, kind, created_ms: now_ms, ended_ms: None, source, target, steps, error: None }
    }

    /// The specification that the operation is establishing.
    pub fn goal(&self) -> &Spec {
        if self.error.is_some() { &self.source } else { &self.target }
    }

    pub fn step(&self) -> Option<&Step> {
        self.steps.iter().find(|step| step.is_open())
    }

    /// Moves the restarts of these nodes to the front. Call it before the first step begins.
    pub fn restart_first(&mut self, nodes: &[i32]) {
        self.steps.sort_by_key(|step| !step.action.restarts_any(nodes));
    }

    /// Whether a step after the current one restarts the node.
    pub fn restarts_later(&self, id: i32) -> bool {
        self.follows(Action::Restart(id)) || self.resizes_later(id)
    }

    pub fn resizes_later(&self, id: i32) -> bool {
        self.follows(Action::Resize(id))
    }

    fn follows(&self, action: Action) -> bool {
        self.steps.iter().filter(|step| step.is_open()).skip(1).any(|step| step.action == action)
    }

    /// The brokers that have restarted with the target's volume.
    pub fn resized(&self) -> Vec<i32> {
        let completed = self.steps.iter().filter(|step| self.error.is_none() && step.status == StepStatus::Completed);
        completed.filter_map(|step| if let Action::Resize(id) = step.action { Some(id) } else { None }).collect()
    }

    pub fn step_mut(&mut self) -> Option<&mut Step> {
        self.steps.iter_mut().find(|step| step.is_open())
    }

    /// Fails the current step. The first failure also replaces the later steps with a rollback, which removes the
    /// `added` brokers. It also covers the nodes that have `restarted` with the target before their turn.
    pub fn fail(&mut self, cause: String, added: &[i32], restarted: &[i32]) {
        if let Some(step) = self.step_mut() {
            step.status = StepStatus::Failed;
        }
        if self.error.is_some() {
            return;
        }

        self.error = Some(cause);
        for step in self.steps.iter_mut().filter(|step| step.is_open()) {
            step.status = StepStatus::Cancelled;
        }

        let begun = self
            .steps
            .iter()
            .rev()
            .filter(|step| step.status != StepStatus::Cancelled || step.action.restarts_any(restarted));
        let rollback: Vec<Step> = begun.filter_map(|step| step.action.undo()).map(Step::new).collect();
        self.steps.extend(rollback);

        let leaving = || added.iter().copied();
        self.steps.extend(leaving().map(Action::Drain).chain(leaving().map(Action::Remove)).map(Step::new));
    }

    /// MSK's `OperationState`.
    pub fn state(&self) -> &'static str {
        match (self.kind == Kind::Create, self.ended_ms, &self.error) {
            (true, None, _) => "CREATE_IN_PROGRESS",
            (true, Some(_), None) => "CREATE_COMPLETE",
            (true, Some(_), Some(_)) => "CREATE_FAILED",
            (false, None, _) => "UPDATE_IN_PROGRESS",
            (false, Some(_), None) => "UPDATE_COMPLETE",
            (false, Some(_), Some(_)) => "UPDATE_FAILED",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;

    #[test]
    fn a_failure_undoes_the_steps_that_began_in_reverse_order() {
        let target = Spec { number_of_broker_nodes: 3, ..Spec::default() };
        let actions = vec![Drain(5), Drain(4), Remove(5), Remove(4)];
        let mut operation =
            Operation::new(String::new(), Kind::DecreaseBrokerCount, Spec::default(), target, actions, 0);
        operation.steps[0].status = StepStatus::Completed;
        operation.fail("first".into(), &[], &[]);
        let open = |operation: &Operation| -> Vec<Action> {
            operation.steps.iter().filter(|step| step.is_open()).map(|step| step.action).collect()
        };
        assert_eq!(open(&operation), [Undrain(4), Undrain(5)]);
        operation.fail("second".into(), &[], &[]);
        assert_eq!((open(&operation), operation.error.as_deref()), (vec![Undrain(5)], Some("first")));
        assert_eq!(operation.goal(), &Spec::default());
    }
}
