//! Named configurations and their rollout. Operations wait for a healthy cluster and end with all brokers on the same
//! revision, whatever happens meanwhile.

use std::collections::BTreeMap;

use millrace_metadata::features::LEGACY_TABLE;
use millrace_metadata::limits::{CONFIGURATIONS_MAX, OPERATIONS_KEPT, OPERATIONS_OPEN_MAX, REVISIONS_MAX};
use millrace_metadata::named_config::{ConfigurationCommand, RevisionId, RevisionReport};
use millrace_metadata::operation::{
    IgnoredBrokers, Operation, OperationAction, OperationCommand, OperationKind, OperationState, Placement,
    RebalanceLimits, StepState,
};
use millrace_metadata::{ApiError, Command, ErrorCode, NodeId, Reply};
use proptest::prelude::*;

use super::{Cluster, code, registration};
use crate::{Cx, Draft, advance_operation, health_problem};

pub(super) fn id(number: i32) -> RevisionId {
    RevisionId { configuration: "c".to_owned(), number }
}

fn configuration(command: ConfigurationCommand) -> Command {
    Command::Configuration { command, validate_only: false }
}

pub(super) fn create(name: &str, properties: &str) -> Command {
    let (name, description, properties) = (name.to_owned(), String::new(), properties.to_owned());
    configuration(ConfigurationCommand::Create { name, description, properties })
}

pub(super) fn revise(properties: &str) -> Command {
    let (name, description, properties) = ("c".to_owned(), String::new(), properties.to_owned());
    configuration(ConfigurationCommand::Revise { name, description, properties })
}

pub(super) fn command_for(action: OperationAction) -> Command {
    let command = OperationCommand { requester: "User:alice".to_owned(), action, paused: false };
    Command::Operation { command, validate_only: false }
}

impl Cluster {
    fn configure(&mut self, command: &Command) -> Result<i32, ApiError> {
        let Reply::Configuration(result) = self.run(command) else { panic!("wrong reply") };
        result
    }

    pub(super) fn operate(&mut self, of: OperationAction) -> Result<i64, ApiError> {
        let Reply::Operation(result) = self.run(&command_for(of)) else { panic!("wrong reply") };
        result
    }

    /// Advances the current operation as the active controller, node 1.
    pub(super) fn advance(&mut self) {
        let mut draft = Draft::new(self.image.clone()).with_full_dirs(&self.sessions);
        let Cluster { defaults, sessions, now_ms, wall_ms, rng, quorum, .. } = self;
        let (now_ms, wall_ms) = (*now_ms, *wall_ms);
        advance_operation(&mut draft, &mut Cx { me: 1, now_ms, wall_ms, rng, defaults, sessions, quorum });
        self.commit_records(draft.into_records());
    }

    pub(super) fn operation(&self, id: i64) -> Operation {
        (**self.image.operations().get(id).unwrap()).clone()
    }

    /// The broker reports that it runs its target revision, or that it cannot start with it.
    pub(super) fn report(&mut self, broker: NodeId, refuses: Option<&str>) {
        let Some(known) = self.image.broker(broker) else { return };
        let wanted = self.image.revision_for(broker).cloned();
        let before = self.image.configurations().report(broker).and_then(|report| report.running.clone());
        let refused = refuses.map(|why| (wanted.clone(), why.to_owned()));
        let runs = if refused.is_some() { before } else { wanted };
        let report = RevisionReport { broker, broker_epoch: known.epoch, running: runs, rejected: refused };
        self.run(&configuration(ConfigurationCommand::Report(report)));
    }

    /// Loses the broker permanently.
    pub(super) fn lose(&mut self, broker: NodeId) {
        self.fence(broker);
        self.run(&Command::UnregisterBroker { broker });
    }

    /// Restarts the broker as a new incarnation.
    fn restart(&mut self, broker: NodeId, incarnation: u8) {
        self.fence(broker);
        self.register(registration(broker, incarnation), false).unwrap();
        self.heartbeat(broker, |_| {});
    }

