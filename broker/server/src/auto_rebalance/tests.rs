use std::time::{Duration, Instant};

use millrace_client::admin::log_dirs::{LogDir, ReplicaInfo};
use millrace_metadata::features::{LEGACY_TABLE, TABLE, ranges};
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::operation::{AUTO_REBALANCE, Operation, OperationKind, OperationState, ReplicaLocation};
use millrace_metadata::record::{BrokerRegistration, PartitionDelta};
use millrace_metadata::{
    ConfigResource, DirId, Image, IncarnationId, NodeId, Nodes, PartitionImage, Record, ResourceKind, TopicId,
};

use super::plan::Plan;
use super::readiness::{Readiness, Topology};
use super::settings::Settings;

const SETTINGS: Settings =
    Settings { delay: Duration::from_secs(300), backoff_ms: 1000, disk_percent: 85, bytes_per_second: 1 };
const TOPIC: TopicId = TopicId([1; 16]);
/// A replica takes 5 % of a disk.
const DISK_BYTES: i64 = 2000;
const REPLICA_BYTES: i64 = 100;

fn registration(id: NodeId) -> BrokerRegistration {
    BrokerRegistration {
        id,
        incarnation: IncarnationId([1; 16]),
        endpoints: Vec::new(),
        rack: None,
        dirs: vec![DirId([id as u8; 16])],
        features: ranges(TABLE),
    }
}

fn register(registration: BrokerRegistration, fenced: bool) -> Record {
    let epoch = registration.id.into();
    let registration = Box::new(registration);
    Record::RegisterBroker { registration, epoch, fenced, in_controlled_shutdown: false, index: 0, shutdown_at: 0 }
}

/// Brokers 1 to 3, and twelve partitions that take their replicas from `replicas` in turn.
fn cluster(replicas: &[&[NodeId]]) -> Image {
    let mut image = Image::default();
    for id in 1..=3 {
        image.apply(&register(registration(id), false));
    }

    image.apply(&Record::Topic { name: "t".to_owned(), id: TOPIC });
    for (index, replicas) in (0..12).zip(replicas.iter().cycle()) {
        let partition = PartitionImage::new(replicas, &vec![DirId::UNASSIGNED; replicas.len()]);
        image.apply(&Record::Partition { topic: TOPIC, index, partition: partition.into() });
    }
    image
}

/// Plans for disks that are as full as `percents` say.
fn plan(image: &Image, percents: [i64; 3]) -> Option<Plan> {
    let dir = |(broker, percent): (NodeId, i64)| {
        let held = (0..).zip(&image.topic("t").unwrap().partitions).filter(|(_, p)| p.replicas.contains(&broker));
        let replica =
            |(index, _)| ReplicaInfo { partition: ("t".to_owned(), index), bytes: REPLICA_BYTES, is_future: false };
        LogDir {
            broker,
            path: "/data".to_owned(),
            error: None,
            replicas: held.map(replica).collect(),
            total_bytes: Some(DISK_BYTES),
            free_bytes: Some(DISK_BYTES / 100 * (100 - percent)),
        }
    };
    let dirs: Vec<LogDir> = (1..).zip(percents).map(dir).collect();
    Plan::make(image, &dirs, SETTINGS.disk_percent)
}

/// The replicas that each broker gains.
fn gains(image: &Image, percents: [i64; 3]) -> Option<[usize; 3]> {
    let moves = plan(image, percents)?.moves;
    let gained = |id: NodeId| {
        let targets = moves.iter().filter(|moved| moved.replicas.contains(&id));
        targets.filter(|moved| !image.partition("t", moved.partition).unwrap().replicas.contains(&id)).count()
    };
    Some([1, 2, 3].map(gained))
}

#[test]
fn a_new_broker_is_filled_unless_it_is_drained_or_has_no_room() {
    let mut image = cluster(&[&[1, 2], &[2, 1]]);
    assert_eq!(gains(&image, [60, 60, 0]), Some([0, 0, 8]));
    assert_eq!(gains(&image, [60, 60, 62]), Some([0, 0, 2]));
    assert_eq!(gains(&image, [60, 60, 75]), None);

    image.apply(&Record::Drained { location: ReplicaLocation { broker: 3, dir: None }, drained: true });
    assert_eq!(gains(&image, [60, 60, 0]), None);
}

