//! Compaction and transactions on a real store, compared with a log that keeps everything.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_log::cleaner::{CleanError, CleaningBounds};
use millrace_log::manager::NoopObserver;
use millrace_log::{DirSetup, LeaderAppend, LogDerive, LogManager, LogRequest, Origin, PartitionLog};
use millrace_metadata::config::{CleanupPolicy, TopicConfig};
use millrace_metadata::tiering::RemoteHead;
use millrace_metadata::{DirId, TopicId};
use millrace_records::{BatchBuilder, BatchView, Batches, Compression, Marker, OwnedRecord};
use millrace_store::{
    DiskIo, JournalFile, JournalIo, KvBatch, LogStore, ReadSpec, RocksLogStore, SegmentIo, StoreOptions, open_log_store,
};
use proptest::prelude::*;

const DELETE_RETENTION_MS: i64 = 100;

fn config() -> TopicConfig {
    TopicConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        segment_ms: 0,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: DELETE_RETENTION_MS,
        ..TopicConfig::default()
    }
}

/// One open log. Dropping it is a crash.
struct Replica {
    log: Arc<PartitionLog>,
    store: Arc<RocksLogStore>,
}

impl Replica {
    fn open(dir: &tempfile::TempDir, config: TopicConfig) -> Replica {
        Replica::open_with(dir, config, StoreOptions::small())
    }

    fn open_with(dir: &tempfile::TempDir, config: TopicConfig, options: StoreOptions) -> Replica {
        let store = open_log_store(dir.path().join("store"), options, Arc::new(LogDerive)).unwrap();
        store.allow_places().unwrap();
        let manager =
            LogManager::open(vec![DirSetup { path: "/a".into(), id: DirId([3; 16]), store: Ok(store.clone()) }]);
        Replica::create(&manager, store, config)
    }

    fn create(manager: &LogManager, store: Arc<RocksLogStore>, config: TopicConfig) -> Replica {
        let request = LogRequest { key: (TopicId([1; 16]), 0), dir: DirId::ZERO, preexisting: false };
        let slot = manager.get_or_create(&[request], 1).remove(0).unwrap();
        let log = manager.open_log(&slot, Arc::new(config), Arc::new(NoopObserver)).unwrap();
        log.load().unwrap();
        Replica { log: Arc::new(log), store }
    }

    fn append(&self, batch: BytesMut, origin: Origin) -> Bytes {
        let cx = LeaderAppend { origin, api_version: 12, now_ms: 1 << 50, leader_epoch: 0, after_gap: false };
        let checked = self.log.check(batch, cx).unwrap().guarded(self.log.begin_verification());
        let offset = self.log.append_as_leader(checked, cx).unwrap().base_offset;
        self.batches(offset, i64::MAX).remove(0)
    }

    fn put(&self, timestamp: i64, key: &str, value: Option<&str>) {
        let mut batch = BatchBuilder::new();
        batch.append(timestamp, Some(key.as_bytes()), value.map(str::as_bytes));
        self.append(batch.finish(), Origin::Client);
    }

    fn batches(&self, from: i64, until: i64) -> Vec<Bytes> {
        self.log.read(ReadSpec { from, until, max_bytes: usize::MAX, at_least_one: true, copy: false }).unwrap().batches
    }

    /// Runs one pass if it is due, and stops it after `steps` reads and writes. Returns whether more work is due.
    fn clean(&self, map_bytes: usize, mut steps: usize, now_ms: i64) -> bool {
        self.store.sync().unwrap();
        let Some(plan) =
            self.log.plan_cleaning(CleaningBounds::unreplicated(self.log.end()), u64::MAX, now_ms).unwrap()
        else {
            return false;
        };
        let mut throttle = |_| steps.checked_sub(1).map(|left| steps = left).is_some();
        match self.log.clean_pass(plan, map_bytes, now_ms, &mut throttle) {
            Ok(_) | Err(CleanError::Interrupted) => true,
            Err(error) => panic!("{error}"),
        }
    }

    fn offsets_after_cleaning(&self, now_ms: i64) -> Vec<i64> {
        self.clean(1 << 20, usize::MAX, now_ms);
        self.committed().iter().map(|record| record.offset).collect()
    }