    /// The brokers that are changed or changing.
    fn moved(&self, operation: i64) -> Vec<NodeId> {
        let still = |state| matches!(state, StepState::Waiting | StepState::Reverted);
        self.operation(operation).steps.iter().filter(|step| !still(step.state)).map(|step| step.broker).collect()
    }
}

/// Brokers 1 to 3, a topic replicated on all of them, and a configuration with two revisions.
fn configured() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 2, 3]);
    assert_eq!(cluster.configure(&create("c", "num.partitions=3\nlog.retention.ms=5")).unwrap(), 1);
    assert_eq!(cluster.configure(&revise("num.partitions=4")).unwrap(), 2);
    cluster
}

fn value(cluster: &Cluster, key: &str) -> Option<String> {
    cluster.image.cluster_config().and_then(|values| values.get(key)).cloned()
}

/// Advances the operation to its end, with every broker reporting success.
fn finish(cluster: &mut Cluster, id: i64) -> OperationState {
    for _ in 0..100 {
        let state = cluster.operation(id).state;
        if state.is_finished() {
            return state;
        }
        cluster.advance();
        (1..=3).for_each(|broker| cluster.report(broker, None));
    }
    panic!("the operation did not end: {:?}", cluster.operation(id));
}

#[test]
fn revisions_are_numbered_and_bounded() {
    let mut cluster = configured();
    assert_eq!(code(cluster.configure(&create("c", "num.partitions=3"))), Some(ErrorCode::InvalidRequest));
    assert_eq!(code(cluster.configure(&create("a:b", "num.partitions=3"))), Some(ErrorCode::InvalidRequest));
    assert_eq!(code(cluster.configure(&revise("listeners=x"))), Some(ErrorCode::InvalidConfig));
    for number in 3..=i32::try_from(REVISIONS_MAX).unwrap() {
        assert_eq!(cluster.configure(&revise("num.partitions=3")).unwrap(), number);
    }
    assert_eq!(code(cluster.configure(&revise("num.partitions=3"))), Some(ErrorCode::PolicyViolation));
    for number in 1..CONFIGURATIONS_MAX {
        cluster.configure(&create(&number.to_string(), "num.partitions=3")).unwrap();
    }
    assert_eq!(code(cluster.configure(&create("more", "num.partitions=3"))), Some(ErrorCode::PolicyViolation));
    let delete = |name: &str| configuration(ConfigurationCommand::Delete { name: name.to_owned() });
    cluster.configure(&delete("1")).unwrap();
    assert_eq!(code(cluster.configure(&delete("1"))), Some(ErrorCode::ResourceNotFound));
    cluster.operate(OperationAction::Apply(id(1))).unwrap();
    assert!(cluster.configure(&delete("c")).unwrap_err().message.contains("operation 1 applies it"));
}

#[test]
fn configurations_require_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    let refused = cluster.configure(&create("c", "num.partitions=3")).unwrap_err();
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains("millrace cluster upgrade"), "{}", refused.message);
}

#[test]
fn revision_rolls_out_one_broker_at_a_time() {
    let mut cluster = configured();
    let operation = cluster.operate(OperationAction::Apply(id(1))).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.moved(operation), [2], "the active controller goes last");
    assert_eq!((cluster.image.revision_for(2), cluster.image.revision_for(3)), (Some(&id(1)), None));
    cluster.restart(2, 2);
    cluster.advance();
    assert_eq!(cluster.moved(operation), [2], "broker 2 has not reported");
    cluster.report(2, None);
    cluster.advance();
    assert_eq!(cluster.moved(operation), [2], "broker 2 is not back in the ISR");
    assert!(
        health_problem(&cluster.image, &IgnoredBrokers::None, &cluster.defaults)
            .unwrap()
            .contains("t-0 is not in sync on broker 2")
    );
    let leader = cluster.partition("t").leader;
    cluster.alter_partition(leader, cluster.isr_change("t", &[1, 2, 3])).unwrap();
    assert_eq!(value(&cluster, "log.retention.ms"), None);
    assert_eq!(finish(&mut cluster, operation), OperationState::Done);
    assert_eq!(value(&cluster, "log.retention.ms").as_deref(), Some("5"));
    assert_eq!((1..=3).filter(|b| cluster.image.revision_for(*b) == Some(&id(1))).count(), 3);

    assert!(cluster.operate(OperationAction::Apply(id(1))).unwrap_err().message.contains("already applied"));
    let back = cluster.operate(OperationAction::RollBack).unwrap();
    assert_eq!(finish(&mut cluster, back), OperationState::Done);
    assert_eq!((value(&cluster, "log.retention.ms"), cluster.image.revision_for(1)), (None, None));
}

