//! Elections by the most complete log, and the expiry offset.

use millrace_metadata::command::DirAssignment;
use millrace_metadata::replica_logs::{LogPosition, LogReport, LogStatus, LogSummary};
use millrace_metadata::{Command, DirId, Image, NO_NODE, NodeId};

use super::{Cluster, registration};
use crate::snapshot_records;

fn log_end(epochs: &[(i32, i64)], has_waited: bool) -> LogStatus {
    let epochs: Vec<_> = epochs.iter().map(|&(epoch, end)| LogPosition { epoch, end }).collect();
    let last = epochs.last().copied().unwrap_or(LogPosition { epoch: -1, end: 0 });
    LogStatus::End { log: LogSummary { start: 0, epochs, last, committed: None }, has_waited }
}

/// The reports of running brokers whose logs are all empty.
pub(super) fn empty_log_reports(image: &Image) -> Vec<Command> {
    let mut commands = Vec::new();
    for (topic, partition, state) in crate::draft::indexed(image.topics()).filter(|(.., state)| state.isr.is_empty()) {
        let leader_epoch = state.leader_epoch;
        let reports = vec![LogReport { topic: topic.id, partition, leader_epoch, status: log_end(&[], true) }];
        for broker in image.brokers().filter(|broker| broker.is_active() && state.replicas.len() > 1) {
            commands.push(Command::ReportLogs {
                broker: broker.id,
                broker_epoch: broker.epoch,
                reports: reports.clone(),
            });
        }
    }
    commands
}

fn command(cluster: &Cluster, broker: NodeId, status: LogStatus) -> Command {
    let topic = cluster.image.topic_id("a").unwrap();
    let reports = vec![LogReport { topic, partition: 0, leader_epoch: cluster.partition("a").leader_epoch, status }];
    Command::ReportLogs { broker, broker_epoch: cluster.epoch(broker), reports }
}

/// Unfences the broker, sends its report and returns the leader.
fn report(cluster: &mut Cluster, broker: NodeId, status: LogStatus) -> NodeId {
    cluster.heartbeat(broker, |_| {});
    cluster.run(&command(cluster, broker, status));

    let mut copy = Image::at(cluster.image.index, cluster.image.term);
    for record in snapshot_records(&cluster.image) {
        copy.apply(&record);
    }
    assert_eq!(copy, cluster.image);
    cluster.partition("a").leader
}

fn running() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.has_empty_logs = false;
    cluster.assigned("a", &[1, 2, 3]);
    cluster.set("a", "min.insync.replicas", "2");
    cluster
}

/// Brokers 1 and 2 remain in the ELR.
fn stopped(mut cluster: Cluster) -> Cluster {
    for broker in [3, 2, 1] {
        cluster.fence(broker);
    }
    cluster
}

/// Returns the expiry offset.
fn cleaned(cluster: &mut Cluster, broker: NodeId, clean_end: i64) -> i64 {
    report(cluster, broker, LogStatus::Cleaned { clean_end, is_waiting: false });
    cluster.image.replica_logs((cluster.image.topic_id("a").unwrap(), 0)).expiry_offset
}

#[test]
fn the_most_complete_log_leads_once_all_have_reported() {
    for (logs, leader) in [
        ([vec![(0, 9)], vec![(0, 9)], vec![(0, 9)]], 1),
        ([vec![(0, 5)], vec![(0, 9)], vec![(0, 9)]], 2),
        ([vec![(0, 9)], vec![(0, 5), (1, 6)], vec![]], 2),
        ([vec![], vec![(0, 5)], vec![(0, 5), (1, 6)]], 3),
        // Offsets 4 and 5 may have been committed after broker 3 led.
        ([vec![(0, 6)], vec![(0, 6)], vec![(0, 4), (1, 9)]], 1),
    ] {
        let mut cluster = stopped(running());
        let leaders: Vec<_> = (1..).zip(&logs).map(|(id, log)| report(&mut cluster, id, log_end(log, false))).collect();
        assert_eq!(leaders, [NO_NODE, NO_NODE, leader], "{logs:?}");
        assert!(!cluster.partition("a").recovering);
    }
}

#[test]
fn only_the_wait_of_an_eligible_replica_counts() {
    let mut cluster = stopped(running());
    assert_eq!(report(&mut cluster, 3, log_end(&[(0, 2)], true)), NO_NODE);
    assert_eq!(report(&mut cluster, 1, log_end(&[(0, 5)], false)), NO_NODE);
    assert_eq!(report(&mut cluster, 1, log_end(&[(0, 5)], true)), 1);
}

#[test]
fn a_longer_log_takes_over_until_records_can_be_committed() {
    let mut cluster = stopped(running());
    assert_eq!(report(&mut cluster, 1, log_end(&[(0, 5)], true)), 1);
    assert_eq!(report(&mut cluster, 3, log_end(&[(0, 7)], false)), 3);
    assert_eq!(cluster.partition("a").isr[..], [3]);
    assert_eq!(cluster.partition("a").elr[..], [2, 1]);

    cluster.alter_partition(3, cluster.isr_change("a", &[3, 1])).unwrap();
    report(&mut cluster, 3, LogStatus::Appended);
    assert_eq!(report(&mut cluster, 2, log_end(&[(0, 9)], true)), 3);
    assert_eq!(cluster.image.all_replica_logs().count(), 0);
}

