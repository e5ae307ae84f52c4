//! A log that evicts its producers must decide every append as one that keeps them all in memory.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_log::manager::NoopObserver;
use millrace_log::{
    AppendError, DirSetup, LeaderAppend, LogDerive, LogManager, LogRequest, Origin, PartitionKey, PartitionLog,
    TxnGuard,
};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{DirId, TopicId};
use millrace_records::record::{Record, put_record};
use millrace_records::{BatchHeader, Marker};
use millrace_store::{LogStore, MemoryDisk, MemoryStore, ReadSpec};
use proptest::prelude::*;

const KEY: PartitionKey = (TopicId([1; 16]), 0);
const TRANSACTIONAL: i16 = 0x10;
const TIMESTAMP: i64 = 1000;

struct Node {
    disks: [MemoryDisk; 2],
    stores: [MemoryStore; 2],
    manager: LogManager,
    log: Arc<PartitionLog>,
}

impl Node {
    fn new() -> Node {
        Node::open([MemoryDisk::new(), MemoryDisk::new()])
    }

    fn open(disks: [MemoryDisk; 2]) -> Node {
        let stores = disks.each_ref().map(|disk| MemoryStore::open_manual(disk, Arc::new(LogDerive)).unwrap());
        let dir = |(n, store): (u8, &MemoryStore)| DirSetup {
            path: format!("/{n}").into(),
            id: DirId([n; 16]),
            store: Ok(Arc::new(store.clone())),
        };
        let manager = LogManager::open((3..).zip(&stores).map(dir).collect());
        let request = LogRequest { key: KEY, dir: DirId::ZERO, preexisting: false };
        let slot = manager.get_or_create(&[request], 1).remove(0).unwrap();
        let log = Arc::new(manager.open_log(&slot, Arc::new(TopicConfig::default()), Arc::new(NoopObserver)).unwrap());
        log.load().unwrap();
        Node { disks, stores, manager, log }
    }

    fn crash(&mut self) {
        for store in &self.stores {
            store.sync().unwrap();
            store.crash();
        }
        *self = Node::open(self.disks.clone());
    }

    fn ingest(&self) {
        self.stores.iter().for_each(|store| store.ingest().unwrap());
    }

    /// The first pass only marks the producers as idle.
    fn evict(&self, limit_bytes: u64) {
        (0..2).for_each(|_| self.manager.evict_producers([&self.log].into_iter(), limit_bytes).unwrap());
    }

    fn move_log(&self) {
        let other = self.manager.dirs().iter().find(|dir| !Arc::ptr_eq(dir, &self.log.location().dir)).unwrap();
        let mut copy = self.manager.begin_copy(KEY, &self.log, other, Arc::new(NoopObserver)).unwrap();
        while !copy.step().unwrap() {}
        copy.finish(&self.manager, || ()).unwrap();
    }

    /// The base offset, and whether the batch was a duplicate.
    fn append(&self, batch: BytesMut, origin: Origin, guard: TxnGuard) -> Result<(i64, bool), AppendError> {
        let cx = LeaderAppend { origin, api_version: 12, now_ms: TIMESTAMP, leader_epoch: 0, after_gap: false };
        let appended = self.log.append_as_leader(self.log.check(batch, cx)?.guarded(guard), cx)?;
        Ok((appended.base_offset, appended.bytes == 0))
    }

    fn send(&self, batch: BytesMut) -> Result<(i64, bool), AppendError> {
        self.append(batch, Origin::Client, self.log.begin_verification())
    }

    fn end_txn(&self, (producer_id, producer_epoch): (i64, i16), committed: bool) -> Result<(i64, bool), AppendError> {
        let marker = Marker { producer_id, producer_epoch, coordinator_epoch: 0, committed };
        self.append(marker.encode(TIMESTAMP), Origin::Coordinator, TxnGuard::None)
    }

    fn batches(&self, from: i64) -> Bytes {
        let spec = ReadSpec { from, until: i64::MAX, max_bytes: usize::MAX, at_least_one: true, copy: false };
        self.log.read(spec).unwrap().batches.concat().into()
    }
}

/// One record. Producers with odd ids are transactional.
fn batch((producer_id, producer_epoch): (i64, i16), base_sequence: i32) -> BytesMut {
    let mut payload = Vec::new();
    put_record(&mut payload, Record { timestamp_delta: 0, offset_delta: 0, key: None, value: Some(b"v") }, &[]);
    let attributes = if producer_id % 2 == 1 { TRANSACTIONAL } else { 0 };
    BatchHeader { attributes, producer_id, producer_epoch, base_sequence, ..BatchHeader::new(1, TIMESTAMP) }
        .encode(&payload)
}