#[test]
fn rejected_revision_is_rolled_back_everywhere() {
    let mut cluster = configured();
    let operation = cluster.operate(OperationAction::Apply(id(1))).unwrap();
    for _ in 0..4 {
        cluster.advance();
        cluster.report(2, None);
    }
    assert_eq!(cluster.moved(operation), [2, 3]);
    cluster.report(3, Some("port 9092 is taken"));
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Failing);
    assert_eq!(finish(&mut cluster, operation), OperationState::Failed);
    let reason = cluster.operation(operation).reason;
    assert_eq!(reason, "broker 3 does not start with c:1: port 9092 is taken");
    assert!((1..=3).all(|broker| cluster.image.revision_for(broker).is_none()));
    assert_eq!(value(&cluster, "log.retention.ms"), None);
}

#[test]
fn operations_queue_pause_and_cancel() {
    let mut cluster = configured();
    cluster.fence(3);
    let first = cluster.operate(OperationAction::Apply(id(1))).unwrap();
    let second = cluster.operate(OperationAction::Apply(id(2))).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(first).state, OperationState::Planned, "broker 3 is not active");
    cluster.heartbeat(3, |_| {});
    let leader = cluster.partition("t").leader;
    cluster.alter_partition(leader, cluster.isr_change("t", &[1, 2, 3])).unwrap();
    cluster.advance();
    cluster.advance();
    cluster.operate(OperationAction::Pause(first)).unwrap();
    for _ in 0..5 {
        cluster.report(2, None);
        cluster.advance();
    }
    assert_eq!(cluster.moved(first), [2], "the current step ends and no other starts");
    cluster.operate(OperationAction::Resume(first)).unwrap();
    cluster.advance();
    assert_eq!(cluster.moved(first), [2, 3]);
    cluster.operate(OperationAction::Cancel(first)).unwrap();
    assert!(cluster.operate(OperationAction::Cancel(first)).unwrap_err().message.contains("already rolling back"));
    assert_eq!(finish(&mut cluster, first), OperationState::Cancelled);
    assert_eq!(finish(&mut cluster, second), OperationState::Done);
    assert_eq!(cluster.image.revision_for(2), Some(&id(2)));
    assert!(cluster.operate(OperationAction::Cancel(first)).unwrap_err().message.contains("has ended: cancelled"));
}

#[test]
fn a_cancellation_ends_although_the_revision_breaks_replication() {
    let mut cluster = configured();
    let operation = cluster.operate(OperationAction::Apply(id(1))).unwrap();
    while cluster.moved(operation) != [2, 3] {
        cluster.report(2, None);
        cluster.advance();
    }

    // Broker 3 restarts, and never catches up.
    cluster.fence(3);
    cluster.heartbeat(3, |_| {});
    cluster.operate(OperationAction::Cancel(operation)).unwrap();
    let run = |cluster: &mut Cluster| {
        for _ in 0..5 {
            cluster.report(2, None);
            cluster.report(3, None);
            cluster.advance();
        }
        cluster.operation(operation).state
    };

    assert_eq!(run(&mut cluster), OperationState::Cancelling);
    cluster.wall_ms += 60_001;
    assert_eq!(run(&mut cluster), OperationState::Cancelled);
}