    /// What a `read_committed` consumer returns, by the algorithm of Kafka's client.
    fn committed(&self) -> Vec<OwnedRecord> {
        let until = self.log.last_stable_offset(self.log.end()).unwrap();
        let mut listed = self.log.aborted_txns(0, until).unwrap();
        let (mut aborting, mut records) = (BTreeSet::new(), Vec::new());
        for bytes in self.batches(0, until) {
            let batch = view(&bytes);
            aborting.extend(
                listed.extract_if(.., |txn| txn.first_offset <= batch.last_offset()).map(|txn| txn.producer_id),
            );
            if Marker::read(batch).is_some_and(|marker| !marker.committed) {
                aborting.remove(&batch.producer_id());
            } else if !(batch.is_control() || batch.is_transactional() && aborting.contains(&batch.producer_id())) {
                records.extend(decode(&bytes));
            }
        }
        records
    }
}

/// A disk with space for the store, but not for sorting keys.
struct NearlyFull;

impl JournalIo for NearlyFull {
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> std::io::Result<Box<dyn JournalFile>> {
        DiskIo.create(path, size, how)
    }
    fn open(&self, path: &Path) -> std::io::Result<Box<dyn JournalFile>> {
        DiskIo.open(path)
    }
    fn space(&self, _: &Path) -> std::io::Result<(u64, u64)> {
        Ok((1 << 30, 3 << 20))
    }
}

fn options(can_sort: bool) -> StoreOptions {
    if can_sort { StoreOptions::small() } else { StoreOptions { io: Arc::new(NearlyFull), ..StoreOptions::small() } }
}

fn view(bytes: &Bytes) -> BatchView<'_> {
    BatchView::new(bytes).unwrap()
}

fn decode(bytes: &Bytes) -> Vec<OwnedRecord> {
    Batches::new(bytes.clone()).next().unwrap().unwrap().records(1 << 20).unwrap()
}

/// The last stable offset and the committed records below it, from the complete history.
fn expected(history: &[Bytes], end: i64) -> (i64, Vec<OwnedRecord>) {
    let mut records = Vec::new();
    for (at, bytes) in history.iter().enumerate().filter(|(_, bytes)| !view(bytes).is_control()) {
        let batch = view(bytes);
        let marker =
            history[at..].iter().filter_map(|b| Marker::read(view(b))).find(|m| m.producer_id == batch.producer_id());
        match marker {
            None if batch.is_transactional() => return (batch.base_offset(), records),
            Some(Marker { committed: false, .. }) => {}
            _ => records.extend(decode(bytes)),
        }
    }
    (end, records)
}

fn latest_values(records: &[OwnedRecord]) -> BTreeMap<Option<Bytes>, OwnedRecord> {
    let mut latest: BTreeMap<_, _> = records.iter().map(|record| (record.key.clone(), record.clone())).collect();
    latest.retain(|_, record| record.value.is_some());
    latest
}

#[derive(Debug, Clone)]
enum Op {
    /// Keys with whether each is a tombstone, the codec, and the producer: 0 has no id, 1 is idempotent, and the others
    /// are transactional.
    Append(Vec<(u8, bool)>, Compression, i64),
    End(i64, bool),
    /// Slots of the key map, and the reads and writes before the pass is interrupted.
    Clean(usize, usize),
    Wait,
    Ingest,
    Crash,
    /// Removes this many of the batches that the cleaner has not seen.
    Truncate(usize),
}

fn op() -> impl Strategy<Value = Op> {
    let records = prop::collection::vec((0u8..6, prop::bool::weighted(0.25)), 1..4);
    prop_oneof![
        12 => (records, prop::sample::select(&Compression::ALL[..]), 0i64..4).prop_map(|(r, c, p)| Op::Append(r, c, p)),
        6 => (2i64..4, any::<bool>()).prop_map(|(id, commit)| Op::End(id, commit)),
        4 => (2usize..12, 0usize..12).prop_map(|(slots, steps)| Op::Clean(slots, steps)),
        2 => Just(Op::Wait),
        2 => Just(Op::Ingest),
        1 => Just(Op::Crash),
        2 => (1usize..5).prop_map(Op::Truncate),
    ]
}

