//! Tests of the shard, and its harness.

mod simulation;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_coordinator::{Now, Records, ReplayRecord, StateMachine};
use millrace_metadata::record::Record;
use millrace_metadata::{ErrorCode, Image, TopicId};
use tokio::sync::watch;

use super::shard::{CoordinatorSettings, Shard};
use crate::epoch_starts::EpochStarts;
use crate::state::{ShareKey, ShareState, StateBatch, StateRequest, Truncation};

const TOPIC: TopicId = TopicId([7; 16]);

struct Harness {
    shard: Shard,
    settings: Arc<CoordinatorSettings>,
    images: watch::Sender<Arc<Image>>,
    log: Vec<(Bytes, Option<Bytes>)>,
}

impl Harness {
    /// Has one share partition at state epoch 3.
    fn new(updates_per_snapshot: usize, start_offset: i64) -> Harness {
        let mut image = Image::default();
        image.apply(&Record::Topic { name: "t".into(), id: TOPIC });
        image.apply(&Record::Partition { topic: TOPIC, index: 0, partition: Box::default() });
        let settings =
            CoordinatorSettings { updates_per_snapshot, write_timeout: Duration::ZERO, max_batch_bytes: 20_000 };
        let (settings, images) = (Arc::new(settings), watch::Sender::new(Arc::new(image)));
        let mut harness =
            Harness { shard: Shard::new(settings.clone(), images.subscribe()), settings, images, log: Vec::new() };
        harness.execute(StateRequest::Initialize { state_epoch: 3, start_offset }).unwrap();
        harness
    }

    fn collect<T>(&mut self, transition: impl FnOnce(&mut Shard, &mut Records) -> T) -> T {
        let mut records = Records::default();
        let result = transition(&mut self.shard, &mut records);
        self.log.extend(records.iter().map(|(key, value)| (key.to_vec().into(), value.map(Bytes::copy_from_slice))));
        result
    }

    fn execute(&mut self, request: StateRequest) -> Result<ShareState, ErrorCode> {
        let key = ShareKey { group: "g".into(), topic: TOPIC, partition: 0 };
        self.collect(|shard, out| shard.execute(&key, &request, 9, out)).map_err(|error| error.code)
    }

    fn state(&mut self) -> Result<ShareState, ErrorCode> {
        self.execute(StateRequest::Read { leader_epoch: -1 })
    }

    /// Compacts the first `compacted` records, and checks that a new shard loads the same state.
    fn fail_over(&mut self, compacted: usize) {
        let (before, tail) = (self.state(), self.log.split_off(compacted));
        let latest = BTreeMap::from_iter(self.log.iter().enumerate().map(|(at, (key, _))| (key.clone(), at)));
        let kept = self.log.iter().enumerate().filter(|(at, (key, _))| latest[key] == *at);
        self.log = kept.map(|(_, record)| record.clone()).chain(tail).collect();
        self.shard = Shard::new(self.settings.clone(), self.images.subscribe());
        for (key, value) in self.log.clone() {
            let record = ReplayRecord { offset: 0, key: Some(key), value, transactional_producer: None };
            self.shard.replay(record, Now { wall_ms: 0, monotonic_ms: 0 }).unwrap();
        }
        assert_eq!(self.state(), before);
    }
}

fn write(state_epoch: i32, leader_epoch: i32, accepted: impl IntoIterator<Item = i64>) -> StateRequest {
    let batches = accepted.into_iter().map(|offset| StateBatch::parse(offset, offset, 2, 1).unwrap()).collect();
    let change = ShareState { state_epoch, leader_epoch, start_offset: 5, batches, ..ShareState::default() };
    StateRequest::Write(ShareState { delivery_complete_count: 1, ..change })
}

/// A change of leader 4 that accepts these ranges, of which the last ends with a record of `last_record_epoch`.
fn accept(start_offset: i64, accepted: &[(i64, i64)], last_record_epoch: i32) -> ShareState {
    let batches = accepted.iter().map(|(first, last)| StateBatch::parse(*first, *last, 2, 1).unwrap()).collect();
    ShareState { state_epoch: 3, leader_epoch: 4, start_offset, batches, last_record_epoch, ..ShareState::default() }
}

#[test]
fn the_epoch_is_that_of_the_last_record_in_any_order_of_writes() {
    let mut h = Harness::new(500, 0);
    for (change, epoch) in [
        (accept(5, &[], -1), -1),
        (accept(5, &[], 1), 1),
        (accept(5, &[(20, 29)], 3), 3),
        (accept(5, &[(10, 12)], 2), 3),
        (accept(30, &[], -1), 3),
        (accept(31, &[], -1), -1),
    ] {
        h.execute(StateRequest::Write(change.clone())).unwrap();
        h.fail_over(h.log.len());
        assert_eq!(h.state().unwrap().last_record_epoch, epoch, "{change:?}");
    }
}