#[test]
fn history_and_queue_are_bounded() {
    let mut cluster = configured();
    for number in 0..OPERATIONS_KEPT + 5 {
        let wanted = id(1 + i32::try_from(number % 2).unwrap());
        let operation = cluster.operate(OperationAction::Apply(wanted)).unwrap();
        assert_eq!(usize::try_from(operation).unwrap(), number + 1);
        cluster.operate(OperationAction::Cancel(operation)).unwrap();
    }
    assert_eq!(cluster.image.operations().len(), OPERATIONS_KEPT);
    for _ in 3..20 {
        cluster.configure(&revise("num.partitions=3")).unwrap();
    }
    for number in 1..=OPERATIONS_OPEN_MAX {
        cluster.operate(OperationAction::Apply(id(i32::try_from(number).unwrap()))).unwrap();
    }
    assert_eq!(code(cluster.operate(OperationAction::Apply(id(12)))), Some(ErrorCode::PolicyViolation));
}

/// Completes all reassignments by adding the new replicas to the ISR.
pub(super) fn catch_up(cluster: &mut Cluster) {
    let topics: Vec<_> = cluster.image.topics().cloned().collect();
    for topic in topics {
        for (partition, p) in (0..).zip(&topic.partitions).filter(|(_, p)| p.is_reassigning()) {
            let alive = |id: &NodeId| cluster.image.broker(*id).is_some_and(|broker| broker.is_active());
            let isr: Vec<NodeId> = p.replicas.iter().copied().filter(alive).collect();
            let change = millrace_metadata::command::IsrChange {
                topic: topic.id,
                partition,
                leader_epoch: p.leader_epoch,
                partition_epoch: p.partition_epoch,
                isr: isr.iter().map(|id| (*id, cluster.epoch(*id))).collect(),
                recovering: false,
            };
            // The reassignment may remove the leader.
            let refused = code(cluster.alter_partition(p.leader, change));
            assert!(matches!(refused, None | Some(ErrorCode::NewLeaderElected)), "{refused:?}");
        }
    }
}

#[test]
fn repairing_rebalance_overtakes_a_rollout() {
    let mut cluster = configured();
    let apply = cluster.operate(OperationAction::Apply(id(1))).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.moved(apply).len(), 1);
    cluster.report(cluster.moved(apply)[0], None);
    let lost = *[2, 3].iter().find(|id| !cluster.moved(apply).contains(id)).unwrap();
    cluster.lose(lost);
    cluster.join(4, None);
    let replicas: Vec<NodeId> = (1..=4).filter(|id| *id != lost).collect();
    let plan = vec![Placement { topic: "t".to_owned(), partition: 0, replicas: replicas.clone() }];
    let pace = RebalanceLimits { concurrency: 1, bytes_per_second: 0 };
    let rebalance = cluster.operate(OperationAction::Rebalance { plan, pace }).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(rebalance).state, OperationState::Running);
    for _ in 0..20 {
        catch_up(&mut cluster);
        cluster.advance();
        (1..=4).for_each(|broker| cluster.report(broker, None));
    }
    assert_eq!(cluster.partition("t").replicas[..], replicas);
    for operation in [rebalance, apply] {
        assert_eq!(cluster.operation(operation).state, OperationState::Done);
    }
}

#[test]
fn paused_operation_starts_on_resume() {
    let mut cluster = configured();
    let action = OperationAction::Apply(id(1));
    let command = OperationCommand { requester: "User:alice".to_owned(), action, paused: true };
    let Reply::Operation(Ok(operation)) = cluster.run(&Command::Operation { command, validate_only: false }) else {
        panic!("the operation was rejected")
    };
    (0..3).for_each(|_| cluster.advance());
    let planned = cluster.operation(operation);
    assert_eq!((planned.state, planned.steps.len()), (OperationState::Planned, 3), "the plan is visible in advance");
    cluster.operate(OperationAction::Resume(operation)).unwrap();
    assert_eq!(finish(&mut cluster, operation), OperationState::Done);
}

#[derive(Debug, Clone)]
enum Event {
    Advance,
    /// The broker adopts or rejects its target revision.
    Report(NodeId, bool),
    Restart(NodeId),
    Fence(NodeId),
    Return(NodeId),
    InSync,
    Command(u8, i64),
}

