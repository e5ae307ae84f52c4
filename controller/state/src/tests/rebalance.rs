//! Rebalance operations: batching, throttling and cancellation.

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind, IsrChange, NewTopic, Reassignment, TopicRef};
use millrace_metadata::features::{MILLRACE_VERSION, SAVED_THROTTLES};
use millrace_metadata::limits::REBALANCED_MAX;
use millrace_metadata::operation::{
    AUTO_REBALANCE, OperationAction, OperationCommand, OperationState, Placement, RebalanceLimits, ReplicaLocation,
};
use millrace_metadata::{ApiError, Command, ConfigResource, ErrorCode, NodeId, Record, Reply, ResourceKind};

use super::features::raise;
use super::operations::catch_up;
use super::{Cluster, code};

fn placement(partition: i32, replicas: &[NodeId]) -> Placement {
    Placement { topic: "t".to_owned(), partition, replicas: replicas.to_vec() }
}

fn rebalance(plan: Vec<Placement>, at_once: i32) -> OperationAction {
    OperationAction::Rebalance { plan, pace: RebalanceLimits { concurrency: at_once, bytes_per_second: 1_000_000 } }
}

/// Brokers 1 to 4, and a topic whose ten partitions are on 1 and 2.
fn uneven() -> Cluster {
    let mut cluster = Cluster::of(4);
    let assignments = (0..10).map(|partition| (partition, vec![1, 2])).collect();
    cluster.create(NewTopic { assignments, ..NewTopic::new("t", -1, -1) }).unwrap();
    cluster
}

fn moving(cluster: &Cluster) -> usize {
    cluster.image.topic("t").unwrap().partitions.iter().filter(|p| p.is_reassigning()).count()
}

/// The number of throttle settings.
fn limits(cluster: &Cluster) -> usize {
    let of = |kind, name: &str| cluster.image.config(&ConfigResource::new(kind, name)).map_or(0, |values| values.len());
    of(ResourceKind::Topic, "t") + (1..=4).map(|id| of(ResourceKind::Broker, &id.to_string())).sum::<usize>()
}

/// Starts an automatic rebalance of two partitions, one at a time.
fn automatic(cluster: &mut Cluster) -> Result<i64, ApiError> {
    let action = rebalance(vec![placement(0, &[1, 3]), placement(1, &[1, 3])], 1);
    let command = OperationCommand { requester: AUTO_REBALANCE.to_owned(), action, paused: false };
    let Reply::Operation(result) = cluster.run(&Command::Operation { command, validate_only: false }) else {
        panic!("wrong reply")
    };
    result
}

fn setting(cluster: &Cluster, kind: ResourceKind, name: &str, key: &str) -> Option<String> {
    cluster.image.config(&ConfigResource::new(kind, name))?.get(key).map(ToString::to_string)
}

#[test]
fn plan_runs_in_batches() {
    let mut cluster = uneven();
    // Four partitions only change leader, and six are copied.
    let turned = (0..4).map(|partition| placement(partition, &[2, 1]));
    let plan = turned.chain((4..10).map(|partition| placement(partition, &[3, 4]))).collect();
    let id = cluster.operate(rebalance(plan, 4)).unwrap();
    cluster.advance();
    assert_eq!((moving(&cluster), limits(&cluster)), (4, 10));
    assert_eq!(cluster.operation(id).percent(&cluster.image), 40);
    cluster.advance();
    assert_eq!(moving(&cluster), 4, "the next batch waits");
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!(moving(&cluster), 2);
    catch_up(&mut cluster);
    cluster.advance();
    let operation = cluster.operation(id);
    assert_eq!((operation.state, operation.percent(&cluster.image)), (OperationState::Done, 100));
    assert_eq!(operation.kind.to_string(), "rebalance 10 partition(s)");
    assert_eq!((moving(&cluster), limits(&cluster)), (0, 0));
    let topic = cluster.image.topic("t").unwrap().clone();
    assert!(topic.partitions[..4].iter().all(|p| p.replicas[..] == [2, 1] && p.leader == 2));
    assert!(topic.partitions[4..].iter().all(|p| p.replicas[..] == [3, 4] && p.leader == 3));
}

#[test]
fn lost_broker_blocks_only_plans_that_need_it() {
    let mut cluster = uneven();
    cluster.assigned("lost", &[2]);
    cluster.fence(2);
    let id = cluster.operate(rebalance(vec![placement(0, &[2, 1])], 1)).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Planned, "broker 2 may come back");
    cluster.operate(OperationAction::Cancel(id)).unwrap();
    let id = cluster.operate(rebalance((0..10).map(|p| placement(p, &[1])).collect(), 1)).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Done);
    let topic = cluster.image.topic("t").unwrap().clone();
    assert!(topic.partitions.iter().all(|p| p.replicas[..] == [1] && p.leader == 1));
}

