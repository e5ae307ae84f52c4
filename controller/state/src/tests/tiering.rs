//! The claim of the bucket, the fencing of commits, and the settings of tiered topics.

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind, NewTopic, TopicRef};
use millrace_metadata::features::{MILLRACE_VERSION, TIERED_STORAGE};
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::replica_logs::{LogReport, LogStatus};
use millrace_metadata::tiering::{
    BucketClaim, Damage, DamageUpdate, Generation, HeadUpdate, Location, NO_HEAD, RemoteHead, TieringCommand,
};
use millrace_metadata::{ApiError, Command, ConfigResource, ErrorCode, Image, NodeId, Record, Reply};

use super::disable_tiering::report_all;
use super::{Cluster, code};
use crate::snapshot_records;

pub(super) const ENABLE: (&str, &str) = ("remote.storage.enable", "true");
pub(super) const DISABLE: (&str, &str) = ("remote.storage.enable", "false");
pub(super) const CONFIRM: (&str, &str) = ("remote.log.delete.on.disable", "true");
const READ_ONLY: (&str, &str) = ("remote.log.copy.disable", "true");

fn generation(number: u32) -> Generation {
    Generation { incarnation: 0, number }
}

fn send(cluster: &mut Cluster, broker: NodeId, command: TieringCommand) -> Result<(), ApiError> {
    let command = Command::Tiering { broker, broker_epoch: cluster.epoch(broker), command };
    let Reply::Tiering(result) = cluster.run(&command) else { panic!("wrong reply") };
    result
}

fn open(cluster: &mut Cluster, number: u32) {
    send(cluster, 1, TieringCommand::OpenGeneration { generation: generation(number) }).unwrap();
}

pub(super) fn claim(cluster: &Cluster) -> BucketClaim {
    cluster.image.tiering().claim().unwrap()
}

pub(super) fn alter(cluster: &mut Cluster, settings: &[(&str, &str)]) -> Result<(), ApiError> {
    let op =
        |&(key, value): &(&str, &str)| ConfigOp { key: key.into(), op: ConfigOpKind::Set, value: Some(value.into()) };
    let change =
        ConfigChange { resource: ConfigResource::topic("t"), ops: settings.iter().map(op).collect(), replace: false };
    let command = Command::AlterConfigs { changes: vec![change], validate_only: false };
    let Reply::AlterConfigs(mut results) = cluster.run(&command) else { panic!("wrong reply") };
    results.remove(0).1
}

/// Broker 1 leads the tiered topic `t`, and generation 1 is open.
fn tiered() -> Cluster {
    tiered_on(&[1, 2])
}

pub(super) fn tiered_on(replicas: &[NodeId]) -> Cluster {
    let mut cluster = Cluster::of(replicas.iter().copied().fold(2, NodeId::max));
    cluster.assigned("t", replicas);
    send(&mut cluster, 1, TieringCommand::Begin).unwrap();
    open(&mut cluster, 1);
    alter(&mut cluster, &[ENABLE]).unwrap();
    cluster
}

pub(super) fn head(cluster: &Cluster, topic: &str) -> Option<RemoteHead> {
    cluster.image.tiering().head((cluster.image.topic_id(topic)?, 0)).map(|head| RemoteHead::clone(head))
}

/// The update with which the current leader uploads the offsets below `end`. The version is `end` too.
fn upload(cluster: &Cluster, topic: &str, end: i64) -> HeadUpdate {
    HeadUpdate {
        topic: cluster.image.topic_id(topic).unwrap(),
        partition: 0,
        leader_epoch: cluster.partition(topic).leader_epoch,
        expected: head(cluster, topic).map_or(NO_HEAD, |head| head.version),
        head: Some(RemoteHead { end, root: Some(Location::default()), ..RemoteHead::empty(end as u64, 0, 0) }),
        generation: Some(claim(cluster).generation),
    }
}

/// Returns whether the controller accepts the update.
fn commit(cluster: &mut Cluster, broker: NodeId, update: HeadUpdate) -> bool {
    let index = cluster.image.index;
    send(cluster, broker, TieringCommand::Commit { updates: vec![update] }).unwrap();
    cluster.image.index > index
}

pub(super) fn upload_to(cluster: &mut Cluster, topic: &str, end: i64) -> bool {
    let update = upload(cluster, topic, end);
    commit(cluster, cluster.partition(topic).leader, update)
}