fn event() -> impl Strategy<Value = Event> {
    let broker = 1..=3i32;
    prop_oneof![
        8 => Just(Event::Advance),
        6 => (broker.clone(), prop::bool::weighted(0.1)).prop_map(|(b, refuses)| Event::Report(b, refuses)),
        2 => broker.clone().prop_map(Event::Restart),
        1 => broker.clone().prop_map(Event::Fence),
        4 => broker.prop_map(Event::Return),
        4 => Just(Event::InSync),
        2 => (0..6u8, 1..4i64).prop_map(|(kind, number)| Event::Command(kind, number)),
    ]
}

fn in_sync(cluster: &mut Cluster) {
    let partition = cluster.partition("t").clone();
    let active: Vec<NodeId> =
        (1..=3).filter(|id| cluster.image.broker(*id).is_some_and(|broker| broker.is_active())).collect();
    if partition.has_leader() {
        let change = cluster.isr_change("t", &active);
        cluster.alter_partition(partition.leader, change).unwrap();
    }
}

fn apply_event(cluster: &mut Cluster, event: &Event, incarnation: &mut u8) {
    match event {
        Event::Advance => cluster.advance(),
        Event::Report(broker, refuses) => cluster.report(*broker, refuses.then_some("no")),
        Event::Restart(broker) => {
            *incarnation = incarnation.wrapping_add(1).max(2);
            cluster.restart(*broker, *incarnation);
        }
        Event::Fence(broker) => cluster.fence(*broker),
        Event::Return(broker) => drop(cluster.heartbeat(*broker, |_| {})),
        Event::InSync => in_sync(cluster),
        Event::Command(kind, number) => {
            let action = match kind {
                0 => OperationAction::RollBack,
                1 => OperationAction::Pause(*number),
                2 => OperationAction::Resume(*number),
                3 => OperationAction::Cancel(*number),
                _ => OperationAction::Apply(id(1 + i32::try_from(*number).unwrap() % 2)),
            };
            cluster.operate(action).ok();
        }
    }
}

/// The brokers in mid-change, by operation.
fn in_progress(cluster: &Cluster) -> BTreeMap<i64, Vec<NodeId>> {
    let moving = |state| matches!(state, StepState::Changing | StepState::Reverting);
    let of = |o: &Operation| o.steps.iter().filter(|s| moving(s.state)).map(|s| s.broker).collect();
    let operations = cluster.image.operations().iter().filter(|o| matches!(o.kind, OperationKind::Apply { .. }));
    operations.map(|o| (o.id, of(o))).filter(|(_, brokers): &(i64, Vec<_>)| !brokers.is_empty()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2 * ProptestConfig::default().cases))]
    #[test]
    fn rollouts_change_one_broker_at_a_time_and_converge(events in prop::collection::vec(event(), 1..120)) {
        let mut cluster = configured();
        let mut incarnation = 1;
        for event in &events {
            let (before, healthy) = (in_progress(&cluster), health_problem(&cluster.image, &IgnoredBrokers::None, &cluster.defaults).is_none());
            apply_event(&mut cluster, event, &mut incarnation);
            let after = in_progress(&cluster);
            prop_assert!(after.values().map(Vec::len).sum::<usize>() <= 1, "{event:?}: {after:?}");
            if matches!(event, Event::Advance) && before.is_empty() && !after.is_empty() {
                prop_assert!(healthy, "{event:?}: {after:?} although the cluster was unhealthy");
            }
        }
        let open: Vec<i64> =
            cluster.image.operations().iter().filter(|o| !o.state.is_finished()).map(|o| o.id).collect();
        (1..=3).for_each(|broker| drop(cluster.heartbeat(broker, |_| {})));
        for operation in open {
            cluster.operate(OperationAction::Resume(operation)).unwrap();
            in_sync(&mut cluster);
            finish(&mut cluster, operation);
        }
        (1..=3).for_each(|broker| cluster.report(broker, None));
        let all = cluster.image.configurations();
        prop_assert!(all.reports().all(|report| report.running == all.applied().current));
        let (kept, _) = all.cluster_values(&cluster.image.cluster_config().map(|c| (**c).clone()).unwrap_or_default(), all.applied().current.as_ref());
        prop_assert_eq!(Some(&kept).filter(|c| !c.is_empty()), cluster.image.cluster_config().map(|c| &**c));
    }
}