#[test]
fn a_moderate_imbalance_is_left_alone() {
    assert_eq!(gains(&cluster(&[&[1, 2], &[1, 2], &[1, 3]]), [84, 40, 20]), None);
}

#[test]
fn a_filling_disk_is_relieved_to_the_low_mark() {
    let image = cluster(&[&[1, 2], &[2, 3], &[3, 1]]);
    assert_eq!(gains(&image, [85, 80, 40]), Some([0, 0, 2]));
    assert_eq!(gains(&image, [85, 80, 75]), None);
}

#[test]
fn a_full_disk_is_relieved_although_its_replicas_are_out_of_sync() {
    let mut image = cluster(&[&[2, 1], &[2, 3], &[3, 1]]);
    for (index, leader) in (0..12).zip([2, 2, 3].into_iter().cycle()).filter(|(index, _)| index % 3 != 1) {
        let delta = PartitionDelta { isr: Some(Nodes::from_slice(&[leader])), ..PartitionDelta::default() };
        image.apply(&Record::PartitionChange { topic: TOPIC, index, delta: Box::new(delta) });
    }

    let moves = plan(&image, [100, 40, 40]).unwrap().moves;
    assert!(moves.len() == 5 && moves.iter().all(|moved| !moved.replicas.contains(&1)), "{moves:?}");
}

fn automatic(state: OperationState, ended_ms: i64) -> Record {
    Record::Operation(Box::new(Operation {
        id: 1,
        kind: OperationKind::Apply { to: None },
        state,
        paused: false,
        steps: Vec::new(),
        replicas: 0,
        reason: String::new(),
        requester: AUTO_REBALANCE.to_owned(),
        created_ms: 0,
        started_ms: 0,
        ended_ms,
    }))
}

#[test]
fn only_the_lowest_broker_plans_and_only_in_a_quiet_cluster() {
    const NOW_MS: i64 = 5000;
    let quiet = cluster(&[&[1, 2]]);
    assert_eq!([1, 2].map(|me| Topology::of(&quiet, me, NOW_MS, &SETTINGS).is_some()), [true, false]);

    let all_brokers = ConfigResource::new(ResourceKind::Broker, "");
    let moving = PartitionDelta { removing: Some(Nodes::from_slice(&[2])), ..PartitionDelta::default() };
    for (record, is_quiet) in [
        (register(registration(4), true), false),
        (register(BrokerRegistration { features: ranges(LEGACY_TABLE), ..registration(4) }, false), false),
        (Record::config(all_brokers, MAINTENANCE_BROKERS, Some("2".to_owned())), false),
        (Record::PartitionChange { topic: TOPIC, index: 0, delta: Box::new(moving) }, false),
        (automatic(OperationState::Running, 0), false),
        (automatic(OperationState::Cancelled, NOW_MS - 999), false),
        (automatic(OperationState::Failed, NOW_MS - 999), false),
        (automatic(OperationState::Cancelled, NOW_MS - 1000), true),
        (automatic(OperationState::Done, NOW_MS), true),
    ] {
        let mut image = quiet.clone();
        image.apply(&record);
        assert_eq!(Topology::of(&image, 1, NOW_MS, &SETTINGS).is_some(), is_quiet, "{record:?}");
    }
}

#[test]
fn every_change_restarts_the_delay() {
    let mut image = cluster(&[&[1, 2]]);
    let three = Topology::of(&image, 1, 0, &SETTINGS);
    image.apply(&register(registration(4), false));
    let four = Topology::of(&image, 1, 0, &SETTINGS);

    let start = Instant::now();
    let mut readiness = Readiness::default();
    for (seconds, topology, is_due) in [
        (0, &three, false),
        (299, &four, false),
        (598, &four, false),
        (599, &four, true),
        (600, &four, false),
        (899, &None, false),
        (900, &four, false),
        (1200, &four, true),
    ] {
        let now = start + Duration::from_secs(seconds);
        assert_eq!(readiness.poll_due(topology.clone(), now, SETTINGS.delay), is_due, "after {seconds} s");
    }
}
