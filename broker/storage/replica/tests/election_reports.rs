//! What a replica reports to the controller about elections and retention.

use millrace_metadata::features::{MILLRACE_VERSION, ONE_HISTORY};
use millrace_metadata::record::{BrokerRegistration, PartitionDelta};
use millrace_metadata::replica_logs::{LogComparison, LogPosition, LogStatus, ReplicaLogs};
use millrace_metadata::{DirId, IncarnationId, NO_NODE, PartitionImage, Record, TopicId};
use millrace_replica::{ELECTION_WAIT_MS, ElectionReports};

use crate::common::{NODE, TestBroker, append};

const TOPIC: TopicId = TopicId([1; 16]);
const OTHER: i32 = 2;

fn elect(leader: i32) -> Record {
    let isr = [leader].into_iter().filter(|node| *node != NO_NODE).collect();
    let delta = PartitionDelta { leader: Some(leader), isr: Some(isr), ..Default::default() };
    Record::PartitionChange { topic: TOPIC, index: 0, delta: Box::new(delta) }
}

fn logs(logs: ReplicaLogs) -> Record {
    Record::ReplicaLogs { topic: TOPIC, index: 0, logs: Box::new(logs) }
}

fn apply(broker: &mut TestBroker, records: &[Record]) {
    for record in records {
        broker.image.apply(record);
    }
    broker.image.index += 1;
    broker.apply();
}

fn due(reports: &mut ElectionReports, broker: &TestBroker, now_ms: i64) -> Vec<LogStatus> {
    reports.due(&broker.manager, now_ms).into_iter().map(|report| report.status).collect()
}

/// Leads a partition with two replicas and three records, alone in its ISR.
fn leader() -> TestBroker {
    let incarnation = IncarnationId([1; 16]);
    let registration =
        BrokerRegistration { id: NODE, incarnation, endpoints: vec![], rack: None, dirs: vec![], features: vec![] };
    let partition = PartitionImage::new(&[NODE, OTHER], &[DirId::ZERO; 2]);
    let records = [
        Record::FeatureLevel { name: MILLRACE_VERSION.into(), level: ONE_HISTORY },
        Record::RegisterBroker {
            registration: Box::new(registration),
            epoch: 1,
            fenced: false,
            in_controlled_shutdown: false,
            index: 0,
            shutdown_at: 0,
        },
        Record::Topic { name: "t".into(), id: TOPIC },
        Record::Partition { topic: TOPIC, index: 0, partition: Box::new(partition) },
        elect(NODE),
    ];

    let mut broker = TestBroker::new(1);
    apply(&mut broker, &records);
    append(&broker.partition("t", 0), 3);
    broker.commit();
    broker
}

/// A leader whose retention has found that all three records have expired.
fn expiring(is_full: bool) -> TestBroker {
    let broker = leader();
    broker.stores[0].set_full(is_full);
    assert_eq!(broker.manager.apply_retention(i64::MAX / 2), 1);
    broker
}

fn start(broker: &TestBroker) -> i64 {
    broker.partition("t", 0).log_start_offset()
}

#[test]
fn retention_deletes_once_the_metadata_has_its_report() {
    let mut broker = expiring(false);
    let mut reports = ElectionReports::default();
    for _ in 0..2 {
        assert_eq!(due(&mut reports, &broker, 0), [LogStatus::Trimmed { start: 3 }]);
        assert_eq!(start(&broker), 0);
    }

    apply(&mut broker, &[logs(ReplicaLogs { trims: vec![LogPosition { epoch: 1, end: 3 }], ..Default::default() })]);
    assert_eq!(due(&mut reports, &broker, 0), []);
    assert_eq!(start(&broker), 3);
}

#[test]
fn retention_drops_its_request_with_the_leader_epoch() {
    for elections in [vec![elect(OTHER)], vec![elect(OTHER), elect(NODE)], vec![elect(NO_NODE), elect(NODE)]] {
        let mut broker = expiring(false);
        apply(&mut broker, &elections);

        assert_eq!(due(&mut ElectionReports::default(), &broker, 0), [], "{elections:?}");
        assert_eq!(start(&broker), 0, "{elections:?}");
    }
}

#[test]
fn retention_does_not_wait_on_a_full_disk() {
    let broker = expiring(true);

    assert_eq!(start(&broker), 3);
    assert_eq!(due(&mut ElectionReports::default(), &broker, 0), [LogStatus::Trimmed { start: 3 }]);
}

#[test]
fn a_restarted_replica_waits_again_only_when_a_leader_has_left() {
    let comparison = LogComparison { since_epoch: 2, candidates: Vec::new(), elected: None, is_provisional: false };
    let mut broker = leader();
    let mut reports = ElectionReports::default();
    let mut has_waited = |broker: &TestBroker, now_ms| match due(&mut reports, broker, now_ms).as_slice() {
        [LogStatus::End { has_waited, .. }] => *has_waited,
        other => panic!("{other:?}"),
    };

    apply(&mut broker, &[elect(NO_NODE)]);
    broker.crash(&[]);
    assert!(!has_waited(&broker, 0));
    assert!(has_waited(&broker, ELECTION_WAIT_MS));

    // A cancelled reassignment begins a leader epoch too.
    apply(&mut broker, &[elect(NO_NODE)]);
    assert!(has_waited(&broker, ELECTION_WAIT_MS));

    // The ISR is empty again by the next check, and the comparison is still open.
    let open = logs(ReplicaLogs { comparison: Some(comparison), ..Default::default() });
    apply(&mut broker, &[elect(OTHER), elect(NO_NODE), open]);
    assert!(!has_waited(&broker, 2 * ELECTION_WAIT_MS));
    assert!(has_waited(&broker, 3 * ELECTION_WAIT_MS));
}