fn next_batch(history: &[Bytes], records: &[(u8, bool)], codec: Compression, id: i64) -> BytesMut {
    let last = history.iter().map(view).rfind(|batch| batch.producer_id() == id && !batch.is_control());
    let sequence = last.map_or(0, |batch| batch.last_sequence() + 1);
    let mut batch = match id {
        0 => BatchBuilder::new(),
        1 => BatchBuilder::new().producer(id, 0, sequence),
        _ => BatchBuilder::new().producer(id, 0, sequence).transactional(),
    };
    for (key, is_tombstone) in records {
        batch.append(history.len() as i64, Some(&[*key]), (!is_tombstone).then_some(&[history.len() as u8; 9]));
    }
    batch.finish_compressed(codec).unwrap()
}

fn assert_equivalent(replica: &Replica, history: &[Bytes]) {
    let (stable, all) = expected(history, replica.log.end());
    let found = replica.committed();
    assert_eq!(replica.log.last_stable_offset(replica.log.end()), Some(stable));
    assert!(found.is_sorted_by(|a, b| a.offset < b.offset) && found.iter().all(|record| all.contains(record)));
    assert_eq!(latest_values(&found), latest_values(&all));
    assert_eq!(replica.log.bounds().bytes, replica.batches(0, i64::MAX).iter().map(|b| b.len() as u64).sum());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 8))]

    #[test]
    fn consumers_see_the_latest_committed_value_of_each_key(ops in prop::collection::vec(op(), 20..70), can_sort: bool) {
        let dir = tempfile::tempdir().unwrap();
        let open = || Replica::open_with(&dir, config(), options(can_sort));
        let (mut replica, mut history, mut cleaned, mut now_ms) = (open(), Vec::new(), 0, 1_000);
        for op in ops {
            match op {
                Op::Append(records, codec, id) => history.push(replica.append(next_batch(&history, &records, codec, id), Origin::Client)),
                Op::End(producer_id, committed) => {
                    let marker = Marker { producer_id, producer_epoch: 0, coordinator_epoch: 0, committed };
                    history.push(replica.append(marker.encode(0), Origin::Coordinator));
                }
                Op::Clean(slots, steps) => {
                    replica.clean(slots * 20, steps, now_ms);
                    cleaned = history.len();
                }
                Op::Wait => now_ms += DELETE_RETENTION_MS,
                Op::Ingest => replica.store.roll().unwrap(),
                Op::Crash => {
                    replica.store.sync().unwrap();
                    drop(replica);
                    replica = open();
                }
                Op::Truncate(count) => {
                    let removed = history.split_off(history.len().saturating_sub(count).max(cleaned));
                    removed.first().into_iter().for_each(|first| replica.log.truncate(view(first).base_offset()).unwrap());
                }
            }
            assert_equivalent(&replica, &history);
        }
        while replica.clean(60, usize::MAX, now_ms) {
            now_ms += DELETE_RETENTION_MS;
        }
        assert_equivalent(&replica, &history);
        let left = replica.committed();
        prop_assert_eq!(left.iter().map(|record| &record.key).collect::<BTreeSet<_>>().len(), left.len());

        // A new replica gets the same records and producer state from what is left.
        let other_dir = tempfile::tempdir().unwrap();
        let follower = Replica::open(&other_dir, config());
        let copied = follower.log.append_as_follower(replica.batches(0, i64::MAX).concat().into(), 0).unwrap();
        prop_assert_eq!(copied.end, replica.log.end());
        assert_equivalent(&follower, &history);
        let sequences = |replica: &Replica| Vec::from_iter(replica.log.producers().unwrap().iter().map(|(id, p)| (*id, p.last_sequence())));
        prop_assert_eq!(sequences(&follower), sequences(&replica));
    }
}

#[test]
fn more_keys_than_the_map_holds_take_one_pass_unless_the_disk_is_short() {
    const KEYS: i64 = 3_000;
    for can_sort in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let replica = Replica::open_with(&dir, config(), options(can_sort));
        let write_and_clean = |keys: std::ops::Range<i64>| {
            keys.for_each(|key| replica.put(0, &(key % KEYS).to_string(), Some("1")));
            std::iter::from_fn(|| replica.clean(10_000, usize::MAX, 0).then_some(())).count()
        };

        assert_eq!(write_and_clean(0..2 * KEYS) == 1, can_sort);
        // Half of the cleaned records stay.
        assert_eq!(write_and_clean(0..KEYS / 2) == 1, can_sort);
        assert!(replica.offsets_after_cleaning(0).into_iter().eq(KEYS * 3 / 2..KEYS * 5 / 2));
    }
}

