//! Mixed-version clusters: new records are written only after every node supports them and the level is raised.

use millrace_metadata::command::{FeatureChange, FeatureChangeKind};
use millrace_metadata::features::{Feature, LEGACY_TABLE, MILLRACE_VERSION, SHARE_RECORD_EPOCHS, TABLE, ranges};
use millrace_metadata::record::{BrokerRegistration, ControllerRegistration};
use millrace_metadata::{ApiError, Command, DirId, ErrorCode, Image, NodeId, Record, Reply};

use super::{Cluster, code, registration};
use crate::{QuorumMember, snapshot_records};

/// The features of a future version.
const NEXT: &[Feature] = &[
    Feature { name: "eligible.leader.replicas.version", min: 0, max: 1, default: 1 },
    Feature { name: "group.version", min: 0, max: 1, default: 1 },
    Feature { name: "metadata.version", min: 7, max: 30, default: 30 },
    Feature { name: MILLRACE_VERSION, min: 0, max: SHARE_RECORD_EPOCHS + 1, default: 0 },
    Feature { name: "share.version", min: 0, max: 1, default: 1 },
    Feature { name: "streams.version", min: 0, max: 1, default: 1 },
    Feature { name: "transaction.version", min: 0, max: 2, default: 2 },
];

fn broker(cluster: &mut Cluster, id: NodeId, table: &[Feature]) -> Option<ErrorCode> {
    let incarnation = cluster.image.broker(id).map_or(1, |b| b.incarnation.0[0] + 1);
    cluster.sessions.remove(id);
    let registration = BrokerRegistration { features: ranges(table), ..registration(id, incarnation) };
    let done = cluster.register(registration, false);
    if done.is_ok() {
        cluster.heartbeat(id, |_| {});
    }
    code(done)
}

fn controller(id: NodeId, table: &[Feature]) -> ControllerRegistration {
    ControllerRegistration { id, dir: DirId([id as u8; 16]), features: ranges(table) }
}

/// Returns the generated records and the error code.
fn register(cluster: &mut Cluster, registration: ControllerRegistration) -> (Vec<Record>, Option<ErrorCode>) {
    let (records, reply) = cluster.decide(&Command::RegisterController(registration));
    cluster.commit_records(records.clone());
    let Reply::RegisterController(done) = reply else { panic!("wrong reply") };
    (records, code(done))
}

fn update(cluster: &mut Cluster, level: i16, kind: FeatureChangeKind, validate_only: bool) -> Result<(), ApiError> {
    let changes = vec![FeatureChange { name: MILLRACE_VERSION.into(), level, kind }];
    let Reply::UpdateFeatures(done) = cluster.run(&Command::UpdateFeatures { changes, validate_only }) else {
        panic!()
    };
    done
}

pub(super) fn raise(cluster: &mut Cluster, level: i16) -> Result<(), ApiError> {
    update(cluster, level, FeatureChangeKind::Upgrade, false)
}

fn error_message(done: Result<(), ApiError>) -> String {
    let error = done.expect_err("the update succeeded");
    assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
    error.message
}

fn member(id: NodeId, said: Option<&[Feature]>) -> QuorumMember {
    QuorumMember { id, dir: DirId([id as u8; 16]), is_voter: true, reported: said.map(ranges) }
}

/// Two brokers of the oldest version and an active controller of this version.
fn mixed() -> Cluster {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    for id in 1..=2 {
        assert_eq!(broker(&mut cluster, id, LEGACY_TABLE), None);
    }
    cluster
}