fn commit_limit(cluster: &Cluster) -> Option<i64> {
    cluster.image.replica_logs((cluster.image.topic_id("a").unwrap(), 0)).commit_limit()
}

/// Broker 1 leads alone with 5 records, and there is no ELR.
fn provisional() -> Cluster {
    let mut cluster = running();
    cluster.set("a", "min.insync.replicas", "1");
    let mut cluster = stopped(cluster);

    assert_eq!(report(&mut cluster, 1, log_end(&[(0, 5)], true)), 1);
    assert_eq!(commit_limit(&cluster), Some(5));
    cluster
}

#[test]
fn a_longer_log_replaces_a_provisional_leader_whose_confirmation_is_late() {
    let mut cluster = provisional();
    let late = command(&cluster, 1, LogStatus::Appended);

    assert_eq!(report(&mut cluster, 2, log_end(&[(0, 6)], false)), 2);
    assert_eq!(cluster.decide(&late).0, []);
    assert_eq!(commit_limit(&cluster), Some(6));
}

#[test]
fn the_winner_adopts_the_start_offset_only_of_its_own_history() {
    for (epochs, expected) in [([(2, 6)], 4), ([(1, 6)], 0)] {
        let mut cluster = stopped(running());
        let LogStatus::End { log, has_waited } = log_end(&epochs, false) else { unreachable!() };
        report(&mut cluster, 3, LogStatus::End { log: LogSummary { start: 4, ..log }, has_waited });
        assert_eq!(report(&mut cluster, 1, log_end(&[(0, 2), (2, 9)], true)), 1);

        let logs = cluster.image.replica_logs((cluster.image.topic_id("a").unwrap(), 0));
        assert_eq!(logs.elected().unwrap().start, expected);
    }
}

#[test]
fn only_the_leader_confirms_an_election() {
    let mut cluster = provisional();
    report(&mut cluster, 2, LogStatus::Appended);
    assert_eq!(commit_limit(&cluster), Some(5));

    let partition_epoch = cluster.partition("a").partition_epoch;
    report(&mut cluster, 1, LogStatus::Appended);
    assert_eq!(cluster.partition("a").partition_epoch, partition_epoch + 1);
    assert_eq!(cluster.image.all_replica_logs().count(), 0);
}

#[test]
fn a_complete_isr_ends_a_provisional_election() {
    let mut cluster = provisional();
    for (broker, isr, limit) in [(2, &[1, 2][..], Some(5)), (3, &[1, 2, 3], None)] {
        cluster.heartbeat(broker, |_| {});
        cluster.alter_partition(1, cluster.isr_change("a", isr)).unwrap();
        assert_eq!(commit_limit(&cluster), limit);
    }
}

#[test]
fn reports_of_an_earlier_incarnation_or_leader_epoch_do_not_count() {
    let mut cluster = stopped(running());
    report(&mut cluster, 2, log_end(&[(0, 9)], false));
    cluster.register(registration(2, 2), false).unwrap();
    cluster.heartbeat(2, |_| {});
    let late = command(&cluster, 2, log_end(&[(0, 9)], true));

    assert_eq!(report(&mut cluster, 1, log_end(&[(0, 5)], true)), 1);
    assert_eq!(cluster.decide(&late).0, []);
}

#[test]
fn an_unclean_election_chooses_the_longest_running_log() {
    let mut cluster = running();
    cluster.set("a", "min.insync.replicas", "1");
    let mut cluster = stopped(cluster);
    report(&mut cluster, 2, log_end(&[(0, 2)], false));
    report(&mut cluster, 3, log_end(&[(0, 4)], false));

    cluster.run(&Command::ElectLeaders { unclean: true, partitions: None });
    assert_eq!(cluster.partition("a").leader, 3);
    assert!(cluster.partition("a").recovering);
}

#[test]
fn the_expiry_offset_follows_the_slowest_cleaner_of_a_complete_isr() {
    let mut cluster = running();
    assert_eq!([(1, 9), (2, 7), (3, 8)].map(|(id, end)| cleaned(&mut cluster, id, end)), [0, 0, 7]);
    assert_eq!(cleaned(&mut cluster, 2, 0), 7);

    cluster.fence(3);
    assert_eq!(cleaned(&mut cluster, 2, 9), 7);
}

#[test]
fn a_log_below_the_expiry_offset_waits_for_every_replica() {
    let mut cluster = running();
    assert_eq!([1, 2, 3].map(|id| cleaned(&mut cluster, id, 7)), [0, 0, 7]);
    let mut cluster = stopped(cluster);

    assert_eq!([1, 2, 3].map(|id| report(&mut cluster, id, log_end(&[(0, 5)], true))), [NO_NODE, NO_NODE, 1]);
    assert!(cluster.partition("a").recovering);
    assert_eq!(cleaned(&mut cluster, 1, 5), 0);
}

