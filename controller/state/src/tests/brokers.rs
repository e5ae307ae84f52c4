//! Broker lifecycle, features and producer ids.

use millrace_metadata::command::{
    FeatureChange, FeatureChangeKind, HeartbeatState, IsrState, NewTopic, ProducerIdBlock,
};
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{ApiError, Command, DirId, ErrorCode, NodeId, Reply, features};

use super::{Cluster, code, registration};
use crate::{Draft, Session, Sessions, balance_leaders};

fn heartbeat_state(reply: Reply) -> HeartbeatState {
    let Reply::BrokerHeartbeat(result) = reply else { panic!("wrong reply") };
    result.unwrap()
}

/// Proposes an ISR as the leader of the topic's partition 0.
fn propose(cluster: &mut Cluster, topic: &str, isr: &[NodeId]) -> Result<IsrState, ApiError> {
    let (leader, change) = (cluster.partition(topic).leader, cluster.isr_change(topic, isr));
    cluster.alter_partition(leader, change)
}

#[test]
fn a_broker_is_fenced_until_it_has_caught_up() {
    let mut cluster = Cluster::empty();
    cluster.register(registration(1, 1), false).unwrap();
    assert!(cluster.image.broker(1).unwrap().fenced);
    let registered_at = cluster.image.broker(1).unwrap().registered_at;
    let state = heartbeat_state(cluster.heartbeat(1, |b| b.applied = registered_at - 1));
    assert_eq!((state.caught_up, state.fenced), (false, true));
    let state = heartbeat_state(cluster.heartbeat(1, |b| b.want_fence = true));
    assert_eq!((state.caught_up, state.fenced), (true, true));
    let state = heartbeat_state(cluster.heartbeat(1, |_| {}));
    assert_eq!((state.caught_up, state.fenced), (true, false));
    assert!(!cluster.image.broker(1).unwrap().fenced);
}

#[test]
fn the_same_incarnation_keeps_its_state_and_a_new_one_starts_fenced() {
    let mut cluster = Cluster::of(1);
    cluster.create(NewTopic::new("a", 1, 1)).unwrap();
    let epoch = cluster.epoch(1);
    assert_eq!(cluster.register(registration(1, 1), false), Ok(epoch));
    assert!(!cluster.image.broker(1).unwrap().fenced);
    let next = cluster.register(registration(1, 2), false).unwrap();
    assert!(next > epoch);
    assert!(cluster.image.broker(1).unwrap().fenced);
    assert_eq!(cluster.partition("a").leader, -1);
    // The last in-sync replica has all committed records, so it leads again.
    let leader_epoch = cluster.partition("a").leader_epoch;
    heartbeat_state(cluster.heartbeat(1, |_| {}));
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, &partition.isr[..], partition.recovering), (1, &[1][..], false));
    assert_eq!(partition.leader_epoch, leader_epoch + 1);
}

#[test]
fn last_known_leader_recovers_after_an_unclean_shutdown() {
    let mut cluster = Cluster::of(1);
    cluster.create(NewTopic::new("a", 1, 1)).unwrap();
    cluster.register(registration(1, 2), true).unwrap();
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, partition.isr.len(), partition.elr.len()), (-1, 0, 0));
    assert_eq!(partition.last_known_elr[..], [1]);
    heartbeat_state(cluster.heartbeat(1, |_| {}));
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, &partition.isr[..], partition.recovering), (1, &[1][..], true));
    assert!(partition.last_known_elr.is_empty());
}

#[test]
fn invalid_registrations_are_rejected() {
    use ErrorCode::*;
    let mut cluster = Cluster::of(1);
    let base = || registration(2, 1);
    let zero = BrokerRegistration { dirs: vec![DirId::UNASSIGNED], ..base() };
    let twice = BrokerRegistration { dirs: vec![DirId([7; 16]); 2], ..base() };
    let foreign = BrokerRegistration { dirs: registration(1, 1).dirs, ..base() };
    for bad in [BrokerRegistration { dirs: Vec::new(), ..base() }, zero, twice, foreign] {
        assert_eq!(code(cluster.register(bad, false)), Some(InvalidRegistration));
    }
    let old = BrokerRegistration { features: Vec::new(), ..base() };
    assert_eq!(code(cluster.register(old, false)), Some(UnsupportedVersion));
    let elsewhere = Command::RegisterBroker { cluster_id: "x".into(), registration: base(), unclean: false };
    let Reply::RegisterBroker(refused) = cluster.run(&elsewhere) else { panic!() };
    assert_eq!(code(refused), Some(InconsistentClusterId));
    // A live broker already has this id.
    let session = Session { broker_epoch: cluster.epoch(1), last_heartbeat_ms: cluster.now_ms, applied: 0 };
    cluster.sessions.record_heartbeat(1, session);
    assert_eq!(code(cluster.register(registration(1, 2), false)), Some(DuplicateBrokerRegistration));
    cluster.now_ms += 9000;
    assert!(cluster.register(registration(1, 2), false).is_ok());
}