#[test]
fn a_log_that_has_missed_an_unclean_election_diverges_there_at_the_latest() {
    let state = ShareState { epoch_starts: EpochStarts::new(&[1, 4, 6], &[0, 5, 8]), ..accept(13, &[], 6) };

    for (log, expected) in [
        (&[(1, 0), (4, 5), (6, 8), (9, 13)][..], None),
        (&[(1, 0), (4, 5), (6, 8), (9, 11)], Some(11)),
        (&[(1, 0), (4, 5), (9, 7)], Some(7)),
        (&[(1, 0), (4, 5), (9, 9)], Some(8)),
        (&[(1, 0), (9, 10)], Some(5)),
        (&[(1, 0), (9, 3)], Some(3)),
        (&[(1, 0), (5, 4), (9, 20)], Some(4)),
        (&[(0, 0), (9, 20)], Some(0)),
        (&[(9, 20)], None),
    ] {
        let found = Truncation::find(&state, log);
        assert_eq!(found.map(|truncation| truncation.end_offset), expected, "{log:?}");
    }
}

#[test]
fn a_truncation_applies_once() {
    for (end_offset, kept) in [(3, accept(3, &[], 1)), (8, accept(5, &[], 1)), (15, accept(5, &[(10, 14)], 1))] {
        let mut h = Harness::new(500, 0);
        h.execute(StateRequest::Write(accept(5, &[(10, 19), (25, 29)], 1))).unwrap();
        let change = ShareState { last_record_epoch: 1, ..h.state().unwrap().truncated(end_offset) };
        let truncate = StateRequest::Truncate(Truncation { epoch: 1, end_offset }, change);

        h.execute(truncate.clone()).unwrap();
        h.fail_over(h.log.len());
        assert_eq!(ShareState { delivery_complete_count: -1, ..h.state().unwrap() }, kept);

        h.execute(StateRequest::Write(accept(40, &[], 4))).unwrap();
        h.execute(truncate).unwrap();
        assert_eq!(h.state().map(|state| (state.start_offset, state.last_record_epoch)), Ok((40, 4)));
    }
}

#[test]
fn earlier_leaders_and_state_epochs_are_fenced() {
    let mut h = Harness::new(500, -1);
    h.execute(StateRequest::Read { leader_epoch: 4 }).unwrap();
    h.fail_over(2);
    assert_eq!(h.execute(write(3, 3, [6])), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(h.execute(StateRequest::Read { leader_epoch: 3 }), Err(ErrorCode::FencedLeaderEpoch));
    h.execute(write(3, 4, [6])).unwrap();
    h.execute(StateRequest::Initialize { state_epoch: 3, start_offset: -1 }).unwrap();
    assert_eq!(h.state().unwrap().batches.len(), 1);
    h.execute(StateRequest::Initialize { state_epoch: 4, start_offset: 2 }).unwrap();
    assert_eq!(h.execute(write(3, 4, [7])), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(h.execute(write(5, 4, [7])), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(
        h.execute(StateRequest::Initialize { state_epoch: 3, start_offset: 9 }),
        Err(ErrorCode::FencedStateEpoch)
    );
    h.fail_over(h.log.len());
    assert_eq!(h.state().map(|state| (state.start_offset, state.batches)), Ok((2, Vec::new())));
}

#[test]
fn deleted_state_leaves_only_tombstones() {
    for by_topic_deletion in [false, true] {
        let mut h = Harness::new(500, 0);
        h.execute(write(3, 0, [6])).unwrap();
        if by_topic_deletion {
            h.images.send_replace(Arc::default());
            h.collect(Shard::drop_deleted_topics);
        } else {
            h.execute(StateRequest::Delete).unwrap();
        }
        h.fail_over(h.log.len());
        assert!(h.shard.entries.is_empty() && h.log.len() == 2 && h.log.iter().all(|(_, value)| value.is_none()));
    }
}

#[test]
fn a_state_that_no_record_could_hold_is_refused() {
    let mut h = Harness::new(500, 0);
    assert_eq!(h.execute(write(3, 0, (3..2_000).map(|n| 2 * n))), Err(ErrorCode::MessageTooLarge));
    assert_eq!((h.log.len(), h.state().unwrap().start_offset), (1, 0));
}

#[test]
fn the_stored_format_is_stable() {
    let mut h = Harness::new(500, 0);
    h.execute(write(3, 2, [6])).unwrap();
    let key = format!("000167{}00000000", "07".repeat(16));
    let snapshot = concat!(
        "0000",
        "00000000",
        "00000003",
        "00000000",
        "0000000000000000",
        "0000000000000009",
        "0000000000000009",
        "01",
        "01000400000000"
    );
    let update = concat!(
        "0000",
        "00000000",
        "00000002",
        "0000000000000005",
        "02",
        "0000000000000006",
        "0000000000000006",
        "02000100",
        "01000400000001"
    );
    let stored = Vec::from_iter(h.log.iter().map(|(key, value)| format!("{key:x} {:x}", value.as_ref().unwrap())));
    assert_eq!(stored, [format!("0000{key} {snapshot}"), format!("0001{key} {update}")]);

    let epoch_starts = EpochStarts::new(&[1], &[3]);
    h.execute(StateRequest::Write(ShareState { epoch_starts, ..accept(7, &[], 2) })).unwrap();
    let last = format!("{:x}", h.log.last().unwrap().1.as_ref().unwrap());
    assert!(last.ends_with(concat!("a09c010400000002", "a19c01050200000001", "a29c0109020000000000000003")), "{last}");
    h.fail_over(h.log.len());
}