#[test]
fn memory_is_released_and_stays_free_after_a_restart() {
    const PRODUCERS: i64 = 5000;
    let mut node = Node::new();
    node.send(batch((1, 0), 0)).unwrap();
    let one = node.manager.producer_bytes();
    (1..PRODUCERS).for_each(|n| _ = node.send(batch((2 * n, 0), 0)).unwrap());
    assert_eq!(node.manager.producer_bytes(), one * PRODUCERS as u64);
    // Nothing else ingests the batches. The open transaction stays.
    node.evict(100 * one);
    assert_eq!(node.manager.producer_bytes(), one);
    node.crash();
    assert_eq!((node.manager.producer_bytes(), node.log.first_open_txn()), (one, Some(0)));
    assert_eq!(node.log.producers().unwrap().len() as i64, PRODUCERS);
    assert_eq!(node.send(batch((20, 0), 0)).unwrap(), (10, true));
    assert_eq!(node.log.expire_producers(TIMESTAMP + 1, 1).unwrap() as i64, PRODUCERS - 1);
    assert_eq!(node.log.producers().unwrap().len(), 1);
}

#[test]
fn a_batch_verified_before_an_evicted_marker_opens_no_transaction() {
    let node = Node::new();
    node.send(batch((1, 0), 0)).unwrap();
    let guard = node.log.begin_verification();
    node.end_txn((1, 0), false).unwrap();
    node.evict(0);
    assert_eq!(node.manager.producer_bytes(), 0);
    assert!(matches!(node.append(batch((1, 0), 1), Origin::Client, guard), Err(AppendError::InvalidTxnState { .. })));
    assert_eq!(node.send(batch((1, 0), 1)).unwrap(), (2, false));
}

#[test]
fn an_expired_producer_does_not_return_from_an_outdated_row() {
    let mut node = Node::new();
    node.send(batch((1, 0), 0)).unwrap();
    node.send(batch((2, 0), 0)).unwrap();
    node.ingest();
    node.crash();
    // Producer 1's row has an open transaction, because the marker is not ingested.
    node.end_txn((1, 0), true).unwrap();
    assert_eq!(node.log.expire_producers(TIMESTAMP + 1, 1).unwrap(), 2);
    assert_eq!(node.log.producers().unwrap(), []);
    assert_eq!(node.send(batch((1, 0), 7)).unwrap(), (3, false));
    assert_eq!(node.log.first_open_txn(), Some(3));
}

#[test]
fn a_producer_is_forgotten_when_its_only_batch_is_truncated() {
    let node = Node::new();
    node.send(batch((2, 0), 0)).unwrap();
    node.send(batch((1, 0), 0)).unwrap();
    node.end_txn((1, 0), true).unwrap();
    node.ingest();

    node.log.truncate(1).unwrap();
    assert_eq!(node.log.producers().unwrap(), reference(&node).log.producers().unwrap());
    assert_eq!(node.send(batch((1, 0), 1)).unwrap(), (1, false));
}

/// With five requests in flight, a producer retries only the last five batches that it has sent.
#[test]
fn a_truncation_down_to_evicted_batches_keeps_those_that_can_be_retried() {
    const SENT: i32 = 10;

    for kept in SENT - 4..SENT {
        let mut node = Node::new();
        for sequence in 0..SENT {
            node.send(batch((2, 0), sequence)).unwrap();
        }
        node.ingest();
        node.log.set_log_start(kept.into()).unwrap();
        node.log.truncate(kept.into()).unwrap();
        node.crash();

        for sequence in SENT - 5..SENT {
            assert_eq!(node.send(batch((2, 0), sequence)).unwrap(), (sequence.into(), sequence < kept), "{kept} kept");
        }
    }
}

#[test]
fn a_batch_is_no_duplicate_of_an_aborted_one_after_a_restart() {
    let mut node = Node::new();
    node.send(batch((1, 0), 0)).unwrap();
    assert_eq!(node.send(batch((1, 0), 0)).unwrap(), (0, true));
    node.end_txn((1, 0), false).unwrap();
    node.ingest();
    node.crash();

    assert!(matches!(node.send(batch((1, 0), 0)), Err(AppendError::SequenceReused { .. })));
    assert_eq!(node.send(batch((1, 1), 0)).unwrap(), (2, false));
}

#[test]
fn a_late_batch_is_also_recognized_after_a_restart() {
    let mut node = Node::new();
    node.end_txn((1, 0), false).unwrap();
    node.send(batch((1, 0), 0)).unwrap();
    assert_eq!(node.send(batch((1, 0), 0)).unwrap(), (1, true));
    node.ingest();
    node.crash();

    let mut other = millrace_records::BatchBuilder::new().producer(1, 0, 0).transactional();
    other.append(TIMESTAMP - 1, None, Some(b"other"));
    assert!(matches!(node.send(other.finish()), Err(AppendError::SequenceReused { .. })));
    assert!(node.send(batch((1, 0), 0)).unwrap().1);
}