#[test]
fn stale_broker_epochs_are_rejected() {
    let mut cluster = Cluster::of(1);
    let stale = cluster.epoch(1);
    cluster.register(registration(1, 2), false).unwrap();
    let Reply::BrokerHeartbeat(refused) = cluster.heartbeat(1, |b| b.broker_epoch = stale) else { panic!() };
    assert_eq!(code(refused), Some(ErrorCode::StaleBrokerEpoch));
    let Reply::AllocateProducerIds(refused) =
        cluster.run(&Command::AllocateProducerIds { broker: 1, broker_epoch: stale })
    else {
        panic!()
    };
    assert_eq!(code(refused), Some(ErrorCode::StaleBrokerEpoch));
}

#[test]
fn broker_epochs_are_never_reused() {
    let mut cluster = Cluster::of(1);
    let epoch = cluster.epoch(1);
    cluster.run(&Command::UnregisterBroker { broker: 1 });
    assert_eq!(cluster.image.brokers().count(), 0);
    assert!(cluster.register(registration(1, 1), false).unwrap() > epoch);
    let Reply::UnregisterBroker(refused) = cluster.run(&Command::UnregisterBroker { broker: 5 }) else { panic!() };
    assert_eq!(code(refused), Some(ErrorCode::BrokerIdNotRegistered));
}

#[test]
fn controlled_shutdown_moves_leaderships_first() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("a", &[1, 2, 3]);
    let stop = |b: &mut millrace_metadata::command::Heartbeat| b.want_shutdown = true;
    let at = cluster.image.index;
    let state = heartbeat_state(cluster.heartbeat(1, stop));
    assert!(!state.should_shutdown && !state.fenced);
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, &partition.isr[..]), (2, &[2, 3][..]));
    // Not every broker has applied the leader change yet.
    let behind = Session { broker_epoch: 0, last_heartbeat_ms: cluster.now_ms, applied: at };
    let ahead = Session { applied: cluster.image.index, ..behind };
    cluster.sessions.record_heartbeat(2, ahead);
    cluster.sessions.record_heartbeat(3, behind);
    assert!(!heartbeat_state(cluster.heartbeat(1, stop)).should_shutdown);
    cluster.sessions.record_heartbeat(3, ahead);
    // Later metadata changes do not delay the shutdown.
    cluster.create(NewTopic::new("b", 1, 1)).unwrap();
    let state = heartbeat_state(cluster.heartbeat(1, stop));
    assert!(state.should_shutdown && state.fenced);
    assert!(cluster.image.broker(1).unwrap().fenced);
}

#[test]
fn failed_directory_affects_only_its_replicas() {
    let mut cluster = Cluster::of(2);
    let dirs = vec![DirId([21; 16]), DirId([22; 16])];
    cluster.register(BrokerRegistration { dirs: dirs.clone(), ..registration(3, 1) }, false).unwrap();
    heartbeat_state(cluster.heartbeat(3, |_| {}));
    cluster.assigned("a", &[3, 1]);
    cluster.assigned("b", &[3, 2]);
    // With two directories the broker chooses.
    assert_eq!(cluster.partition("a").dirs[0], DirId::UNASSIGNED);
    let partition = |cluster: &Cluster, name| vec![(cluster.image.topic_id(name).unwrap(), 0)];
    let assign = |dir, partitions| millrace_metadata::command::DirAssignment { dir, partitions };
    let command = Command::AssignReplicasToDirs {
        broker: 3,
        broker_epoch: cluster.epoch(3),
        dirs: vec![assign(dirs[0], partition(&cluster, "a")), assign(dirs[1], partition(&cluster, "b"))],
    };
    cluster.run(&command);
    assert_eq!(cluster.partition("a").dir_of(3), Some(dirs[0]));
    heartbeat_state(cluster.heartbeat(3, |b| b.offline_dirs = vec![dirs[0]]));
    assert_eq!(cluster.image.broker(3).unwrap().dirs, [dirs[1]]);
    assert_eq!((cluster.partition("a").leader, cluster.partition("b").leader), (1, 3));
    assert!(!cluster.partition("a").isr.contains(&3));
    // The leader may still consider the replica caught up.
    assert_eq!(code(propose(&mut cluster, "a", &[1, 3])), Some(ErrorCode::IneligibleReplica));
}

