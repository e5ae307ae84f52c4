//! Draining brokers and log directories.

use millrace_metadata::command::{DirAssignment, NewTopic, Reassignment};
use millrace_metadata::operation::{OperationAction, OperationState, Placement, RebalanceLimits, ReplicaLocation};
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{Command, ConfigResource, DirId, ErrorCode, NodeId, Record, ResourceKind};

use super::operations::{catch_up, create, id};
use super::{Cluster, code, registration};
use crate::{Draft, balance_leaders};

const RATE: &str = "leader.replication.throttled.rate";

fn rate(cluster: &Cluster, broker: NodeId) -> Option<String> {
    cluster.image.broker_config(broker)?.get(RATE).map(ToString::to_string)
}

fn drain(broker: NodeId) -> OperationAction {
    OperationAction::Drain {
        holder: ReplicaLocation { broker, dir: None },
        path: String::new(),
        bytes_per_second: 1_000,
    }
}

#[test]
fn drain_moves_replicas_in_batches_and_blocks_new_ones() {
    let mut cluster = Cluster::of(4);
    cluster.create(NewTopic::new("t", 25, 2)).unwrap();
    let on = |cluster: &Cluster, broker| {
        let topics = cluster.image.topics().flat_map(|t| t.partitions.clone()).collect::<Vec<_>>();
        topics.into_iter().filter(|p| p.replicas.contains(&broker)).count()
    };
    let held = on(&cluster, 2);
    assert!(held > 10, "{held}");
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();
    let moving = |cluster: &Cluster| {
        let topic = cluster.image.topic("t").unwrap();
        topic.partitions.iter().filter(|p| p.is_reassigning()).count()
    };
    assert_eq!(moving(&cluster), 10);
    cluster.advance();
    assert_eq!(moving(&cluster), 10, "the next batch waits");
    for _ in 0..10 {
        catch_up(&mut cluster);
        cluster.advance();
    }
    assert_eq!((on(&cluster, 2), cluster.operation(operation).state), (0, OperationState::Done));
    cluster.create(NewTopic::new("u", 9, 3)).unwrap();
    assert_eq!(on(&cluster, 2), 0);
    cluster.operate(OperationAction::Undrain(ReplicaLocation { broker: 2, dir: None })).unwrap();
    cluster.create(NewTopic::new("v", 9, 3)).unwrap();
    assert!(on(&cluster, 2) > 0);
}

#[test]
fn impossible_drain_is_rejected_or_fails() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 3]);
    let operation = cluster.operate(drain(3)).unwrap();
    cluster.assigned("a", &[1, 2, 3]);
    assert!(cluster.operate(drain(1)).unwrap_err().message.contains("a-0 has 3 replica(s), and no other broker"));
    cluster.advance();
    cluster.advance();
    let failed = cluster.operation(operation);
    assert_eq!((failed.state, &*failed.reason), (OperationState::Failed, "a-0 finds no other broker with room for it"));
    assert!(cluster.image.drained().is_empty());
    assert_eq!(cluster.partition("t").replicas[..], [1, 3]);
    assert_eq!(code(cluster.operate(drain(9))), Some(ErrorCode::BrokerIdNotRegistered));
}

#[test]
fn drain_ignores_its_fenced_broker_but_waits_for_others() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 2]);
    cluster.set("t", "min.insync.replicas", "2");
    cluster.fence(2);
    cluster.fence(4);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Planned, "broker 4 may come back");
    cluster.heartbeat(4, |_| {});
    cluster.advance();
    cluster.advance();
    assert!(cluster.partition("t").is_reassigning());
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    assert!(!cluster.partition("t").replicas.contains(&2));
}

#[test]
fn drain_moves_leaderships_only_at_its_start_and_end() {
    let mut cluster = Cluster::of(4);
    cluster.create(NewTopic::new("t", 24, 3)).unwrap();
    let leaders = |cluster: &Cluster| -> Vec<NodeId> {
        cluster.image.topic("t").unwrap().partitions.iter().map(|p| p.leader).collect()
    };
    let before = leaders(&cluster);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    let after = leaders(&cluster);
    assert!(before.iter().zip(&after).all(|(before, after)| *after != 2 && (before == after || *before == 2)));
    for _ in 0..20 {
        cluster.advance();
        if cluster.operation(operation).state == OperationState::Done {
            break;
        }
        catch_up(&mut cluster);
        let mut draft = Draft::new(cluster.image.clone());
        balance_leaders(&mut draft, &cluster.defaults);
        cluster.commit_records(draft.into_records());
        assert_eq!(leaders(&cluster), after);
    }
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
}

