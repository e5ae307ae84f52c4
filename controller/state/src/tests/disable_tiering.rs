//! Turning tiering off, and elections among replicas with different local histories.

use millrace_metadata::command::TopicRef;
use millrace_metadata::features::{LOCAL_STARTS, MILLRACE_VERSION};
use millrace_metadata::replica_logs::{LogReport, LogStatus};
use millrace_metadata::{Command, Image, NodeId, Record};

use super::Cluster;
use super::partitions::reassign;
use super::tiering::{CONFIRM, DISABLE, ENABLE, alter, claim, head, offsets, tiered_on, upload_to};
use crate::{place_restored_replicas, snapshot_records};

/// Broker 1 leads 100 uploaded records.
fn uploaded() -> Cluster {
    let mut cluster = tiered_on(&[1, 2, 3]);
    assert!(upload_to(&mut cluster, "t", 100));
    cluster
}

fn disabling() -> Cluster {
    let mut cluster = uploaded();
    alter(&mut cluster, &[DISABLE, CONFIRM]).unwrap();
    cluster
}

fn report(cluster: &mut Cluster, broker: NodeId, offset: i64, retained_offset: i64) {
    let partition = cluster.partition("t");
    let reports = vec![LogReport {
        topic: cluster.image.topic_id("t").unwrap(),
        partition: 0,
        leader_epoch: partition.leader_epoch,
        status: LogStatus::LocalStart { partition_epoch: partition.partition_epoch, offset, retained_offset },
    }];
    cluster.run(&Command::ReportLogs { broker, broker_epoch: cluster.epoch(broker), reports });
}

/// Repeats the reports of brokers 1, 2 and so on in each new partition epoch.
fn report_each(cluster: &mut Cluster, starts: &[(i64, i64)]) {
    for _ in 0..5 {
        let epoch = cluster.partition("t").partition_epoch;
        for (broker, (offset, retained_offset)) in (1..).zip(starts) {
            report(cluster, broker, *offset, *retained_offset);
        }
        if epoch == cluster.partition("t").partition_epoch {
            return;
        }
    }
    panic!("the partition keeps changing");
}

pub(super) fn report_all<const N: usize>(cluster: &mut Cluster, starts: [i64; N]) {
    report_each(cluster, &starts.map(|offset| (offset, offset)));
}

fn rejoin(cluster: &mut Cluster, broker: NodeId) {
    cluster.heartbeat(broker, |_| {});
    cluster.alter_partition(cluster.partition("t").leader, cluster.isr_change("t", &[1, 2, 3])).unwrap();
}

fn elect_preferred(cluster: &mut Cluster) -> NodeId {
    cluster.run(&Command::ElectLeaders { unclean: false, partitions: None });
    cluster.partition("t").leader
}

#[test]
fn every_record_stays_that_is_within_the_local_retention_of_a_replica() {
    // Each replica's start now and after an eviction, then the final start and the leader.
    let cases = [
        ([(100, 100), (0, 0), (0, 0)], 0, 2),
        ([(100, 100), (60, 60), (30, 30)], 30, 3),
        ([(0, 0), (100, 100), (0, 0)], 0, 1),
        ([(10, 50), (40, 50), (20, 50)], 40, 1),
        ([(90, 90), (40, 50), (20, 45)], 40, 3),
    ];

    for (reports, start, leader) in cases {
        let mut cluster = disabling();
        report_each(&mut cluster, &reports);
        assert_eq!((offsets(&cluster), elect_preferred(&mut cluster)), (start..100, leader), "{reports:?}");

        // The local retention no longer applies, and the head stays until all logs have the same start.
        report_each(&mut cluster, &reports.map(|(offset, _)| (offset, 100)));
        assert_eq!(offsets(&cluster), start..100);

        report_all(&mut cluster, [start; 3]);
        assert!(head(&cluster, "t").is_none() && !cluster.image.tiering().has_topics());
        assert_eq!(cluster.image.tiering().all_local_starts().count(), 0);
    }
}

#[test]
fn it_waits_for_a_stopped_replica_and_ignores_outdated_reports() {
    let mut cluster = uploaded();
    report_all(&mut cluster, [90; 3]);
    alter(&mut cluster, &[DISABLE, CONFIRM]).unwrap();
    report(&mut cluster, 1, 90, 90);

    cluster.fence(3);
    report_all(&mut cluster, [90; 2]);
    rejoin(&mut cluster, 3);
    report_all(&mut cluster, [90, 90, 0]);
    assert_eq!((offsets(&cluster), cluster.partition("t").leader), (0..100, 3));
}