#[test]
fn cancellation_reverts_unfinished_moves() {
    let mut cluster = uneven();
    let id = cluster.operate(rebalance((0..10).map(|p| placement(p, &[3, 4])).collect(), 5)).unwrap();
    cluster.advance();
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!(moving(&cluster), 5);
    cluster.operate(OperationAction::Cancel(id)).unwrap();
    let operation = cluster.operation(id);
    assert_eq!((operation.state, operation.percent(&cluster.image)), (OperationState::Cancelled, 50));
    assert_eq!((moving(&cluster), limits(&cluster)), (0, 0));
    let topic = cluster.image.topic("t").unwrap().clone();
    assert!(topic.partitions[5..].iter().all(|p| p.replicas[..] == [1, 2]));
}

#[test]
fn manual_reassignments_override_the_plan() {
    let mut cluster = uneven();
    let id = cluster.operate(rebalance((0..4).map(|p| placement(p, &[3, 4])).collect(), 10)).unwrap();
    cluster.advance();
    assert_eq!(moving(&cluster), 4);
    let manually = |cluster: &mut Cluster, partition, replicas| {
        let partitions = vec![Reassignment { topic: "t".to_owned(), partition, replicas }];
        cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: true });
        cluster.advance();
    };
    manually(&mut cluster, 0, None);
    manually(&mut cluster, 1, Some(vec![2, 3]));
    assert_eq!((moving(&cluster), cluster.operation(id).state), (3, OperationState::Running));
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!((cluster.operation(id).state, limits(&cluster)), (OperationState::Done, 0));
    let topic = cluster.image.topic("t").unwrap().clone();
    let replicas: Vec<Vec<NodeId>> = topic.partitions[..4].iter().map(|p| p.replicas.to_vec()).collect();
    assert_eq!(replicas, [vec![1, 2], vec![2, 3], vec![3, 4], vec![3, 4]]);
    // Cancelling every move ends the operation.
    let id = cluster.operate(rebalance(vec![placement(5, &[3, 4])], 1)).unwrap();
    cluster.advance();
    manually(&mut cluster, 5, None);
    let operation = cluster.operation(id);
    assert_eq!((operation.state, operation.percent(&cluster.image)), (OperationState::Cancelled, 0));
    assert_eq!((moving(&cluster), limits(&cluster)), (0, 0));
}

#[test]
fn move_reverted_to_a_lost_broker_blocks_nothing() {
    let mut cluster = uneven();
    cluster.fence(2);
    let id = cluster.operate(rebalance((0..10).map(|p| placement(p, &[1, 3])).collect(), 2)).unwrap();
    cluster.advance();
    assert_eq!(moving(&cluster), 2);
    let partitions = vec![Reassignment { topic: "t".to_owned(), partition: 0, replicas: None }];
    cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: true });
    for _ in 0..10 {
        catch_up(&mut cluster);
        cluster.advance();
    }
    assert_eq!(cluster.operation(id).state, OperationState::Done);
    let topic = cluster.image.topic("t").unwrap().clone();
    assert_eq!(topic.partitions.iter().filter(|p| p.replicas[..] == [1, 3]).count(), 9);
}

#[test]
fn a_queued_plan_undoes_no_change_of_the_replication_factor() {
    let mut cluster = uneven();
    cluster.operate(rebalance(vec![placement(0, &[1, 2, 3]), placement(1, &[1, 2, 3])], 1)).unwrap();
    cluster.advance();
    for partition in [0, 1] {
        let refusal = cluster.operate(rebalance(vec![placement(partition, &[4, 2])], 1)).unwrap_err();
        assert!(refusal.message.contains("would undo"), "{refusal}");
    }

    let id = cluster.operate(rebalance(vec![placement(0, &[4, 2, 3]), placement(2, &[4, 2])], 1)).unwrap();
    let partitions = vec![Reassignment { topic: "t".to_owned(), partition: 2, replicas: Some(vec![1, 2, 3]) }];
    cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: true });
    for _ in 0..6 {
        catch_up(&mut cluster);
        cluster.advance();
    }

    assert_eq!(cluster.operation(id).state, OperationState::Done);
    assert!(cluster.image.topic("t").unwrap().partitions[..3].iter().all(|it| it.replicas.len() == 3));
}