#[test]
fn replacement_broker_gets_a_fair_share_of_leaders() {
    let mut cluster = Cluster::of(3);
    cluster.create(NewTopic::new("t", 24, 3)).unwrap();
    cluster.join(4, None);
    let operation = cluster.operate(drain(2)).unwrap();
    for _ in 0..10 {
        cluster.advance();
        catch_up(&mut cluster);
    }
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    let topic = cluster.image.topic("t").unwrap();
    let leaders = |broker| topic.partitions.iter().filter(|p| p.leader == broker && p.replicas[0] == broker).count();
    assert_eq!([1, 3, 4].map(leaders), [8, 8, 8]);
}

#[test]
fn drain_evens_out_more_leaders_than_one_step_may_change() {
    let mut cluster = Cluster::of(3);
    let assignments = (0..3000).map(|partition| (partition, vec![1, 2])).collect();
    cluster.create(NewTopic { assignments, ..NewTopic::new("t", -1, -1) }).unwrap();
    let operation = cluster.operate(drain(3)).unwrap();
    for expected in [OperationState::Running, OperationState::Running, OperationState::Done] {
        cluster.advance();
        assert_eq!(cluster.operation(operation).state, expected);
    }
    assert_eq!(cluster.image.topic("t").unwrap().partitions.iter().filter(|p| p.leader == 2).count(), 1500);
}

#[test]
fn drained_broker_leads_again_only_after_a_cancellation() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[2, 1, 3]);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    assert_eq!(cluster.partition("t").leader, 1);
    cluster.fence(1);
    assert_eq!(cluster.partition("t").leader, 3);
    cluster.operate(OperationAction::Cancel(operation)).unwrap();
    assert_eq!(cluster.partition("t").leader, 2);
}

#[test]
fn drain_avoids_full_brokers() {
    let mut cluster = Cluster::of(4);
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names.iter() {
        cluster.assigned(name, &[1, 2]);
    }
    let full = |cluster: &mut Cluster, id: NodeId| {
        let dirs = cluster.image.broker(id).unwrap().dirs.to_vec();
        cluster.sessions.set_full_dirs(id, &dirs);
    };
    full(&mut cluster, 3);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();
    assert!(names.iter().all(|name| cluster.partition(name).adding[..] == [4]));
    // The target's disk fills up before the moves complete.
    full(&mut cluster, 4);
    cluster.advance();
    let failed = cluster.operation(operation);
    assert_eq!((failed.state, &*failed.reason), (OperationState::Failed, "a-0 finds no other broker with room for it"));
    assert!(names.iter().all(|name| !cluster.partition(name).is_reassigning()));
}

#[test]
fn repairing_rebalance_overtakes_a_drain() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[2, 1, 3]);
    let drained = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.partition("t").adding[..], [4]);
    cluster.lose(3);
    cluster.join(5, None);
    cluster.advance();
    let replicas = vec![1, 4, 5];
    let plan = vec![Placement { topic: "t".to_owned(), partition: 0, replicas: replicas.clone() }];
    let pace = RebalanceLimits { concurrency: 1, bytes_per_second: 0 };
    let rebalance = cluster.operate(OperationAction::Rebalance { plan, pace }).unwrap();
    for _ in 0..10 {
        cluster.advance();
        catch_up(&mut cluster);
    }
    assert_eq!(cluster.partition("t").replicas[..], replicas);
    for operation in [rebalance, drained] {
        assert_eq!(cluster.operation(operation).state, OperationState::Done);
    }
}

#[test]
fn drain_redirects_moves_from_a_lost_target() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 2]);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.partition("t").adding[..], [3]);
    cluster.lose(3);
    cluster.join(4, None);
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.partition("t").adding[..], [4]);
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
}