#[test]
fn a_damaged_batch_fails_the_pass_and_removes_none_of_its_neighbours() {
    const DAMAGED: &str = "the-damaged-value";
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    for (key, value) in [("a", "1"), ("b", DAMAGED), ("c", "1"), ("d", "1")] {
        replica.put(0, key, Some(value));
    }
    assert_eq!(replica.offsets_after_cleaning(0), [0, 1, 2, 3]);

    for path in std::fs::read_dir(dir.path().join("store/db")).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = std::fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(DAMAGED.len()).position(|window| window == DAMAGED.as_bytes()) {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
    }

    replica.put(0, "a", Some("2"));
    replica.store.sync().unwrap();
    let plan = replica.log.plan_cleaning(CleaningBounds::unreplicated(5), u64::MAX, 0).unwrap().unwrap();
    let cleaned = replica.log.clean_pass(plan, 1 << 20, 0, &mut |_| true);
    assert!(matches!(cleaned, Err(CleanError::Storage(_))), "{cleaned:?}");
    assert_eq!(replica.batches(2, i64::MAX).len(), 3);
}

#[test]
fn a_tombstone_stays_for_delete_retention_ms_after_its_first_pass() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    for (key, value) in [("a", Some("1")), ("a", None), ("b", Some("2"))] {
        replica.put(5, key, value);
    }
    assert_eq!(replica.offsets_after_cleaning(1_000), [1, 2]);
    assert_eq!(replica.committed()[0].timestamp, 5);
    assert_eq!(replica.offsets_after_cleaning(1_099), [1, 2]);
    assert_eq!(replica.offsets_after_cleaning(1_100), [2]);
}

#[test]
fn each_setting_delays_or_forces_a_pass() {
    let week = TopicConfig::default().segment_ms;
    for (config, not_before_ms, at_ms) in [
        (TopicConfig { segment_ms: 500, ..config() }, 1_499, 1_500),
        (TopicConfig { min_compaction_lag_ms: 700, ..config() }, 1_699, 1_700),
        (
            TopicConfig { segment_ms: week, max_compaction_lag_ms: 300, min_cleanable_dirty_ratio: 1.0, ..config() },
            1_299,
            1_301,
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let replica = Replica::open(&dir, config);
        (0..3).for_each(|_| replica.put(1_000, "a", Some("1")));
        for now_ms in [1_000, not_before_ms] {
            assert_eq!(replica.offsets_after_cleaning(now_ms), [0, 1, 2]);
        }
        assert_eq!(replica.offsets_after_cleaning(at_ms), [2]);
    }
}

#[test]
fn a_log_waits_for_its_dirty_ratio_and_its_segment_size() {
    let dir = tempfile::tempdir().unwrap();
    let week = TopicConfig::default().segment_ms;
    let replica = Replica::open(
        &dir,
        TopicConfig { segment_ms: week, segment_bytes: 130, min_cleanable_dirty_ratio: 0.5, ..config() },
    );
    let put = |keys: &str| keys.split(' ').for_each(|key| replica.put(0, key, Some("1")));
    put("a b c a");
    assert_eq!(replica.offsets_after_cleaning(0), [1, 2, 3]);
    put("b c");
    assert_eq!(replica.offsets_after_cleaning(0), [1, 2, 3, 4, 5], "two of five batches are dirty");
    put("a");
    assert_eq!(replica.offsets_after_cleaning(0), [1, 2, 3, 4, 5, 6], "one batch is less than segment.bytes");
    put("a");
    assert_eq!(replica.offsets_after_cleaning(0), [4, 5, 7]);
}

#[test]
fn records_without_a_key_are_removed_once_the_policy_changes() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, TopicConfig::default());
    let mut batch = BatchBuilder::new();
    batch.append(0, None, Some(b"no key"));
    replica.append(batch.finish(), Origin::Client);
    (0..2).for_each(|_| replica.put(0, "a", Some("1")));
    assert_eq!(replica.offsets_after_cleaning(0), [0, 1, 2]);
    replica.log.set_config(Arc::new(config()));
    assert_eq!(replica.offsets_after_cleaning(0), [2]);
}

