use millrace_metadata::ErrorCode;

use super::*;
use crate::log_batches::LogBatch;

const A: Owner = Owner(1);
const B: Owner = Owner(2);
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

struct Fixture {
    partition: SharePartition,
    rules: Rules,
    log: Vec<LogBatch>,
    demand: Demand,
    now_ms: i64,
}

/// A log of `count` batches of `size` records.
fn fixture(count: i64, size: i64) -> Fixture {
    let rules = Rules::default();
    Fixture {
        partition: SharePartition::load(&ShareState { start_offset: 0, ..ShareState::default() }, &rules),
        rules,
        log: (0..count).map(|n| LogBatch { first: n * size, last: (n + 1) * size - 1, is_aborted: false }).collect(),
        demand: Demand { owner: A, max_records: 500, batch_size: 500, is_exact: false },
        now_ms: 0,
    }
}

impl Fixture {
    fn fetch(&mut self, owner: Owner) -> Vec<(i64, i64, i16)> {
        let Some(from) = self.partition.next_offset(&self.rules) else { return Vec::new() };
        let read = &self.log[self.log.partition_point(|batch| batch.last < from)..];
        let acquired = self.partition.acquire(from, read, Demand { owner, ..self.demand }, &self.rules, self.now_ms);
        acquired.iter().map(|span| (span.first, span.last, span.value)).collect()
    }

    fn send(&mut self, owner: Owner, first: i64, last: i64, types: &[i8]) -> Result<(), ErrorCode> {
        let batches = [Span { first, last, value: types.to_vec() }];
        AcknowledgementBatch::validate(&batches, true)?;
        self.partition.acknowledge(owner, &batches, &self.rules, self.now_ms).map_err(|error| error.code)
    }

    fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        self.partition.expire(&self.rules, self.now_ms);
    }
}

#[test]
fn the_acquire_mode_decides_whether_a_batch_is_completed() {
    let mut f = fixture(9, 10);
    f.demand = Demand { max_records: 25, batch_size: 20, ..f.demand };
    assert_eq!(f.fetch(A), [(0, 19, 1), (20, 29, 1)]);
    f.demand.is_exact = true;
    assert_eq!(f.fetch(B), [(30, 54, 1)]);
    f.send(B, 30, 54, &[RELEASE]).unwrap();
    f.demand.max_records = 20;
    assert_eq!(f.fetch(A), [(30, 49, 2)]);
    assert_eq!(f.fetch(A), [(50, 54, 2), (55, 69, 1)]);
}

#[test]
fn an_unfinished_record_holds_back_the_window() {
    let mut f = fixture(30, 10);
    f.rules.max_in_flight = 100;
    assert_eq!((f.fetch(A), f.fetch(B)), (vec![(0, 99, 1)], vec![]));
    f.send(A, 1, 99, &[ACCEPT]).unwrap();
    assert_eq!(f.partition.next_offset(&f.rules), None);
    let (_, write) = f.partition.take_write().unwrap();
    assert_eq!((write.start_offset, write.delivery_complete_count, write.lag(300)), (0, 99, Some(201)));
    f.send(A, 0, 0, &[REJECT]).unwrap();
    assert_eq!(f.fetch(B), [(100, 199, 1)]);
}

#[test]
fn a_huge_batch_is_delivered_in_parts() {
    assert_eq!(fixture(1, 1_000_000).fetch(A), [(0, 22_000, 1)]);
}

#[test]
fn a_renewal_postpones_the_expiry_of_its_records_only() {
    let mut f = fixture(1, 4);
    f.fetch(A);
    f.advance(20_000);
    f.send(A, 2, 3, &[RENEW]).unwrap();
    assert!(!f.partition.needs_write());
    f.advance(10_000);
    assert_eq!(f.send(A, 0, 3, &[ACCEPT]), Err(ErrorCode::InvalidRecordState));
    assert_eq!((f.partition.next_deadline(), f.fetch(B)), (Some(50_000), vec![(0, 1, 2)]));
    f.rules.may_renew = false;
    assert_eq!(f.send(A, 2, 3, &[RENEW]), Err(ErrorCode::InvalidRecordState));
    assert_eq!(f.send(A, 2, 3, &[ACCEPT, RELEASE]), Ok(()));
}

#[test]
fn a_refused_acknowledgement_changes_nothing() {
    let mut f = fixture(2, 5);
    f.demand.max_records = 5;
    assert_eq!((f.fetch(A), f.fetch(B)), (vec![(0, 4, 1)], vec![(5, 9, 1)]));
    assert_eq!(f.send(A, 0, 5, &[ACCEPT]), Err(ErrorCode::InvalidRecordState));
    let malformed: [(i64, i64, &[i8]); 7] = [
        (5, 10, &[1]),
        (6, 5, &[1]),
        (5, 9, &[]),
        (5, 9, &[1, 1]),
        (5, 9, &[5]),
        (i64::MIN, 9, &[1]),
        (5, i64::MAX, &[1]),
    ];
    for (first, last, types) in malformed {
        assert_eq!(f.send(B, first, last, types), Err(ErrorCode::InvalidRequest), "{first} {last} {types:?}");
    }
    assert!(!f.partition.needs_write());
}

/// The sizes are those of Kafka 4.3.1.
#[test]
fn deliveries_shrink_before_the_last_attempt() {
    let mut f = fixture(4, 128);
    (f.rules.delivery_count_limit, f.demand.max_records, f.demand.batch_size) = (10, 512, 512);
    for (attempt, size) in (1..).zip([512, 512, 512, 512, 512, 256, 128, 64, 32, 1]) {
        assert_eq!(f.fetch(A), [(0, size - 1, attempt)]);
        f.send(A, 0, size - 1, &[RELEASE]).unwrap();
    }
    assert_eq!((f.partition.start_offset(), f.fetch(A)), (1, vec![(1, 1, 10)]));
}

#[test]
fn compacted_aborted_and_deleted_records_are_skipped() {
    let mut f = fixture(6, 10);
    f.log[3].is_aborted = true;
    f.log.remove(1);
    assert_eq!(f.fetch(A), [(0, 9, 1), (20, 29, 1), (40, 59, 1)]);
    f.partition.release_all(A, &f.rules);
    f.log.remove(1);
    f.partition.follow_log_start(5);
    assert_eq!(f.fetch(B), [(5, 9, 2), (40, 59, 2)]);
    f.send(B, 0, 9, &[ACCEPT]).unwrap();
    assert_eq!(f.partition.start_offset(), 40);
}

#[test]
fn a_dead_letter_is_finished_only_after_its_copy() {
    let mut f = fixture(1, 2);
    (f.rules.dead_letter_topic, f.rules.delivery_count_limit) = (Some("dlq.t".into()), 2);
    f.fetch(A);
    f.send(A, 0, 1, &[REJECT, RELEASE]).unwrap();
    f.fetch(A);
    f.advance(30_000);
    let (_, stored) = f.partition.take_write().unwrap();
    f.partition = SharePartition::load(&stored, &f.rules);
    let letters = Vec::from_iter(f.partition.dead_letters());
    assert_eq!(letters, [Span { first: 0, last: 0, value: (1, true) }, Span { first: 1, last: 1, value: (2, false) }]);
    assert_eq!((f.partition.start_offset(), f.fetch(A)), (0, vec![]));
    f.partition.archive(&letters);
    assert_eq!(f.partition.start_offset(), 2);
}