#[test]
fn level_needs_every_node_and_gates_its_records() {
    let mut cluster = mixed();
    assert_eq!(cluster.image.level(MILLRACE_VERSION), 0);
    // Controllers of this version register, but nothing is recorded yet.
    assert_eq!(register(&mut cluster, controller(1, TABLE)), (vec![], None));
    assert_eq!(register(&mut cluster, controller(2, LEGACY_TABLE)), (vec![], None));
    assert!(error_message(raise(&mut cluster, 1)).contains("Broker 1 supports levels 0 to 0."));
    assert_eq!(broker(&mut cluster, 1, TABLE), None);
    assert_eq!(broker(&mut cluster, 2, TABLE), None);
    // Downgrading a broker is still possible, and it blocks the level even while fenced.
    assert_eq!(broker(&mut cluster, 1, LEGACY_TABLE), None);
    cluster.fence(1);
    assert!(error_message(raise(&mut cluster, 1)).contains("Broker 1 supports levels 0 to 0."));
    assert_eq!(broker(&mut cluster, 1, TABLE), None);
    // The controllers are checked too.
    cluster.quorum = vec![member(2, Some(TABLE)), member(3, Some(LEGACY_TABLE))];
    assert!(error_message(raise(&mut cluster, 1)).contains("Controller 3 supports levels 0 to 0."));
    cluster.quorum[1].reported = None;
    assert!(error_message(raise(&mut cluster, 1)).contains("Controller 3 did not report"));
    // An unchanged level needs no check, and a non-voter may be unreachable.
    assert_eq!(update(&mut cluster, 0, FeatureChangeKind::SafeDowngrade, false), Ok(()));
    cluster.quorum[1].is_voter = false;
    assert_eq!(update(&mut cluster, 1, FeatureChangeKind::Upgrade, true), Ok(()));
    assert_eq!(cluster.image.level(MILLRACE_VERSION), 0);
    cluster.quorum[1] = member(3, Some(TABLE));
    assert_eq!(register(&mut cluster, controller(1, TABLE)), (vec![], None));
    assert_eq!(raise(&mut cluster, 1), Ok(()));

    let own = controller(1, TABLE);
    assert_eq!(register(&mut cluster, own.clone()), (vec![Record::RegisterController(Box::new(own.clone()))], None));
    assert_eq!(register(&mut cluster, own), (vec![], None));
    assert_eq!(register(&mut cluster, controller(4, LEGACY_TABLE)), (vec![], Some(ErrorCode::UnsupportedVersion)));
    assert_eq!(broker(&mut cluster, 2, LEGACY_TABLE), Some(ErrorCode::UnsupportedVersion));
    let before = cluster.image.clone();
    for kind in [FeatureChangeKind::SafeDowngrade, FeatureChangeKind::UnsafeDowngrade] {
        assert!(error_message(update(&mut cluster, 0, kind, false)).contains("would be lost"));
    }
    assert_eq!(cluster.image, before);
    let mut copy = Image::at(before.index, before.term);
    snapshot_records(&before).for_each(|record| copy.apply(&record));
    assert_eq!(copy, before);
}

#[test]
fn registration_stands_in_for_an_unreachable_controller() {
    let mut cluster = Cluster::bootstrapped(TABLE);
    cluster.defaults.features = NEXT;
    assert_eq!(broker(&mut cluster, 1, NEXT), None);
    cluster.quorum = vec![member(2, None)];
    assert!(error_message(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1)).contains("Controller 2 did not report"));
    register(&mut cluster, controller(2, TABLE));
    assert!(
        error_message(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1))
            .contains(&format!("Controller 2 supports levels 0 to {SHARE_RECORD_EPOCHS}."))
    );
    register(&mut cluster, controller(2, NEXT));
    // With a different directory id it is a different node.
    cluster.quorum[0].dir = DirId([9; 16]);
    assert!(error_message(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1)).contains("Controller 2 did not report"));
    cluster.quorum[0].dir = DirId([2; 16]);
    // A current report overrides the registration.
    cluster.quorum[0].reported = Some(ranges(TABLE));
    assert!(
        error_message(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1))
            .contains(&format!("Controller 2 supports levels 0 to {SHARE_RECORD_EPOCHS}."))
    );
    cluster.quorum[0].reported = None;
    assert_eq!(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1), Ok(()));
}

#[test]
fn every_node_that_holds_a_level_back_is_named() {
    let mut cluster = Cluster::bootstrapped(TABLE);
    cluster.defaults.features = NEXT;
    for (id, table) in [(1, TABLE), (2, NEXT), (3, TABLE)] {
        assert_eq!(broker(&mut cluster, id, table), None);
    }
    cluster.quorum = vec![member(4, None)];

    let message = error_message(raise(&mut cluster, SHARE_RECORD_EPOCHS + 1));
    let named = ["Broker 1", "Broker 2", "Broker 3", "Controller 4"].map(|node| message.contains(node));
    assert_eq!(named, [true, false, true, true], "{message}");
}
