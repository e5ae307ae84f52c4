use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const ID: &str = "t";
const TIMEOUT_MS: i32 = 1_000;

/// A shard, its log and the marker tasks that it has released.
struct Harness {
    shard: Shard,
    log: Vec<ReplayRecord>,
    tasks: Vec<MarkerTask>,
    now: Now,
    next_id: i64,
}

fn shard(coordinator_epoch: i32) -> Shard {
    let settings = TransactionSettings {
        max_timeout_ms: 900_000,
        timeout_check_interval_ms: 10,
        expiration_ms: 50_000,
        expiration_interval_ms: 10,
        max_batch_bytes: 1_000,
    };
    Shard::new(Arc::new(settings), coordinator_epoch, tokio::sync::mpsc::unbounded_channel().0, Instant::now())
}

impl Harness {
    fn new() -> Harness {
        Harness { shard: shard(0), log: vec![], tasks: vec![], now: Now { wall_ms: 0, monotonic_ms: 0 }, next_id: 100 }
    }

    fn run<T>(&mut self, transition: impl FnOnce(&mut Shard, Option<i64>, Now, &mut Effects) -> T) -> T {
        let mut out = Effects::default();
        self.next_id += 1;
        let result = transition(&mut self.shard, Some(self.next_id), self.now, &mut out);
        self.log.extend(out.records.iter().map(|(key, value)| ReplayRecord {
            offset: 0,
            key: Some(Bytes::copy_from_slice(key)),
            value: value.map(Bytes::copy_from_slice),
            transactional_producer: None,
        }));
        assert!(out.responses.iter().all(|(_, release)| *release == Release::Committed));
        self.tasks.extend(out.responses.into_iter().map(|(markers, _)| markers.0));
        result
    }

    fn init(&mut self, expected: Option<ProducerEpoch>) -> Result<ProducerEpoch, Refusal> {
        self.run(|shard, spare, now, out| {
            shard.init(ID, InitRequest { expected, timeout_ms: TIMEOUT_MS }, spare, now, out)
        })
    }

    fn add(&mut self, producer: ProducerEpoch, index: i32, bumps: bool) -> Result<(), Refusal> {
        let partitions = Partitions::from([("a".to_owned(), BTreeSet::from([index]))]);
        self.run(|shard, _, now, out| {
            shard.add(ID, AddRequest { producer, partitions: &partitions, epoch_per_txn: bumps }, now, out)
        })
    }

    fn end(&mut self, producer: ProducerEpoch, commit: bool, bumps: bool) -> Result<ProducerEpoch, Refusal> {
        self.run(|shard, spare, now, out| {
            shard.change(ID, now, out, |txn| {
                if bumps { txn.end_and_bump(producer, commit, spare) } else { txn.end(producer, commit) }
            })
        })
    }

    fn write_markers(&mut self) -> Vec<MarkerTask> {
        let tasks = std::mem::take(&mut self.tasks);
        for task in tasks.iter() {
            self.run(|shard, _, now, out| shard.markers_written(task, now, out));
        }
        tasks
    }

    fn advance(&mut self, ms: i64) {
        self.now.wall_ms += ms;
        self.run(|shard, _, now, out| shard.tick(now, out));
        self.run(|shard, _, now, out| shard.expire(now, out));
    }

    /// Moves to a new coordinator, which must have the same state.
    fn reload(&mut self) {
        let mut next = shard(self.shard.coordinator_epoch + 1);
        self.log.iter().for_each(|record| next.replay(record.clone(), self.now).unwrap());
        assert_eq!(next.transactions, self.shard.transactions);
        self.shard = next;
        self.tasks.clear();
        self.run(|shard, _, now, out| shard.on_loaded(now, out));
    }

    fn set_epoch(&mut self, epoch: i16) -> ProducerEpoch {
        let txn = self.shard.transactions.get_mut(ID).unwrap();
        txn.producer.epoch = epoch;
        txn.producer
    }
}

fn error<T>(code: ErrorCode) -> Result<T, Refusal> {
    Err(code.into())
}