#[test]
fn replica_on_a_full_disk_leads_only_as_a_last_resort() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("a", &[1, 2, 3]);
    cluster.assigned("alone", &[1]);
    let dirs = |id| registration(id, 1).dirs;
    let lead = |cluster: &Cluster| (cluster.partition("a").leader, cluster.partition("a").isr.to_vec());
    let balance = |cluster: &mut Cluster| {
        let mut draft = Draft::new(cluster.image.clone()).with_full_dirs(&cluster.sessions);
        balance_leaders(&mut draft, &cluster.defaults);
        cluster.commit_records(draft.into_records());
    };
    let full = |cluster: &mut Cluster, id, dirs: Vec<DirId>| {
        heartbeat_state(cluster.heartbeat(id, |b| b.full_dirs = dirs.clone()));
        cluster.sessions.set_full_dirs(id, &dirs);
    };
    full(&mut cluster, 1, dirs(1));
    assert_eq!((lead(&cluster), cluster.partition("alone").leader), ((2, vec![2, 3]), 1));
    // The replica is caught up while nothing is written, but it would block the next write.
    let before = cluster.log.len();
    assert_eq!(code(propose(&mut cluster, "a", &[2, 3, 1])), Some(ErrorCode::IneligibleReplica));
    assert_eq!(cluster.log.len(), before, "the leader proposes it every few seconds");
    balance(&mut cluster);
    assert_eq!(lead(&cluster).0, 2, "the preferred leader's disk is full");
    full(&mut cluster, 1, vec![]);
    assert_eq!(propose(&mut cluster, "a", &[2, 3, 1]).unwrap().isr[..], [2, 3, 1]);
    balance(&mut cluster);
    assert_eq!(lead(&cluster), (1, vec![2, 3, 1]));
    // When every disk is full, the current leader stays.
    for (id, isr) in [(2, vec![3, 1]), (3, vec![1]), (1, vec![1])] {
        full(&mut cluster, id, dirs(id));
        assert_eq!(lead(&cluster), (1, isr));
    }
}

#[test]
fn elr_cannot_be_disabled_while_an_isr_is_empty() {
    use FeatureChangeKind::SafeDowngrade;
    let elr = features::ELIGIBLE_LEADER_REPLICAS;
    let mut cluster = Cluster::of(2);
    cluster.assigned("a", &[1, 2]);
    cluster.set("a", "min.insync.replicas", "2");
    cluster.fence(1);
    cluster.fence(2);
    assert_eq!(update(&mut cluster, elr, 0, SafeDowngrade), Some(ErrorCode::InvalidUpdateVersion));
    cluster.heartbeat(2, |_| {});
    assert_eq!(cluster.partition("a").elr[..], [1]);
    assert_eq!(update(&mut cluster, elr, 0, SafeDowngrade), None);
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, partition.elr.len()), (2, 0));
    // Without ELR, the last replica stays in the ISR.
    cluster.fence(2);
    assert_eq!((cluster.partition("a").leader, &cluster.partition("a").isr[..]), (-1, &[2][..]));
}

#[test]
fn brokers_that_crashed_together_are_all_eligible() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("a", &[1, 2, 3]);
    (1..=3).for_each(|id| cluster.sessions.suspect(id));
    cluster.fence(3);
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, partition.isr.len(), &partition.elr[..]), (-1, 0, &[1, 2, 3][..]));
}