#[test]
fn rack_awareness_does_not_select_a_drained_broker() {
    let mut cluster = Cluster::empty();
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b")] {
        cluster.join(id, Some(rack));
    }
    let operation = cluster.operate(drain(3)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    cluster.create(NewTopic::new("two", 4, 2)).unwrap();
    cluster.create(NewTopic::new("three", 1, 3)).unwrap();
    let two = cluster.image.topic("two").unwrap().clone();
    assert!(two.partitions.iter().all(|p| !p.replicas.contains(&3)), "{two:?}");
    assert_eq!(cluster.partition("three").replicas.last(), Some(&3), "no other broker is left");
}

#[test]
fn directory_drain_is_left_to_the_broker_and_can_be_paused() {
    let mut cluster = Cluster::of(1);
    let (old, new) = (cluster.image.broker(1).unwrap().dirs[0], DirId([9; 16]));
    cluster.assigned("t", &[1]);
    let holder = ReplicaLocation { broker: 1, dir: Some(old) };
    let action = || OperationAction::Drain { holder, path: "/a".to_owned(), bytes_per_second: 5 };
    assert!(cluster.operate(action()).unwrap_err().message.contains("no other directory for the replicas in /a"));
    cluster.register(BrokerRegistration { dirs: vec![old, new], ..registration(1, 2) }, false).unwrap();
    cluster.heartbeat(1, |_| {});
    let operation = cluster.operate(action()).unwrap();
    cluster.advance();
    assert!(cluster.image.drained().contains(&holder));
    assert_eq!(cluster.operation(operation).kind.to_string(), "drain /a of broker 1");
    cluster.operate(OperationAction::Pause(operation)).unwrap();
    cluster.advance();
    assert!(cluster.image.drained().is_empty(), "the broker starts no further move");
    cluster.operate(OperationAction::Resume(operation)).unwrap();
    cluster.advance();
    assert!(cluster.image.drained().contains(&holder));
    assert_eq!((cluster.operation(operation).percent(&cluster.image), cluster.operation(operation).replicas), (0, 1));
    let partitions = vec![(cluster.image.topic_id("t").unwrap(), 0)];
    let dirs = vec![DirAssignment { dir: new, partitions }];
    cluster.run(&Command::AssignReplicasToDirs { broker: 1, broker_epoch: cluster.epoch(1), dirs });
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    assert!(cluster.image.drained().contains(&holder), "it stays drained until it is undrained");
    cluster.operate(OperationAction::Undrain(holder)).unwrap();
    assert!(cluster.image.drained().is_empty());
}

#[test]
fn unregistering_a_broker_removes_its_directory_throttle() {
    let mut cluster = Cluster::of(2);
    let (old, new) = (cluster.image.broker(2).unwrap().dirs[0], DirId([9; 16]));
    cluster.register(BrokerRegistration { dirs: vec![old, new], ..registration(2, 2) }, false).unwrap();
    cluster.heartbeat(2, |_| {});
    let holder = ReplicaLocation { broker: 2, dir: Some(old) };
    cluster.operate(OperationAction::Drain { holder, path: "/a".to_owned(), bytes_per_second: 5 }).unwrap();
    cluster.advance();
    assert_eq!(cluster.image.broker_config(2).unwrap().len(), 1);
    cluster.lose(2);
    assert!(cluster.image.broker_config(2).is_none_or(|values| values.is_empty()));
}

#[test]
fn two_lost_brokers_are_drained_together() {
    let mut cluster = Cluster::of(5);
    cluster.assigned("t", &[3, 1, 2]);
    cluster.fence(2);
    cluster.fence(3);
    let first = cluster.operate(drain(3)).unwrap();
    cluster.advance();
    assert_eq!(cluster.operation(first).state, OperationState::Planned, "broker 2 may return");

    let second = cluster.operate(drain(2)).unwrap();
    for _ in 0..10 {
        cluster.advance();
        catch_up(&mut cluster);
    }
    let mut replicas = cluster.partition("t").replicas.to_vec();
    replicas.sort_unstable();
    assert_eq!(replicas, [1, 4, 5]);
    assert_eq!([first, second].map(|id| cluster.operation(id).state), [OperationState::Done; 2]);
}