#[test]
fn a_queued_plan_returns_no_replica_to_a_drained_broker() {
    let mut cluster = uneven();
    let holder = ReplicaLocation { broker: 2, dir: None };
    cluster.operate(OperationAction::Drain { holder, path: String::new(), bytes_per_second: 0 }).unwrap();
    let id = cluster.operate(rebalance(vec![placement(0, &[4, 2])], 1)).unwrap();
    for _ in 0..8 {
        cluster.advance();
        catch_up(&mut cluster);
    }

    assert!(cluster.operation(id).reason.contains("broker 2 is drained"), "{:?}", cluster.operation(id));
    assert!(cluster.image.topic("t").unwrap().partitions.iter().all(|it| !it.replicas.contains(&2)));
}

#[test]
fn a_partition_that_is_added_during_a_move_gets_its_final_replication_factor() {
    let mut cluster = uneven();
    cluster.operate(rebalance(vec![placement(0, &[3, 4])], 1)).unwrap();
    cluster.advance();

    assert_eq!(super::topics::grow(&mut cluster, "t", 11, None), None);
    assert_eq!(cluster.image.partition("t", 10).unwrap().replicas.len(), 2);
}

#[test]
fn plan_overrides_an_earlier_reassignment() {
    let mut cluster = uneven();
    let partitions = vec![Reassignment { topic: "t".to_owned(), partition: 0, replicas: Some(vec![3]) }];
    cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: true });
    // The earlier reassignment can never complete.
    cluster.fence(3);
    let id = cluster.operate(rebalance(vec![placement(0, &[4, 1])], 1)).unwrap();
    cluster.advance();
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Done);
    assert_eq!(cluster.image.topic("t").unwrap().partitions[0].replicas[..], [4, 1]);
}

#[test]
fn topics_and_brokers_can_disappear_during_a_rebalance() {
    let mut cluster = uneven();
    let id = cluster.operate(rebalance(vec![placement(0, &[3, 4])], 1)).unwrap();
    let later = cluster.operate(rebalance(vec![placement(1, &[3, 4])], 1)).unwrap();
    cluster.fence(4);
    cluster.run(&Command::UnregisterBroker { broker: 4 });
    cluster.advance();
    let failed = cluster.operation(id);
    assert_eq!(failed.state, OperationState::Failed, "{failed:?}");
    assert!(failed.reason.starts_with("t-0 cannot move: "), "{}", failed.reason);
    assert_eq!((moving(&cluster), limits(&cluster)), (0, 0));
    cluster.run(&Command::DeleteTopics { topics: vec![TopicRef::Name("t".to_owned())] });
    cluster.advance();
    assert_eq!(cluster.operation(later).state, OperationState::Done);
}

#[test]
fn invalid_plans_are_rejected() {
    let mut cluster = uneven();
    let mut error_code = |action| code(cluster.operate(action));
    assert_eq!(error_code(rebalance(vec![], 1)), Some(ErrorCode::InvalidRequest));
    assert_eq!(error_code(rebalance(vec![placement(0, &[3, 4])], 0)), Some(ErrorCode::InvalidRequest));
    assert_eq!(error_code(rebalance(vec![placement(10, &[3, 4])], 1)), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(error_code(rebalance(vec![placement(0, &[3, 9])], 1)), Some(ErrorCode::InvalidReplicaAssignment));
    let many = vec![placement(0, &[3, 4]); REBALANCED_MAX + 1];
    assert_eq!(error_code(rebalance(many, 1)), Some(ErrorCode::PolicyViolation));
}

#[test]
fn automatic_rebalance_yields_to_operations_and_waits_for_every_broker() {
    let mut cluster = uneven();
    let manual = cluster.operate(rebalance(vec![placement(1, &[3, 4])], 1)).unwrap();
    assert_eq!(code(automatic(&mut cluster)), Some(ErrorCode::InvalidRequest));
    cluster.operate(OperationAction::Cancel(manual)).unwrap();

    let id = automatic(&mut cluster).unwrap();
    cluster.fence(4);
    cluster.advance();
    cluster.heartbeat(4, |_| {});
    cluster.maintenance(ConfigOpKind::Append, "4").unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Planned);

    cluster.maintenance(ConfigOpKind::Subtract, "4").unwrap();
    cluster.advance();
    assert_eq!(moving(&cluster), 1);
}