#[test]
fn a_late_batch_of_an_aborted_transaction_does_not_pass_for_the_next_one() {
    let node = Node::new();
    node.end_txn((1, 0), false).unwrap();
    node.send(batch((1, 0), 0)).unwrap();
    assert_eq!(node.send(batch((1, 0), 0)).unwrap(), (1, true));

    let mut other = millrace_records::BatchBuilder::new().producer(1, 0, 0).transactional();
    other.append(TIMESTAMP - 1, None, Some(b"other"));
    assert!(matches!(node.send(other.finish()), Err(AppendError::SequenceReused { .. })));

    // The next batch on the same connection.
    let cx =
        LeaderAppend { origin: Origin::Client, api_version: 11, now_ms: TIMESTAMP, leader_epoch: 0, after_gap: true };
    assert!(matches!(node.log.append_as_leader(batch((1, 0), 1), cx), Err(AppendError::SequenceReused { .. })));
}

#[derive(Debug, Clone)]
enum Op {
    /// Producer, and the distances from its epoch and its next sequence number.
    Send(i64, i16, i32),
    EndTxn(i64, i16, bool),
    Ingest,
    Evict,
    Crash,
    Move,
    /// The follower copies all but this many offsets and becomes the leader. The old leader truncates.
    Failover(i64),
}

fn op() -> impl Strategy<Value = Op> {
    let epoch = || prop_oneof![8 => Just(0i16), 1 => Just(1), 1 => Just(-1)];
    prop_oneof![
        12 => (0i64..6, epoch(), prop_oneof![4 => Just(0), 2 => -6i32..2]).prop_map(|(id, e, s)| Op::Send(id, e, s)),
        4 => (0i64..3, epoch(), any::<bool>()).prop_map(|(n, epoch, commit)| Op::EndTxn(2 * n + 1, epoch, commit)),
        3 => Just(Op::Ingest),
        4 => Just(Op::Evict),
        1 => Just(Op::Crash),
        1 => Just(Op::Move),
        2 => (0i64..4).prop_map(Op::Failover),
    ]
}

/// A log with the same batches that has never ingested, evicted or loaded anything.
fn reference(node: &Node) -> Node {
    let reference = Node::new();
    reference.log.append_as_follower(node.batches(0), 0).unwrap();
    reference
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn eviction_changes_no_decision(ops in proptest::collection::vec(op(), 1..80)) {
        let (mut leader, mut follower) = (Node::new(), Node::new());
        // A producer whose every batch is truncated keeps the epoch of its truncated marker, so each keeps a batch.
        for id in [1, 3, 5] {
            leader.send(batch((id, 0), 0)).unwrap();
        }
        follower.log.append_as_follower(leader.batches(0), 0).unwrap();
        for op in ops {
            let expected = reference(&leader);
            let known = expected.log.producers().unwrap();
            let next = |id| known.iter().find(|(it, _)| *it == id).map_or((0, 0), |(_, p)| (p.epoch, p.last_sequence() + 1));
            match op {
                Op::Send(id, epoch, sequence) => {
                    let sequence = if epoch > 0 { 0 } else { (next(id).1 + sequence).max(0) };
                    let send = |node: &Node| format!("{:?}", node.send(batch((id, (next(id).0 + epoch).max(0)), sequence)));
                    prop_assert_eq!(send(&leader), send(&expected));
                }
                Op::EndTxn(id, epoch, commit) => {
                    let end = |node: &Node| format!("{:?}", node.end_txn((id, (next(id).0 + epoch).max(0)), commit));
                    prop_assert_eq!(end(&leader), end(&expected));
                }
                Op::Ingest => [&leader, &follower].into_iter().for_each(Node::ingest),
                Op::Evict => [&leader, &follower].into_iter().for_each(|node| node.evict(u64::MAX)),
                Op::Crash => leader.crash(),
                Op::Move => leader.move_log(),
                Op::Failover(lost) => {
                    leader.log.truncate((leader.log.end() - lost).max(follower.log.end())).unwrap();
                    follower.log.append_as_follower(leader.batches(follower.log.end()), 0).unwrap();
                    std::mem::swap(&mut leader, &mut follower);
                }
            }
            let (actual, expected) = (&leader.log, reference(&leader).log);
            prop_assert_eq!(actual.first_open_txn(), expected.first_open_txn());
            prop_assert_eq!(actual.aborted_txns(0, i64::MAX), expected.aborted_txns(0, i64::MAX));
            prop_assert_eq!(actual.producers().unwrap(), expected.producers().unwrap());
        }
    }
}