#[test]
fn tombstones_cause_one_more_pass_and_leave_the_dirty_range_alone() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, TopicConfig { min_cleanable_dirty_ratio: 0.5, ..config() });
    for (k, v) in [("a", Some("1")), ("b", None), ("c", Some("1")), ("d", Some("1"))] {
        replica.put(0, k, v);
    }
    assert_eq!(replica.offsets_after_cleaning(1_000), [0, 1, 2, 3]);
    replica.put(0, "a", None);
    assert_eq!(replica.offsets_after_cleaning(1_100), [0, 2, 3, 4]);
    assert!(!replica.clean(1 << 20, usize::MAX, 9_000));
}

#[test]
fn a_copied_tombstone_stays_for_delete_retention_ms_after_the_pass_that_removes_its_value() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [leader, follower] = dirs.each_ref().map(|dir| Replica::open(dir, config()));
    let copy =
        || follower.log.append_as_follower(leader.batches(follower.log.end(), i64::MAX).concat().into(), 0).unwrap();

    leader.put(0, "deleted", Some("1"));
    copy();
    leader.put(0, "deleted", None);
    leader.put(0, "last", Some("1"));
    assert_eq!(leader.offsets_after_cleaning(1_000), [1, 2]);
    copy();

    assert_eq!(follower.offsets_after_cleaning(2_000), [1, 2]);
    assert_eq!(follower.offsets_after_cleaning(1_999 + DELETE_RETENTION_MS), [1, 2]);
    assert_eq!(follower.offsets_after_cleaning(2_000 + DELETE_RETENTION_MS), [2]);
}

#[test]
fn the_marker_of_an_evicted_transaction_stays() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    let mut history = Vec::new();
    for _ in 0..3 {
        history.push(replica.append(next_batch(&history, &[(1, false)], Compression::None, 2), Origin::Client));
        let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed: true };
        replica.append(marker.encode(0), Origin::Coordinator);
    }

    replica.log.set_remote_head(Some(Arc::new(RemoteHead { end: 6, ..RemoteHead::empty(1, 0, 0) })));
    replica.log.set_log_start(1).unwrap();
    for now_ms in [1_000, 2_000, 3_000] {
        replica.clean(1 << 20, usize::MAX, now_ms);
    }

    let offsets = replica.batches(1, 6).iter().map(|bytes| view(bytes).base_offset()).collect::<Vec<_>>();
    assert_eq!(offsets, [1, 4, 5]);
}

#[test]
fn a_copied_marker_outlasts_the_pass_that_removes_its_data() {
    let (leader_dir, follower_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (Replica::open(&leader_dir, config()), Replica::open(&follower_dir, config()));
    let copy =
        || follower.log.append_as_follower(leader.batches(follower.log.end(), i64::MAX).concat().into(), 0).unwrap();
    let end = |committed| {
        let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed };
        leader.append(marker.encode(0), Origin::Coordinator)
    };
    leader.put(0, "first", Some("1"));
    let history = [leader.append(next_batch(&[], &[(1, false)], Compression::None, 2), Origin::Client)];
    copy();
    end(false);
    leader.append(next_batch(&history, &[(2, false)], Compression::None, 2), Origin::Client);
    end(true);
    assert_eq!(leader.offsets_after_cleaning(1_000), [0, 3]);
    copy();
    for (now_ms, aborted) in [(2_000, 1), (2_001, 1), (2_000 + DELETE_RETENTION_MS, 0)] {
        assert_eq!(follower.offsets_after_cleaning(now_ms), [0, 3]);
        assert_eq!(follower.log.aborted_txns(0, 5).unwrap().len(), aborted);
    }
}