#[test]
fn a_recreated_topic_is_not_part_of_the_plan() {
    let mut cluster = uneven();
    let id = automatic(&mut cluster).unwrap();
    cluster.advance();
    cluster.run(&Command::DeleteTopics { topics: vec![TopicRef::Name("t".to_owned())] });
    cluster.create(NewTopic { assignments: vec![(0, vec![1, 2, 3])], ..NewTopic::new("t", -1, -1) }).unwrap();

    cluster.advance();
    assert_eq!(cluster.image.topic("t").unwrap().partitions[0].replicas[..], [1, 2, 3]);
    assert_eq!((cluster.operation(id).state, limits(&cluster)), (OperationState::Done, 0));
}

#[test]
fn only_moving_partitions_are_throttled() {
    let mut cluster = uneven();
    let lists = |cluster: &Cluster| {
        let list = |role| setting(cluster, ResourceKind::Topic, "t", &format!("{role}.replication.throttled.replicas"));
        ["leader", "follower"].map(|role| list(role).unwrap_or_default())
    };
    automatic(&mut cluster).unwrap();
    cluster.advance();
    assert_eq!(lists(&cluster), ["0:1,0:3,0:2", "0:3"]);

    // The operation waits for the broker, which must be able to catch up at full speed.
    catch_up(&mut cluster);
    cluster.fence(2);
    cluster.advance();
    assert_eq!((moving(&cluster), lists(&cluster)), (0, [String::new(), String::new()]));
}

#[test]
fn automatic_rebalance_keeps_the_rate_of_an_operator() {
    let mut cluster = uneven();
    let key = "leader.replication.throttled.rate";
    let ops = vec![ConfigOp { key: key.to_owned(), op: ConfigOpKind::Set, value: Some("7".to_owned()) }];
    let change = ConfigChange { resource: ConfigResource::new(ResourceKind::Broker, "1"), ops, replace: false };
    cluster.run(&Command::AlterConfigs { changes: vec![change], validate_only: false });
    let rate = |cluster: &Cluster, broker| setting(cluster, ResourceKind::Broker, broker, key);

    let id = automatic(&mut cluster).unwrap();
    cluster.advance();
    assert_eq!((rate(&cluster, "1").unwrap(), rate(&cluster, "2").unwrap()), ("7".to_owned(), "1000000".to_owned()));
    cluster.operate(OperationAction::Cancel(id)).unwrap();
    assert_eq!((rate(&cluster, "1").unwrap(), limits(&cluster)), ("7".to_owned(), 1));
}

#[test]
fn a_waiting_automatic_rebalance_does_not_block_the_drain_of_a_lost_broker() {
    let mut cluster = uneven();
    let id = automatic(&mut cluster).unwrap();
    cluster.advance();
    cluster.fence(2);
    let holder = ReplicaLocation { broker: 2, dir: None };
    let drain = cluster.operate(OperationAction::Drain { holder, path: String::new(), bytes_per_second: 0 }).unwrap();

    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Cancelled);
    assert_eq!(cluster.operation(drain).state, OperationState::Running);
}

#[test]
fn a_rate_that_the_operator_sets_during_a_rebalance_stays() {
    let mut cluster = uneven();
    let id = cluster.operate(rebalance(vec![placement(0, &[1, 3])], 1)).unwrap();
    cluster.advance();

    let key = "leader.replication.throttled.rate";
    cluster.image.apply(&Record::config(ConfigResource::new(ResourceKind::Broker, "1"), key, Some("7".to_owned())));
    cluster.run(&Command::DeleteTopics { topics: vec![TopicRef::Name("t".to_owned())] });
    cluster.operate(OperationAction::Cancel(id)).unwrap();

    assert_eq!(setting(&cluster, ResourceKind::Broker, "1", key).unwrap(), "7");
    assert_eq!((limits(&cluster), cluster.image.documents().bytes()), (1, 0));
}

#[test]
fn a_rebalance_that_spans_the_upgrade_removes_its_throttles() {
    let mut cluster = uneven();
    cluster.image.apply(&Record::FeatureLevel { name: MILLRACE_VERSION.to_owned(), level: SAVED_THROTTLES - 1 });
    let id = cluster.operate(rebalance(vec![placement(0, &[1, 3])], 1)).unwrap();
    cluster.advance();
    assert_eq!((limits(&cluster), cluster.image.documents().bytes()), (10, 0));

    raise(&mut cluster, SAVED_THROTTLES).unwrap();
    cluster.operate(OperationAction::Cancel(id)).unwrap();
    assert_eq!((limits(&cluster), cluster.image.documents().bytes()), (0, 0));
}