fn trim(cluster: &mut Cluster, broker: NodeId, start: i64) {
    let HeadUpdate { topic, partition, leader_epoch, .. } = upload(cluster, "t", 0);
    let reports = vec![LogReport { topic, partition, leader_epoch, status: LogStatus::Trimmed { start } }];
    cluster.run(&Command::ReportLogs { broker, broker_epoch: cluster.epoch(broker), reports });
}

pub(super) fn offsets(cluster: &Cluster) -> std::ops::Range<i64> {
    let head = head(cluster, "t").unwrap();
    head.start..head.end
}

#[test]
fn only_the_leader_commits_and_only_in_its_epoch() {
    let mut cluster = tiered();
    let update = upload(&cluster, "t", 10);
    assert!(!commit(&mut cluster, 2, update.clone()));

    let commit_update = TieringCommand::Commit { updates: vec![update.clone()] };
    let stale = Command::Tiering { broker: 1, broker_epoch: cluster.epoch(1) - 1, command: commit_update };
    let Reply::Tiering(result) = cluster.run(&stale) else { panic!("wrong reply") };
    assert_eq!(code(result), Some(ErrorCode::StaleBrokerEpoch));

    cluster.fence(1);
    assert!(!commit(&mut cluster, 1, update.clone()));
    assert!(!commit(&mut cluster, 2, update));
    assert!(upload_to(&mut cluster, "t", 10));
}

#[test]
fn a_commit_extends_only_the_current_version() {
    let mut cluster = tiered();
    let first = upload(&cluster, "t", 10);
    let rival = upload(&cluster, "t", 20);
    assert!(commit(&mut cluster, 1, first.clone()));
    assert!(!commit(&mut cluster, 1, rival));
    assert!(!commit(&mut cluster, 1, first));

    assert!(!upload_to(&mut cluster, "t", 9));
    assert!(upload_to(&mut cluster, "t", 20));
    assert_eq!(offsets(&cluster), 0..20);
}

#[test]
fn a_head_gains_only_objects_of_the_two_newest_generations() {
    let mut cluster = tiered();
    for (number, newest) in [(3, 1), (2, 2), (2, 2), (3, 3), (1, 3)] {
        open(&mut cluster, number);
        assert_eq!(claim(&cluster).generation, generation(newest));
    }

    for (number, is_open) in [(0, false), (1, false), (2, true), (3, true), (4, false)] {
        let update =
            HeadUpdate { generation: Some(generation(number)), ..upload(&cluster, "t", 10 + i64::from(number)) };
        assert_eq!(commit(&mut cluster, 1, update), is_open, "{number}");
    }
}

#[test]
fn a_deletion_outlasts_an_upload_that_began_earlier() {
    let mut cluster = tiered();
    assert!(upload_to(&mut cluster, "t", 10));
    let update = upload(&cluster, "t", 20);
    trim(&mut cluster, 2, 7);
    trim(&mut cluster, 1, 5);
    trim(&mut cluster, 1, 3);
    assert!(commit(&mut cluster, 1, update));
    assert_eq!(offsets(&cluster), 5..20);

    // A sweep may delete the objects of a manifest that a deletion has dropped.
    let update = upload(&cluster, "t", 30);
    trim(&mut cluster, 1, 25);
    assert!(!commit(&mut cluster, 1, update));
    assert_eq!(offsets(&cluster), 25..25);
    assert_eq!(head(&cluster, "t").unwrap().root, None);
}

#[test]
fn a_rolled_back_cluster_commits_nothing_until_it_has_a_new_incarnation() {
    let mut cluster = tiered();
    let first = claim(&cluster);
    send(&mut cluster, 2, TieringCommand::Begin).unwrap();
    send(&mut cluster, 1, TieringCommand::Reclaim { incarnation: 1 }).unwrap();
    assert_eq!(claim(&cluster), first);

    cluster.commit_records(vec![Record::BucketClaim(Box::new(BucketClaim { is_rolled_back: true, ..first }))]);
    open(&mut cluster, 2);
    assert_eq!(claim(&cluster).generation, generation(1));
    let update = upload(&cluster, "t", 10);
    assert!(!commit(&mut cluster, 1, update.clone()));

    send(&mut cluster, 1, TieringCommand::Reclaim { incarnation: 1 }).unwrap();
    assert_ne!(claim(&cluster).token, first.token);
    assert!(!upload_to(&mut cluster, "t", 10));

    let generation = Generation { incarnation: 1, number: 1 };
    send(&mut cluster, 1, TieringCommand::OpenGeneration { generation }).unwrap();
    assert!(!commit(&mut cluster, 1, update));
    assert!(upload_to(&mut cluster, "t", 10));
}