#[test]
fn one_spare_broker_replaces_one_of_two_lost_ones() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 2, 3]);
    cluster.fence(2);
    cluster.fence(3);
    let operations = [3, 2].map(|id| cluster.operate(drain(id)).unwrap());
    for _ in 0..10 {
        cluster.advance();
        catch_up(&mut cluster);
    }

    assert_eq!(cluster.partition("t").isr[..], [1, 4]);
    assert_eq!(operations.map(|id| cluster.operation(id).state), [OperationState::Done, OperationState::Failed]);
    assert!(cluster.operation(operations[1]).reason.ends_with("run `millrace broker undrain 2`"));
}

#[test]
fn a_drain_cancels_another_tools_move_to_a_full_broker() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 4]);
    let partitions = vec![Reassignment { topic: "t".to_owned(), partition: 0, replicas: Some(vec![2, 4]) }];
    cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: false });
    let dirs = cluster.image.broker(2).unwrap().dirs.to_vec();
    cluster.sessions.set_full_dirs(2, &dirs);
    cluster.fence(4);

    cluster.operate(drain(4)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!((&cluster.partition("t").adding[..], &cluster.partition("t").removing[..]), (&[3][..], &[4][..]));
}

#[test]
fn a_move_ends_when_one_directory_of_its_target_fills() {
    let mut cluster = Cluster::of(3);
    let dirs = vec![cluster.image.broker(3).unwrap().dirs[0], DirId([9; 16])];
    cluster.register(BrokerRegistration { dirs: dirs.clone(), ..registration(3, 2) }, false).unwrap();
    cluster.heartbeat(3, |_| {});
    cluster.assigned("t", &[1, 2]);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();

    let partitions = vec![(cluster.image.topic_id("t").unwrap(), 0)];
    let assignment = vec![DirAssignment { dir: dirs[1], partitions }];
    cluster.run(&Command::AssignReplicasToDirs { broker: 3, broker_epoch: cluster.epoch(3), dirs: assignment });
    cluster.sessions.set_full_dirs(3, &dirs[..1]);
    cluster.advance();
    assert_eq!(cluster.partition("t").adding[..], [3]);

    cluster.sessions.set_full_dirs(3, &dirs[1..]);
    cluster.advance();
    assert_eq!(cluster.operation(operation).state, OperationState::Failed);
    assert_eq!(cluster.partition("t").replicas[..], [1, 2]);
}

#[test]
fn a_partition_that_fills_every_target_tries_each_once() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 2]);
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();

    for _ in 0..2 {
        let target = cluster.partition("t").adding[0];
        let dirs = cluster.image.broker(target).unwrap().dirs.to_vec();
        cluster.sessions.set_full_dirs(target, &dirs);
        cluster.advance();
        cluster.sessions.set_full_dirs(target, &[]);
    }
    assert_eq!(cluster.operation(operation).state, OperationState::Failed);
}

#[test]
fn a_drain_fails_if_its_broker_is_unregistered_with_replicas() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 2]);
    let id = cluster.operate(drain(2)).unwrap();
    cluster.lose(2);
    cluster.advance();
    assert_eq!(cluster.operation(id).state, OperationState::Failed);
}

#[test]
fn a_replica_that_stays_behind_stops_no_move() {
    let plan = vec![Placement { topic: "t".to_owned(), partition: 0, replicas: vec![1, 2, 4] }];
    let rebalance = OperationAction::Rebalance { plan, pace: RebalanceLimits { concurrency: 1, bytes_per_second: 0 } };

    for (action, is_lost) in [(drain(3), true), (drain(3), false), (rebalance, false)] {
        let mut cluster = Cluster::of(4);
        cluster.assigned("t", &[1, 2, 3]);
        cluster.alter_partition(1, cluster.isr_change("t", &[1, 3])).unwrap();
        if is_lost {
            cluster.fence(3);
        }

        let operation = cluster.operate(action).unwrap();
        cluster.advance();
        cluster.advance();
        assert_eq!(cluster.partition("t").adding[..], [4]);

        let isr = if is_lost { &[1, 4][..] } else { &[1, 3, 4] };
        cluster.alter_partition(1, cluster.isr_change("t", isr)).unwrap();
        cluster.advance();
        assert_eq!(cluster.partition("t").isr[..], [1, 4]);
        assert_eq!(cluster.operation(operation).state, OperationState::Done);
    }
}