#[test]
fn an_older_copy_with_a_diverging_tail_loses_to_a_replica_outside_the_elr() {
    for (expiry_offset, committed) in [(0, Some(LogPosition { epoch: 1, end: 101 })), (500, None)] {
        let mut cluster = running();
        for broker in 1..=3 {
            cleaned(&mut cluster, broker, expiry_offset);
        }
        cluster.set("a", "min.insync.replicas", "1");
        let mut cluster = stopped(cluster);

        let LogStatus::End { log, has_waited } = log_end(&[(0, 100), (1, 900)], false) else { unreachable!() };
        report(&mut cluster, 1, log_end(&[(0, 105)], false));
        report(&mut cluster, 2, LogStatus::End { log: LogSummary { committed, ..log }, has_waited });
        assert_eq!(report(&mut cluster, 3, log_end(&[(0, 100), (1, 950)], false)), 3);
    }
}

#[test]
fn a_restarted_replica_waits_for_a_withdrawn_one() {
    let mut cluster = stopped(running());
    let assign = |cluster: &Cluster, dir: DirId| {
        let partitions = vec![(cluster.image.topic_id("a").unwrap(), 0)];
        let dirs = vec![DirAssignment { dir, partitions }];
        Command::AssignReplicasToDirs { broker: 3, broker_epoch: cluster.epoch(3), dirs }
    };
    cluster.run(&assign(&cluster, DirId::LOST));
    report(&mut cluster, 3, log_end(&[(0, 9)], true));
    assert_eq!([1, 2].map(|id| report(&mut cluster, id, log_end(&[(0, 2)], false))), [NO_NODE, NO_NODE]);

    cluster.run(&assign(&cluster, cluster.image.broker(3).unwrap().dirs[0]));
    assert_eq!(cluster.partition("a").leader, 3);
}

#[test]
fn an_empty_log_waits_before_an_unclean_election() {
    let mut cluster = stopped(running());
    cluster.set("a", "unclean.leader.election.enable", "true");

    assert_eq!(report(&mut cluster, 3, log_end(&[], false)), NO_NODE);
    assert_eq!(report(&mut cluster, 3, log_end(&[], true)), 3);
}

/// Broker 2 leads with the shorter log of the two that were eligible.
fn led_by_the_shorter_log(min_isr: &str) -> Cluster {
    let mut cluster = stopped(running());
    assert_eq!(report(&mut cluster, 2, log_end(&[(0, 5)], true)), 2);
    cluster.set("a", "min.insync.replicas", min_isr);
    cluster
}

/// A log of six records, of which the first `committed` are below its stored high watermark.
fn longer_log(committed: i64, has_waited: bool) -> LogStatus {
    let last = LogPosition { epoch: 0, end: 6 };
    let committed = Some(LogPosition { epoch: 0, end: committed });
    LogStatus::End { log: LogSummary { start: 0, epochs: vec![last], last, committed }, has_waited }
}

#[test]
fn after_a_write_only_a_stored_high_watermark_outweighs_the_leader() {
    for (committed, is_restarted, winner) in [(5, false, 2), (5, true, 2), (6, false, 1), (6, true, 1)] {
        let mut cluster = led_by_the_shorter_log("2");
        let last = LogPosition { epoch: cluster.partition("a").leader_epoch, end: 305 };
        report(&mut cluster, 2, LogStatus::Appended);
        if is_restarted {
            cluster.fence(2);
            let log = LogSummary { start: 0, epochs: vec![LogPosition { epoch: 0, end: 5 }], last, committed: None };
            report(&mut cluster, 2, LogStatus::End { log, has_waited: false });
        }

        assert_eq!(report(&mut cluster, 1, longer_log(committed, true)), winner, "{committed} {is_restarted}");
    }
}

#[test]
fn the_former_isr_stays_eligible_until_the_new_leader_may_commit() {
    let endings: [fn(&mut Cluster); 3] = [
        |cluster| _ = report(cluster, 1, LogStatus::Appended),
        |cluster| _ = report(cluster, 1, longer_log(5, true)),
        |cluster| _ = cluster.alter_partition(1, cluster.isr_change("a", &[1, 2])).unwrap(),
    ];
    for end in endings {
        let mut cluster = led_by_the_shorter_log("1");
        assert_eq!(report(&mut cluster, 1, longer_log(5, false)), 1);
        assert_eq!(cluster.partition("a").elr[..], [2]);

        end(&mut cluster);
        assert!(cluster.partition("a").elr.is_empty());
    }

    let mut cluster = led_by_the_shorter_log("1");
    assert_eq!(report(&mut cluster, 1, longer_log(6, false)), 1);
    assert!(cluster.partition("a").elr.is_empty(), "broker 2 is known to lack a committed record");
}