/// A leader is deposed and elected again while it waits for the coordinator.
#[test]
fn a_marker_voids_a_verification_also_after_a_truncation() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    replica.put(1, "uncommitted", None);
    let guard = replica.log.begin_verification();
    replica.log.truncate(0).unwrap();
    let marker = Marker { producer_id: 7, producer_epoch: 0, coordinator_epoch: 0, committed: false };
    replica.append(marker.encode(1), Origin::Coordinator);
    let mut batch = BatchBuilder::new().producer(7, 0, 0).transactional();
    batch.append(1, Some(b"late"), None);
    let cx = LeaderAppend { origin: Origin::Client, api_version: 11, now_ms: 1, leader_epoch: 2, after_gap: false };
    let appended = replica.log.append_as_leader(replica.log.check(batch.finish(), cx).unwrap().guarded(guard), cx);
    assert!(matches!(appended, Err(millrace_log::AppendError::InvalidTxnState { .. })), "{appended:?}");
}

#[test]
fn the_last_record_stays_until_another_follows() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    for (key, value) in [("a", Some("1")), ("b", Some("1")), ("b", None)] {
        replica.put(0, key, value);
    }
    assert_eq!(replica.offsets_after_cleaning(1_000), [0, 2]);
    assert!(!replica.clean(1 << 20, usize::MAX, 9_000));

    replica.put(0, "c", Some("1"));
    assert_eq!(replica.offsets_after_cleaning(9_000), [0, 2, 3]);
    assert_eq!(replica.offsets_after_cleaning(9_100), [0, 3]);
}

#[test]
fn a_log_is_cleaned_as_far_as_another_replica_waits_for() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, TopicConfig { segment_ms: TopicConfig::default().segment_ms, ..config() });
    for _ in 0..4 {
        replica.put(0, "a", Some("1"));
    }
    assert_eq!(replica.offsets_after_cleaning(0), [0, 1, 2, 3]);

    let bounds = CleaningBounds { high_watermark: 4, expiry_offset: 0, is_expiry_final: false, awaited_clean_end: 3 };
    let plan = replica.log.plan_cleaning(bounds, u64::MAX, 0).unwrap().unwrap();
    replica.log.clean_pass(plan, 1 << 20, 0, &mut |_| true).unwrap();
    assert_eq!(replica.offsets_after_cleaning(0), [2, 3]);
    assert!(replica.log.plan_cleaning(bounds, u64::MAX, 0).unwrap().is_none());
}

#[test]
fn tombstones_below_a_final_expiry_offset_expire_and_the_later_ones_cause_no_more_passes() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    replica.put(0, "a", None);
    replica.put(0, "b", None);
    replica.put(0, "c", Some("1"));
    replica.store.sync().unwrap();

    let bounds = CleaningBounds { high_watermark: 3, expiry_offset: 1, is_expiry_final: true, awaited_clean_end: 0 };
    let mut passes = 0;
    for now_ms in (0..20).map(|second| second * 1_000) {
        if let Some(plan) = replica.log.plan_cleaning(bounds, u64::MAX, now_ms).unwrap() {
            replica.log.clean_pass(plan, 1 << 20, now_ms, &mut |_| true).unwrap();
            passes += 1;
        }
    }

    let offsets: Vec<i64> = replica.committed().iter().map(|record| record.offset).collect();
    assert_eq!((offsets, passes), (vec![1, 2], 2));
}

#[test]
fn the_last_record_of_a_committed_transaction_stays() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    replica.append(next_batch(&[], &[(1, true), (2, true)], Compression::None, 2), Origin::Client);
    let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed: true };
    replica.append(marker.encode(0), Origin::Coordinator);

    assert_eq!(replica.offsets_after_cleaning(1_000), [0, 1]);
    assert_eq!(replica.offsets_after_cleaning(9_000), [1]);
    assert!(!replica.clean(1 << 20, usize::MAX, 9_000));
}