#[test]
fn a_drain_of_offline_partitions_blocks_no_later_one_behind_a_rollout() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("offline", &[4]);
    cluster.fence(4);
    cluster.operate(drain(4)).unwrap();
    cluster.advance();

    cluster.assigned("t", &[1, 3]);
    cluster.fence(3);
    cluster.run(&create("c", "num.partitions=2"));
    cluster.operate(OperationAction::Apply(id(1))).unwrap();
    cluster.operate(drain(3)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(cluster.partition("t").adding[..], [2]);
}

#[test]
fn a_move_is_throttled_again_when_its_source_returns() {
    let mut cluster = Cluster::of(2);
    cluster.assigned("t", &[2]);
    cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();

    cluster.fence(2);
    cluster.advance();
    assert_eq!(rate(&cluster, 2), None);

    cluster.heartbeat(2, |_| {});
    cluster.advance();
    assert_eq!((cluster.partition("t").leader, rate(&cluster, 2).as_deref()), (2, Some("1000")));
}

#[test]
fn a_rate_that_the_operator_sets_during_a_drain_stays() {
    let mut cluster = Cluster::of(4);
    for number in 0..25 {
        cluster.assigned(&format!("t{number}"), &[1, 2]);
    }
    let operation = cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();

    let set = |cluster: &mut Cluster, broker: &str, rate: Option<&str>| {
        let resource = ConfigResource::new(ResourceKind::Broker, broker);
        cluster.image.apply(&Record::config(resource, RATE, rate.map(str::to_owned)));
    };
    set(&mut cluster, "1", Some("9000"));
    set(&mut cluster, "3", None);
    catch_up(&mut cluster);
    cluster.advance();
    assert_eq!([1, 3, 4].map(|id| rate(&cluster, id).unwrap()), ["9000", "1000", "1000"]);

    for _ in 0..10 {
        catch_up(&mut cluster);
        cluster.advance();
    }
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    assert_eq!([1, 3, 4].map(|id| rate(&cluster, id)), [Some("9000".to_owned()), None, None]);
}

#[test]
fn a_broker_that_is_unregistered_during_a_drain_keeps_its_own_rate() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 2]);
    cluster.image.apply(&Record::config(ConfigResource::new(ResourceKind::Broker, "4"), RATE, Some("7".to_owned())));
    cluster.operate(drain(2)).unwrap();
    cluster.advance();
    cluster.advance();
    assert_eq!(rate(&cluster, 4).unwrap(), "1000");

    cluster.lose(4);
    assert_eq!((rate(&cluster, 4).unwrap(), cluster.image.broker_config(4).unwrap().len()), ("7".to_owned(), 1));
}

#[test]
fn a_drain_cancels_a_reassignment_that_awaits_its_lost_broker() {
    let mut cluster = Cluster::of(4);
    cluster.assigned("t", &[1, 2, 4]);
    cluster.fence(4);
    let partitions = vec![Reassignment { topic: "t".to_owned(), partition: 0, replicas: Some(vec![1, 4]) }];
    cluster.run(&Command::AlterPartitionReassignments { partitions, allow_rf_change: true });
    assert!(cluster.partition("t").is_reassigning());

    let operation = cluster.operate(drain(4)).unwrap();
    for _ in 0..10 {
        cluster.advance();
        catch_up(&mut cluster);
    }
    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    assert!(!cluster.partition("t").replicas.contains(&4));
}

#[test]
fn a_drain_also_replaces_an_unregistered_broker() {
    let mut cluster = Cluster::of(5);
    cluster.assigned("t", &[1, 2, 3]);
    cluster.lose(3);
    let operation = cluster.operate(drain(2)).unwrap();
    for _ in 0..10 {
        cluster.advance();
        cluster.advance();
        catch_up(&mut cluster);
    }

    assert_eq!(cluster.operation(operation).state, OperationState::Done);
    assert!([1, 4, 5].iter().all(|id| cluster.partition("t").isr.contains(id)));
}