#[test]
fn sessions_expire_one_at_a_time_oldest_first() {
    let mut sessions = Sessions::new(100);
    let at = |last_heard_ms| Session { broker_epoch: 1, last_heartbeat_ms: last_heard_ms, applied: 0 };
    sessions.record_heartbeat(1, at(50));
    sessions.record_heartbeat(2, at(20));
    assert_eq!(sessions.expired(119), None);
    assert_eq!(sessions.expired(160), Some((2, 1)));
    sessions.remove(2);
    assert_eq!(sessions.expired(160), Some((1, 1)));
    assert!(sessions.is_live(1, 149) && !sessions.is_live(1, 150) && !sessions.is_live(2, 0));
}

#[test]
fn producer_ids_are_allocated_in_blocks() {
    let mut cluster = Cluster::of(1);
    let ask = Command::AllocateProducerIds { broker: 1, broker_epoch: cluster.epoch(1) };
    let lowest = crate::rollback::lowest_producer_id("cluster", cluster.wall_ms);
    for first in [lowest, lowest + 1000, lowest + 2000] {
        let block = ProducerIdBlock { first, len: 1000 };
        assert_eq!(cluster.run(&ask), Reply::AllocateProducerIds(Ok(block)));
    }
}

fn update(cluster: &mut Cluster, name: &str, level: i16, kind: FeatureChangeKind) -> Option<ErrorCode> {
    let changes = vec![FeatureChange { name: name.into(), level, kind }];
    let Reply::UpdateFeatures(result) = cluster.run(&Command::UpdateFeatures { changes, validate_only: false }) else {
        panic!()
    };
    code(result)
}

#[test]
fn feature_updates_need_support_from_every_node() {
    use FeatureChangeKind::*;
    let refused = Some(ErrorCode::InvalidUpdateVersion);
    let mut cluster = Cluster::of(1);
    let elr = features::ELIGIBLE_LEADER_REPLICAS;
    let index = cluster.image.features_index;
    assert_eq!(update(&mut cluster, "no.such", 1, Upgrade), refused);
    assert_eq!(update(&mut cluster, elr, 2, Upgrade), refused);
    assert_eq!(update(&mut cluster, elr, -1, Upgrade), refused);
    assert_eq!(update(&mut cluster, elr, 0, Upgrade), refused);
    assert_eq!(update(&mut cluster, features::METADATA_VERSION, 20, SafeDowngrade), refused);
    assert_eq!(cluster.image.features_index, index);
    assert_eq!(update(&mut cluster, elr, 0, SafeDowngrade), None);
    assert_eq!(cluster.image.features.get(elr), None);
    assert!(cluster.image.features_index > index);
    assert_eq!(update(&mut cluster, elr, 1, SafeDowngrade), refused);
    assert_eq!(update(&mut cluster, elr, 1, Upgrade), None);
    let mut old = registration(2, 1);
    old.features.retain(|f| f.name != elr);
    update(&mut cluster, elr, 0, SafeDowngrade);
    cluster.register(old, false).unwrap();
    assert_eq!(update(&mut cluster, elr, 1, Upgrade), refused);
}

#[test]
fn a_withdrawn_replica_stays_eligible_across_a_restart_unless_a_directory_is_gone() {
    let dirs = [DirId([21; 16]), DirId([22; 16])];
    for (failed, remaining, is_eligible) in [(0, 2, true), (0, 1, false), (1, 1, false)] {
        let mut cluster = Cluster::of(1);
        cluster.register(BrokerRegistration { dirs: dirs.to_vec(), ..registration(3, 1) }, false).unwrap();
        cluster.heartbeat(3, |_| {});
        cluster.assigned("a", &[3, 1]);
        cluster.fence(1);

        let partitions = vec![(cluster.image.topic_id("a").unwrap(), 0)];
        let withdrawn = vec![millrace_metadata::command::DirAssignment { dir: DirId::LOST, partitions }];
        cluster.run(&Command::AssignReplicasToDirs { broker: 3, broker_epoch: cluster.epoch(3), dirs: withdrawn });
        cluster.heartbeat(3, |heartbeat| heartbeat.offline_dirs = dirs[2 - failed..].to_vec());
        cluster.fence(3);
        assert_eq!(cluster.partition("a").elr[..], [3]);

        cluster.register(BrokerRegistration { dirs: dirs[..remaining].to_vec(), ..registration(3, 2) }, false).unwrap();
        assert_eq!(cluster.partition("a").elr.contains(&3), is_eligible, "{failed} failed, {remaining} remain");
    }
}