#[test]
fn a_marker_above_the_high_watermark_removes_no_earlier_value_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed: true };
    replica.append(next_batch(&[], &[(1, false)], Compression::None, 0), Origin::Client);
    replica.append(next_batch(&[], &[(1, false)], Compression::None, 2), Origin::Client);
    replica.append(marker.encode(0), Origin::Coordinator);
    replica.log.location().plog.flush(3).unwrap();
    replica.store.close().unwrap();
    drop(replica);

    let replica = Replica::open(&dir, config());
    assert_eq!(replica.log.last_stable_offset(2), Some(2));
    let plan =
        |high_watermark| replica.log.plan_cleaning(CleaningBounds::unreplicated(high_watermark), u64::MAX, 0).unwrap();
    replica.log.clean_pass(plan(2).unwrap(), 1 << 20, 0, &mut |_| true).unwrap();
    assert_eq!((replica.log.clean_end().unwrap(), replica.committed().len()), (1, 2));
    assert!(plan(2).is_none());
    assert!(plan(3).is_some());

    // The transaction is open again, and may be aborted if its coordinator has lost the decision.
    replica.log.truncate(2).unwrap();
    replica.append(Marker { committed: false, ..marker }.encode(0), Origin::Coordinator);
    assert_eq!(replica.offsets_after_cleaning(0), [0]);
}

#[test]
fn a_marker_above_the_high_watermark_delays_only_its_own_transaction_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    let mut history = Vec::new();

    // Every record has the same key. A negative id commits that producer's transaction, and producer 4 never does.
    for id in [0, 0, 2, -2, 0, 2, 0, 3, -3, 4, -2, 0] {
        let marker = Marker { producer_id: -id, producer_epoch: 0, coordinator_epoch: 0, committed: true };
        history.push(match id {
            ..0 => replica.append(marker.encode(0), Origin::Coordinator),
            _ => replica.append(next_batch(&history, &[(1, false)], Compression::None, id), Origin::Client),
        });
    }
    replica.log.location().plog.flush(12).unwrap();
    replica.store.close().unwrap();
    drop(replica);

    let replica = Replica::open(&dir, config());
    let plan =
        |high_watermark| replica.log.plan_cleaning(CleaningBounds::unreplicated(high_watermark), u64::MAX, 0).unwrap();

    // The high watermark of a follower can fall.
    assert!(plan(9).is_some());
    for (high_watermark, clean_end, offsets) in [
        (3, 2, &[1, 2, 4, 5, 6, 7][..]),
        (4, 4, &[2, 4, 5, 6, 7]),
        (9, 5, &[4, 5, 6, 7]),
        (10, 5, &[4, 5, 6, 7]),
        (11, 9, &[7]),
    ] {
        if let Some(plan) = plan(high_watermark) {
            replica.log.clean_pass(plan, 1 << 20, 0, &mut |_| true).unwrap();
        }

        let found = Vec::from_iter(replica.committed().iter().map(|record| record.offset));
        assert_eq!((replica.log.clean_end().unwrap(), &found[..]), (clean_end, offsets), "at {high_watermark}");
    }
}

#[test]
fn an_abort_marker_above_the_high_watermark_keeps_its_records_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed: false };
    for id in [0, 0, 2] {
        replica.append(next_batch(&[], &[(1, false)], Compression::None, id), Origin::Client);
    }
    replica.append(marker.encode(0), Origin::Coordinator);
    replica.log.location().plog.flush(4).unwrap();
    replica.store.close().unwrap();
    drop(replica);

    let replica = Replica::open(&dir, config());
    let plan = replica.log.plan_cleaning(CleaningBounds::unreplicated(3), u64::MAX, 0).unwrap();
    replica.log.clean_pass(plan.unwrap(), 1 << 20, 0, &mut |_| true).unwrap();
    assert_eq!(replica.log.clean_end().unwrap(), 2);

    // The transaction is open again, and may be committed.
    replica.log.truncate(3).unwrap();
    replica.append(Marker { committed: true, ..marker }.encode(0), Origin::Coordinator);
    assert_eq!(replica.offsets_after_cleaning(0), [2]);
}

#[test]
fn the_last_record_stays_before_any_number_of_aborted_transactions() {
    for transactions in [1, 700] {
        let dir = tempfile::tempdir().unwrap();
        let replica = Replica::open(&dir, config());
        replica.put(0, "a", Some("1"));
        replica.put(0, "b", None);

        let mut history = Vec::new();
        for _ in 0..transactions {
            let batch = next_batch(&history, &[(1, false), (2, false)], Compression::None, 2);
            history.push(replica.append(batch, Origin::Client));
            let marker = Marker { producer_id: 2, producer_epoch: 0, coordinator_epoch: 0, committed: false };
            replica.append(marker.encode(0), Origin::Coordinator);
        }

        for now_ms in [1_000, 9_000, 20_000] {
            assert_eq!(replica.offsets_after_cleaning(now_ms), [0, 1], "{transactions} transactions");
        }
    }
}