#[test]
fn the_longest_log_leads_and_stays_whole_while_a_replica_is_awaited() {
    let mut cluster = disabling();
    cluster.fence(3);
    report_all(&mut cluster, [90, 10]);
    assert_eq!((offsets(&cluster), cluster.partition("t").leader), (0..100, 2));

    rejoin(&mut cluster, 3);
    report_each(&mut cluster, &[(90, 100), (10, 100), (90, 100)]);
    assert_eq!(offsets(&cluster), 10..100);
}

#[test]
fn a_reassignment_keeps_the_only_history_until_it_is_copied_or_tiering_is_on_again() {
    for is_cancelled in [false, true] {
        let mut cluster = disabling();
        reassign(&mut cluster, "t", Some(&[2])).unwrap();
        report_all(&mut cluster, [10, 90, 90]);
        assert_eq!(cluster.partition("t").replicas.len(), 3);

        if is_cancelled {
            alter(&mut cluster, &[ENABLE]).unwrap();
        } else {
            report(&mut cluster, 2, 10, 10);
        }
        assert_eq!((offsets(&cluster), &cluster.partition("t").replicas[..]), (10..100, &[2][..]));
    }
}

#[test]
fn a_reassignment_gives_up_a_stopped_replica_only_once_its_broker_is_unregistered() {
    let mut cluster = disabling();
    cluster.fence(3);
    reassign(&mut cluster, "t", Some(&[1, 2])).unwrap();
    report_all(&mut cluster, [90, 90]);
    assert_eq!((offsets(&cluster), cluster.partition("t").replicas.len()), (0..100, 3));

    cluster.run(&Command::UnregisterBroker { broker: 3 });
    assert_eq!((offsets(&cluster), cluster.partition("t").replicas.len()), (90..100, 2));
    report_all(&mut cluster, [90, 90]);
    assert_eq!(head(&cluster, "t"), None);
}

#[test]
fn the_start_is_chosen_again_once_no_replica_has_its_records() {
    let mut cluster = disabling();
    report_all(&mut cluster, [90, 60, 0]);
    cluster.fence(3);
    assert_eq!((offsets(&cluster), cluster.partition("t").leader), (0..100, 2));

    rejoin(&mut cluster, 3);
    report(&mut cluster, 3, 100, 100);
    report_all(&mut cluster, [90, 60, 100]);
    assert_eq!((offsets(&cluster), cluster.partition("t").leader), (60..100, 2));
}

#[test]
fn turning_it_on_again_keeps_the_head() {
    let mut cluster = disabling();
    report_all(&mut cluster, [90, 10, 10]);
    alter(&mut cluster, &[(CONFIRM.0, "false")]).unwrap();
    alter(&mut cluster, &[ENABLE]).unwrap();
    assert_eq!(elect_preferred(&mut cluster), 1);

    report_all(&mut cluster, [10; 3]);
    assert_eq!(offsets(&cluster), 10..100);
}

#[test]
fn deleting_the_topic_ends_it() {
    let mut cluster = disabling();
    cluster.run(&Command::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    assert!(!cluster.image.tiering().has_topics());
}

#[test]
fn an_earlier_level_removes_the_head_at_once() {
    let mut cluster = uploaded();
    cluster.commit_records(vec![Record::FeatureLevel { name: MILLRACE_VERSION.into(), level: LOCAL_STARTS - 1 }]);
    alter(&mut cluster, &[DISABLE, CONFIRM]).unwrap();
    assert_eq!((head(&cluster, "t"), cluster.partition("t").leader_epoch), (None, 1));
}

#[test]
fn a_snapshot_continues_it_and_a_restore_from_the_bucket_cancels_it() {
    let mut cluster = disabling();
    report_all(&mut cluster, [90, 10, 10]);

    let mut image = Image::at(cluster.image.index, cluster.image.term);
    for record in snapshot_records(&cluster.image) {
        image.apply(&record);
    }
    assert_eq!(image, cluster.image);

    let mut restored = Image::default();
    for record in place_restored_replicas(&image, &[1].into(), claim(&cluster)).records {
        restored.apply(&record);
    }
    assert!(restored.is_tiered("t"));
    assert_eq!((restored.tiering().disabling().count(), restored.tiering().heads().count()), (0, 1));
}

#[test]
fn a_failover_prefers_local_history_and_a_preferred_election_does_not() {
    for (reported, successor) in [(&[100][..], 3), (&[100, 0], 2)] {
        let mut cluster = uploaded();
        for offset in reported {
            report(&mut cluster, 2, *offset, *offset);
        }
        cluster.fence(1);
        assert_eq!(cluster.partition("t").leader, successor);

        report(&mut cluster, 1, 100, 100);
        rejoin(&mut cluster, 1);
        assert_eq!(elect_preferred(&mut cluster), 1);
    }
}