#[test]
fn a_delayed_init_does_not_turn_a_retried_commit_into_an_error() {
    let mut h = Harness::new();
    let old = h.init(None).unwrap();
    let producer = h.init(Some(old)).unwrap();
    h.add(producer, 0, false).unwrap();
    h.end(producer, true, false).unwrap();
    h.write_markers();
    assert_eq!(h.init(Some(old)), Ok(producer));
    assert_eq!(h.end(producer, true, false), Ok(producer));
}

/// A reload at the same leader epoch releases a second task while the first may still be running.
#[test]
fn a_leftover_marker_task_does_not_complete_the_next_transaction() {
    let mut h = Harness::new();
    let producer = h.init(None).unwrap();
    h.add(producer, 0, false).unwrap();
    h.end(producer, true, false).unwrap();
    let leftover = h.write_markers().remove(0);
    h.advance(1);
    h.add(producer, 0, false).unwrap();
    h.end(producer, true, false).unwrap();
    assert_eq!((h.shard.is_pending(&leftover), h.shard.is_pending(&h.tasks[0])), (false, true));
}

#[test]
fn a_new_producer_aborts_and_fences_the_old_one() {
    for bumps in [false, true] {
        let mut h = Harness::new();
        let old = h.init(None).unwrap();
        h.add(old, 0, bumps).unwrap();
        assert_eq!(h.init(None), error(ErrorCode::ConcurrentTransactions));
        assert_eq!(h.end(old, true, bumps), error(ErrorCode::ProducerFenced));
        let marker = h.write_markers()[0].marker;
        assert_eq!((marker.committed, marker.producer_epoch), (false, 1));
        assert_eq!(h.init(None), Ok(ProducerEpoch { epoch: 2, ..old }));
        assert_eq!(h.add(old, 0, bumps), error(ErrorCode::ProducerFenced));
        assert_eq!(h.init(Some(old)), error(ErrorCode::ProducerFenced));
    }
}

#[test]
fn end_txn_can_be_repeated_across_a_reload_but_not_reversed() {
    for bumps in [false, true] {
        let mut h = Harness::new();
        let producer = h.init(None).unwrap();
        assert_eq!(h.end(producer, true, bumps), error(ErrorCode::InvalidTxnState));
        h.add(producer, 0, bumps).unwrap();
        let next = h.end(producer, true, bumps).unwrap();
        assert_eq!(next.epoch, i16::from(bumps));
        h.reload();
        assert_eq!(h.end(producer, true, bumps), error(ErrorCode::ConcurrentTransactions));
        assert_eq!(h.add(next, 0, bumps), error(ErrorCode::ConcurrentTransactions));
        assert_eq!(h.write_markers()[0].marker.coordinator_epoch, 1);
        assert_eq!(h.end(producer, true, bumps), Ok(next));
        assert_eq!(h.end(producer, false, bumps), error(ErrorCode::InvalidTxnState));
    }
}

#[test]
fn the_last_epoch_continues_under_a_new_producer_id() {
    let mut h = Harness::new();
    h.init(None).unwrap();
    let last = h.set_epoch(i16::MAX - 1);
    h.add(last, 0, true).unwrap();
    let next = h.end(last, true, true).unwrap();
    assert!(next.id != last.id && next.epoch == 0);
    assert_eq!(h.add(next, 0, true), error(ErrorCode::ConcurrentTransactions));
    h.reload();
    let marker = h.write_markers()[0].marker;
    assert_eq!((marker.producer_id, marker.producer_epoch), (last.id, i16::MAX));
    assert_eq!(h.end(last, true, true), Ok(next));
    let last = h.set_epoch(i16::MAX - 1);
    let next = h.init(Some(last)).unwrap();
    assert!(next.id != last.id && next.epoch == 0);
    assert_eq!(h.init(Some(last)), Ok(next));
}