#[test]
fn heads_exist_only_while_their_topic_is_uploaded() {
    let mut cluster = tiered_on(&[1]);
    cluster.assigned("plain", &[1]);
    cluster.assigned(TRANSACTION_STATE, &[1]);
    assert!(!upload_to(&mut cluster, "plain", 10));
    assert!(upload_to(&mut cluster, "t", 10) && upload_to(&mut cluster, TRANSACTION_STATE, 10));
    let removal = HeadUpdate { head: None, ..upload(&cluster, "t", 20) };
    assert!(!commit(&mut cluster, 1, removal));

    assert_eq!(code(alter(&mut cluster, &[DISABLE])), Some(ErrorCode::InvalidConfig));
    alter(&mut cluster, &[DISABLE, CONFIRM]).unwrap();
    report_all(&mut cluster, [0]);
    assert_eq!(cluster.image.tiering().heads().count(), 0);
    assert!(!upload_to(&mut cluster, "t", 20) && !upload_to(&mut cluster, TRANSACTION_STATE, 20));

    alter(&mut cluster, &[ENABLE]).unwrap();
    assert!(upload_to(&mut cluster, "t", 20) && upload_to(&mut cluster, TRANSACTION_STATE, 20));
    cluster.run(&Command::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    assert_eq!(cluster.image.tiering().heads().count(), 0);
    assert!(!cluster.image.tiering().has_topics());
}

#[test]
fn the_last_tiered_topic_stays_while_an_internal_one_may_need_the_bucket() {
    fn delete(cluster: &mut Cluster, name: &str) -> Option<ErrorCode> {
        let command = Command::DeleteTopics { topics: vec![TopicRef::Name(name.into())] };
        let Reply::DeleteTopics(mut results) = cluster.run(&command) else { panic!("wrong reply") };
        code(results.remove(0).map_err(|(_, error)| error))
    }

    let mut cluster = tiered_on(&[1]);
    cluster.assigned("other", &[1]);
    cluster.set("other", ENABLE.0, ENABLE.1);
    cluster.assigned(TRANSACTION_STATE, &[2]);
    assert!(upload_to(&mut cluster, TRANSACTION_STATE, 10));

    cluster.fence(2);
    assert_eq!(delete(&mut cluster, "other"), None);
    assert_eq!(delete(&mut cluster, "t"), Some(ErrorCode::PolicyViolation));

    // An unclean election.
    let topic = cluster.image.topic_id(TRANSACTION_STATE).unwrap();
    let nodes = Some([1].into_iter().collect());
    let delta = PartitionDelta { leader: Some(1), recovering: Some(true), isr: nodes, ..PartitionDelta::default() };
    cluster.image.apply(&Record::PartitionChange { topic, index: 0, delta: Box::new(delta) });
    assert_eq!(delete(&mut cluster, "t"), Some(ErrorCode::PolicyViolation));
    assert_eq!(code(alter(&mut cluster, &[DISABLE, CONFIRM])), Some(ErrorCode::PolicyViolation));

    assert!(upload_to(&mut cluster, TRANSACTION_STATE, 10));
    assert_eq!(delete(&mut cluster, "t"), None);
}

#[test]
fn only_a_takeover_removes_a_head_and_only_of_a_recovering_internal_partition() {
    for (name, recovering, is_rolled_back, is_removed) in [
        (TRANSACTION_STATE, true, true, true),
        (TRANSACTION_STATE, true, false, false),
        (TRANSACTION_STATE, false, true, false),
        ("t", true, true, false),
    ] {
        let mut cluster = tiered_on(&[1]);
        cluster.assigned(TRANSACTION_STATE, &[1]);
        assert!(upload_to(&mut cluster, name, 10));

        let topic = cluster.image.topic_id(name).unwrap();
        let delta = PartitionDelta { recovering: Some(recovering), ..PartitionDelta::default() };
        cluster.image.apply(&Record::PartitionChange { topic, index: 0, delta: Box::new(delta) });
        let claim = BucketClaim { is_rolled_back, ..claim(&cluster) };
        cluster.commit_records(vec![Record::BucketClaim(Box::new(claim))]);

        let update = HeadUpdate { head: None, generation: None, ..upload(&cluster, name, 10) };
        commit(&mut cluster, 2, update);
        assert_eq!(head(&cluster, name).is_none(), is_removed, "{name} {recovering} {is_rolled_back}");
    }
}

/// The cases of Kafka's `LogConfig.validateTopicLogConfigValues`.
#[test]
fn local_retention_must_fit_the_total_retention() {
    let cases = [
        ("1000", "-2", false, true),
        ("1000", "1000", false, true),
        ("1000", "1001", false, false),
        ("1000", "-1", false, false),
        ("-1", "-1", false, true),
        ("-1", "1000", false, true),
        ("1000", "-2", true, true),
        ("1000", "1000", true, true),
        ("1000", "999", true, false),
        ("-1", "1000", true, false),
    ];

    for (total_key, local_key) in [("retention.ms", "local.retention.ms"), ("retention.bytes", "local.retention.bytes")]
    {
        for (total, local, is_read_only, is_valid) in cases {
            let mut cluster = tiered();
            let mut settings = vec![(total_key, total), (local_key, local)];
            settings.extend(is_read_only.then_some(READ_ONLY));
            assert_eq!(
                code(alter(&mut cluster, &settings)),
                (!is_valid).then_some(ErrorCode::InvalidConfig),
                "{settings:?}"
            );

            settings.extend([DISABLE, CONFIRM]);
            assert_eq!(alter(&mut cluster, &settings), Ok(()));
        }
    }
}

#[test]
fn the_copy_lag_must_fit_the_local_retention() {
    let mut cluster = tiered();
    alter(&mut cluster, &[("local.retention.ms", "100"), ("remote.copy.lag.ms", "100")]).unwrap();
    assert_eq!(code(alter(&mut cluster, &[("remote.copy.lag.ms", "101")])), Some(ErrorCode::InvalidConfig));
}

/// Kafka refuses it.
#[test]
fn a_compacted_topic_can_be_tiered() {
    assert_eq!(alter(&mut tiered(), &[("cleanup.policy", "compact"), ("local.retention.ms", "0")]), Ok(()));
}

#[test]
fn tiered_topics_need_the_feature_level_and_a_bucket() {
    let level = |level: i16| vec![Record::FeatureLevel { name: MILLRACE_VERSION.into(), level }];
    let topic = || NewTopic { configs: vec![(ENABLE.0.into(), Some(ENABLE.1.into()))], ..NewTopic::new("t", 1, 1) };
    let mut cluster = Cluster::of(1);

    cluster.commit_records(level(TIERED_STORAGE - 1));
    assert_eq!(code(send(&mut cluster, 1, TieringCommand::Begin)), Some(ErrorCode::UnsupportedVersion));
    let error = cluster.create(topic()).unwrap_err();
    assert!(error.code == ErrorCode::InvalidConfig && error.message.contains("at level 15"), "{error:?}");

    cluster.commit_records(level(TIERED_STORAGE));
    let error = cluster.create(topic()).unwrap_err();
    assert!(error.code == ErrorCode::InvalidConfig && error.message.contains("rsm.config.url"), "{error:?}");

    send(&mut cluster, 1, TieringCommand::Begin).unwrap();
    cluster.create(topic()).unwrap();
    assert!(cluster.image.is_tiered("t"));
}

#[test]
fn a_snapshot_has_the_claim_and_the_heads() {
    let mut cluster = tiered();
    cluster.assigned(TRANSACTION_STATE, &[1]);
    assert!(upload_to(&mut cluster, "t", 10) && upload_to(&mut cluster, TRANSACTION_STATE, 20));

    let mut image = Image::at(cluster.image.index, cluster.image.term);
    for record in snapshot_records(&cluster.image) {
        image.apply(&record);
    }
    assert_eq!(image, cluster.image);
}

#[test]
fn any_broker_moves_the_records_of_a_partition_without_a_leader_but_adds_none() {
    let mut cluster = tiered();
    assert!(upload_to(&mut cluster, "t", 10));
    cluster.fence(2);
    cluster.fence(1);
    assert!(!cluster.partition("t").has_leader());

    let longer = upload(&cluster, "t", 20);
    assert!(!commit(&mut cluster, 2, longer));
    let mut moved = upload(&cluster, "t", 10);
    moved.head.as_mut().unwrap().version = 11;
    assert!(commit(&mut cluster, 2, moved));
}

#[test]
fn turning_it_off_with_either_confirmation_begins_a_leader_epoch() {
    for confirmation in [CONFIRM, ("remote.log.msk.disable.policy", "Delete")] {
        let mut cluster = tiered();
        let before = cluster.partition("t").clone();
        let unconfirmed = alter(&mut cluster, &[DISABLE, ("remote.log.msk.disable.policy", "None")]);
        assert_eq!(code(unconfirmed), Some(ErrorCode::InvalidConfig));

        alter(&mut cluster, &[DISABLE, confirmation]).unwrap();
        let after = cluster.partition("t");
        assert_eq!(
            (after.leader, &after.isr, after.leader_epoch),
            (before.leader, &before.isr, before.leader_epoch + 1)
        );
    }
}

#[test]
fn only_a_broker_with_the_newest_lease_renews_or_releases_it() {
    let mut cluster = tiered();
    let stale = claim(&cluster).token;
    send(&mut cluster, 2, TieringCommand::Renew { token: stale }).unwrap();
    let lease = cluster.image.tiering().lease().unwrap();
    assert_eq!((lease.sequence, lease.holder, lease.last_broker_epoch), (1, 2, cluster.epoch(2)));

    send(&mut cluster, 1, TieringCommand::Renew { token: stale }).unwrap();
    send(&mut cluster, 1, TieringCommand::Release { token: stale }).unwrap();
    open(&mut cluster, 2);
    assert!(!claim(&cluster).is_rolled_back);

    send(&mut cluster, 1, TieringCommand::Release { token: lease.token }).unwrap();
    send(&mut cluster, 1, TieringCommand::Renew { token: lease.token }).unwrap();
    assert!(claim(&cluster).is_rolled_back);
    assert!(snapshot_records(&cluster.image).any(|record| record == Record::BucketLease(Box::new(lease))));

    send(&mut cluster, 1, TieringCommand::Reclaim { incarnation: 1 }).unwrap();
    assert_eq!(cluster.image.tiering().lease(), None);
}

#[test]
fn damage_shrinks_only_for_a_broker_that_knows_all_of_it() {
    let mut cluster = tiered_on(&[1]);
    assert!(upload_to(&mut cluster, "t", 100));
    let topic = cluster.image.topic_id("t").unwrap();
    let range = |start, end| Some(Damage { start, end });

    for (expected, damage, result) in [
        (None, range(10, 20), range(10, 20)),
        (None, range(50, 60), range(10, 60)),
        (range(10, 20), None, range(10, 60)),
        (range(10, 60), None, None),
        (range(10, 60), range(50, 60), range(50, 60)),
    ] {
        let updates = vec![DamageUpdate { topic, partition: 0, expected, damage }];
        send(&mut cluster, 2, TieringCommand::SetDamage { updates }).unwrap();
        assert_eq!(cluster.image.tiering().damage((topic, 0)), result);
    }

    assert!(upload_to(&mut cluster, "t", 110));
    assert!(snapshot_records(&cluster.image).any(|record| matches!(record, Record::BucketDamage { .. })));
    alter(&mut cluster, &[DISABLE, CONFIRM]).unwrap();
    report_all(&mut cluster, [0]);
    assert_eq!(cluster.image.tiering().damaged().count(), 0);
}

#[test]
fn a_reassignment_keeps_its_old_replicas_until_the_damage_or_their_brokers_are_gone() {
    for is_repaired in [true, false] {
        let mut cluster = tiered_on(&[1, 2, 3]);
        assert!(upload_to(&mut cluster, "t", 100));
        let topic = cluster.image.topic_id("t").unwrap();
        let lost = DamageUpdate { topic, partition: 0, expected: None, damage: Some(Damage { start: 10, end: 20 }) };
        send(&mut cluster, 1, TieringCommand::SetDamage { updates: vec![lost] }).unwrap();

        super::partitions::reassign(&mut cluster, "t", Some(&[1, 2])).unwrap();
        cluster.fence(3);
        assert_eq!(cluster.partition("t").replicas.len(), 3);

        if is_repaired {
            let updates = vec![DamageUpdate { expected: lost.damage, damage: None, ..lost }];
            send(&mut cluster, 1, TieringCommand::SetDamage { updates }).unwrap();
        } else {
            cluster.run(&Command::UnregisterBroker { broker: 3 });
        }
        assert_eq!(cluster.partition("t").replicas[..], [1, 2]);
    }
}