#[test]
fn the_oldest_dirty_batch_decides_whether_the_maximum_lag_has_passed() {
    // The timestamp of the first dirty batch, and of the one that overwrites the key.
    for (first, second) in [(-1, 1_000), (900_000, 1_000), (-1, -1), (900_000, 900_000)] {
        let dir = tempfile::tempdir().unwrap();
        let replica =
            Replica::open(&dir, TopicConfig { max_compaction_lag_ms: 300, min_cleanable_dirty_ratio: 1.0, ..config() });
        replica.put(0, "address", Some("old"));
        assert_eq!(replica.offsets_after_cleaning(0), [0]);

        replica.put(first, "n", Some("1"));
        replica.put(second, "address", Some("new"));
        assert_eq!(replica.offsets_after_cleaning(1_000), [0, 1, 2], "{first} {second}");
        assert_eq!(replica.offsets_after_cleaning(1_301), [1, 2], "{first} {second}");
    }
}

#[test]
fn a_checkpoint_of_an_earlier_release_is_not_trusted() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir, config());
    for (key, value) in [("k", Some("v")), ("k", None), ("last", Some("1"))] {
        replica.put(0, key, value);
    }

    // Release 0.3.0 has declared the log clean.
    let location = replica.log.location();
    let mut rows = KvBatch::default();
    let key = [&[0x16][..], &location.plog.id().to_be_bytes()].concat();
    rows.put(key, [3, 0, 3, i64::MAX].map(i64::to_be_bytes).concat());
    location.dir.rows().unwrap().write(rows, true).unwrap();
    assert_eq!((replica.log.clean_end().unwrap(), replica.log.removed_end().unwrap()), (0, 3));

    assert_eq!(replica.offsets_after_cleaning(0), [1, 2]);
    assert_eq!(replica.offsets_after_cleaning(DELETE_RETENTION_MS), [2]);
    assert_eq!(replica.log.clean_end().unwrap(), 3);
}

#[test]
fn a_plan_is_void_after_a_move_a_replacement_or_a_truncation() {
    const KEY: (TopicId, i32) = (TopicId([1; 16]), 0);
    let changes: [fn(&LogManager, &Arc<PartitionLog>); 3] = [
        |manager, log| {
            let other = manager.dirs().iter().find(|dir| dir.id() != log.location().dir.id()).unwrap();
            manager.begin_copy(KEY, log, other, Arc::new(NoopObserver)).unwrap().finish(manager, || ()).unwrap();
        },
        |manager, log| {
            manager.begin_replacement(KEY, log, Arc::new(NoopObserver)).unwrap().install(manager, log).unwrap()
        },
        |_, log| log.truncate(1).unwrap(),
    ];

    for change in changes {
        let dir = tempfile::tempdir().unwrap();
        let stores = ["a", "b"]
            .map(|name| open_log_store(dir.path().join(name), StoreOptions::small(), Arc::new(LogDerive)).unwrap());
        let setup = |index: u8| DirSetup {
            path: format!("/{index}").into(),
            id: DirId([index + 3; 16]),
            store: Ok(stores[usize::from(index)].clone()),
        };
        let manager = LogManager::open(vec![setup(0), setup(1)]);
        let replica = Replica::create(&manager, stores[0].clone(), config());
        for value in ["1", "2", "3"] {
            replica.put(0, "k", Some(value));
        }
        for store in &stores {
            store.sync().unwrap();
        }
        let plan = replica.log.plan_cleaning(CleaningBounds::unreplicated(3), u64::MAX, 0).unwrap().unwrap();

        change(&manager, &replica.log);
        let result = replica.log.clean_pass(plan, 1 << 20, 0, &mut |_| true);
        assert!(matches!(result, Err(CleanError::Interrupted)), "{result:?}");
        assert_eq!(replica.log.clean_end().unwrap(), 0);
    }
}