#[test]
fn transactions_time_out_and_idle_ids_expire() {
    let mut h = Harness::new();
    let producer = h.init(None).unwrap();
    h.add(producer, 0, true).unwrap();
    h.advance(TIMEOUT_MS.into());
    assert_eq!(h.tasks, []);
    h.advance(60_000);
    assert!(!h.write_markers()[0].marker.committed);
    assert_eq!(h.end(producer, true, true), error(ErrorCode::ProducerFenced));
    assert_eq!(h.end(producer, false, true), Ok(ProducerEpoch { epoch: 1, ..producer }));
    h.advance(50_000);
    h.reload();
    assert_eq!(h.add(producer, 0, true), error(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn a_producer_recovers_from_a_timeout_unless_another_took_over() {
    for epoch in [0, i16::MAX - 1] {
        for bumps in [false, true] {
            let mut h = Harness::new();
            h.init(None).unwrap();
            let old = h.set_epoch(epoch);
            h.add(old, 0, bumps).unwrap();
            h.advance(2_000);
            assert_eq!(h.end(old, true, bumps), error(ErrorCode::ProducerFenced));
            h.reload();
            h.write_markers();

            let next = if bumps { h.end(old, false, true) } else { h.init(Some(old)) }.unwrap();
            h.add(next, 0, bumps).unwrap();

            h.advance(2_000);
            h.write_markers();
            h.init(None).unwrap();
            assert_eq!(h.init(Some(next)), error(ErrorCode::ProducerFenced));
        }
    }
}

#[test]
fn a_reload_at_the_same_epoch_replaces_the_marker_task() {
    let mut h = Harness::new();
    let producer = h.init(None).unwrap();
    h.add(producer, 0, false).unwrap();
    h.end(producer, true, false).unwrap();
    let replaced = h.tasks[0].clone();

    h.shard.coordinator_epoch -= 1;
    h.reload();
    assert_eq!(replaced.marker, h.tasks[0].marker);
    assert!(!h.shard.is_pending(&replaced));
}

/// Otherwise a deposed coordinator would acknowledge the commit of a transaction that it has never seen.
#[test]
fn a_repeated_end_txn_waits_for_a_new_record() {
    let mut h = Harness::new();
    let producer = h.init(None).unwrap();
    h.add(producer, 0, false).unwrap();
    h.end(producer, true, false).unwrap();
    h.write_markers();

    let records = h.log.len();
    let repeated = h.run(|shard, _, now, out| {
        shard.on_connection(ID, producer, Some(Instant::now()), out, |shard, out| {
            shard.change(ID, now, out, |txn| txn.end(producer, true))
        })
    });
    assert_eq!(repeated, Ok(producer));
    assert_eq!(h.log.len(), records + 1);
}

proptest! {
    /// Requests come from any identity ever handed out. Each added partition gets one marker, and that marker commits
    /// only if an EndTxn asked for it.
    #[test]
    fn every_transaction_gets_the_outcome_that_was_acknowledged(
        bumps: bool,
        steps in proptest::collection::vec((0..8, any::<proptest::sample::Index>(), any::<bool>()), 1..80),
    ) {
        let mut h = Harness::new();
        let mut known = vec![h.init(None).unwrap()];
        let (mut added, mut decided) = (BTreeSet::new(), None);
        for (at, (step, index, flag)) in (0..).zip(steps) {
            let producer = *index.get(&known[known.len().saturating_sub(2)..]);
            match step {
                0 => known.extend(h.init(flag.then_some(producer))),
                1 | 2 => added.extend(h.add(producer, at, bumps).ok().map(|()| at)),
                3 | 4 => if let Ok(next) = h.end(producer, flag, bumps) {
                    known.push(next);
                    decided = decided.or((!h.tasks.is_empty()).then_some(flag));
                },
                5 => h.reload(),
                6 => h.advance(600),
                _ => for task in h.write_markers() {
                    prop_assert_eq!(task.marker.committed, decided.take().unwrap_or(false));
                    prop_assert_eq!(task.partitions.get("a").cloned().unwrap_or_default(), std::mem::take(&mut added));
                },
            }
        }
    }

    #[test]
    fn malformed_records_do_not_panic(mut bytes: Vec<u8>, version in 0u8..2) {
        bytes.splice(..0, [0, version]);
        let _ = (decode_key(bytes.clone().into()), decode_value(bytes.into()));
    }
}