#[test]
fn the_upgrade_keeps_a_rate_that_is_not_the_operations() {
    let mut cluster = uneven();
    cluster.image.apply(&Record::FeatureLevel { name: MILLRACE_VERSION.to_owned(), level: SAVED_THROTTLES - 1 });
    let id = cluster.operate(rebalance(vec![placement(0, &[1, 3])], 1)).unwrap();
    cluster.advance();

    let key = "leader.replication.throttled.rate";
    cluster.image.apply(&Record::config(ConfigResource::new(ResourceKind::Broker, "1"), key, Some("7".to_owned())));
    raise(&mut cluster, SAVED_THROTTLES).unwrap();
    cluster.operate(OperationAction::Cancel(id)).unwrap();
    assert_eq!(setting(&cluster, ResourceKind::Broker, "1", key).unwrap(), "7");
}

#[test]
fn a_rebalance_is_throttled_again_after_a_drain_has_passed_it() {
    let mut cluster = uneven();
    cluster.assigned("offline", &[4]);
    cluster.fence(4);
    let holder = ReplicaLocation { broker: 4, dir: None };
    let drain = cluster.operate(OperationAction::Drain { holder, path: String::new(), bytes_per_second: 7 }).unwrap();
    cluster.advance();

    let id = cluster.operate(rebalance(vec![placement(0, &[1, 3]), placement(1, &[1, 3])], 1)).unwrap();
    cluster.advance();
    let rate = |cluster: &Cluster| setting(cluster, ResourceKind::Broker, "1", "leader.replication.throttled.rate");
    assert_eq!(rate(&cluster).unwrap(), "1000000");

    cluster.operate(OperationAction::Pause(id)).unwrap();
    cluster.heartbeat(4, |_| {});
    cluster.advance();
    assert_eq!(rate(&cluster).unwrap(), "7");

    cluster.operate(OperationAction::Cancel(drain)).unwrap();
    assert_eq!(rate(&cluster), None);
    cluster.operate(OperationAction::Resume(id)).unwrap();
    cluster.advance();
    assert_eq!(rate(&cluster).unwrap(), "1000000");
}

#[test]
fn automatic_rebalance_keeps_the_rate_of_the_cluster() {
    let mut cluster = uneven();
    let key = "leader.replication.throttled.rate";
    cluster.image.apply(&Record::config(ConfigResource::new(ResourceKind::Broker, ""), key, Some("7".to_owned())));

    automatic(&mut cluster).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!((moving(&cluster), setting(&cluster, ResourceKind::Broker, "1", key)), (1, None));
}

#[test]
fn a_full_target_fails_the_rebalance_after_its_other_moves() {
    for has_begun in [false, true] {
        let mut cluster = uneven();
        let id = cluster.operate(rebalance(vec![placement(0, &[1, 3]), placement(1, &[1, 4])], 1)).unwrap();
        if has_begun {
            cluster.advance();
        }

        let dirs = cluster.image.broker(3).unwrap().dirs.to_vec();
        cluster.sessions.set_full_dirs(3, &dirs);
        cluster.advance();
        let moved = cluster.image.partition("t", 1).unwrap();
        let epochs = IsrChange {
            leader_epoch: moved.leader_epoch,
            partition_epoch: moved.partition_epoch,
            ..cluster.isr_change("t", &[1, 2, 4])
        };
        cluster.alter_partition(1, IsrChange { partition: 1, ..epochs }).unwrap();
        cluster.advance();

        let failed = cluster.operation(id);
        assert!(failed.reason.starts_with("t-0 cannot move: broker 3 is full"), "{failed:?}");
        assert_eq!(cluster.image.partition("t", 1).unwrap().replicas[..], [1, 4]);
        assert_eq!((moving(&cluster), limits(&cluster)), (0, 0));
    }
}

#[test]
fn a_lower_replication_factor_fails_if_a_full_replica_stays() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 2, 3]);
    cluster.alter_partition(1, cluster.isr_change("t", &[1, 3])).unwrap();
    let id = cluster.operate(rebalance(vec![placement(0, &[1, 2])], 1)).unwrap();
    cluster.advance();
    assert!(cluster.partition("t").is_reassigning());

    let dirs = cluster.image.broker(2).unwrap().dirs.to_vec();
    cluster.sessions.set_full_dirs(2, &dirs);
    cluster.advance();
    assert!(cluster.operation(id).reason.starts_with("t-0 cannot move: broker 2 is full"));
    assert_eq!(cluster.partition("t").replicas[..], [1, 2, 3]);
}
