//! Batches without timestamps age from when they were appended.

use std::sync::Arc;

use millrace_log::cleaner::CleaningBounds;
use millrace_log::manager::NoopObserver;
use millrace_log::{DirSetup, LeaderAppend, LogDerive, LogManager, LogRequest, Origin, PartitionLog};
use millrace_metadata::config::{CleanupPolicy, TopicConfig};
use millrace_metadata::{DirId, TopicId};
use millrace_records::BatchBuilder;
use millrace_store::{LogStore, RocksLogStore, StoreOptions, open_log_store};

const NONE: i64 = -1;
const RETENTION_MS: i64 = 1_000;

struct Replica {
    log: PartitionLog,
    store: Arc<RocksLogStore>,
}

impl Replica {
    fn open(dir: &tempfile::TempDir) -> Replica {
        let store = open_log_store(dir.path().join("store"), StoreOptions::small(), Arc::new(LogDerive)).unwrap();
        let manager =
            LogManager::open(vec![DirSetup { path: "/a".into(), id: DirId([3; 16]), store: Ok(store.clone()) }]);
        let request = LogRequest { key: (TopicId([1; 16]), 0), dir: DirId::ZERO, preexisting: false };
        let slot = manager.get_or_create(&[request], 1).remove(0).unwrap();
        let config = TopicConfig { retention_ms: RETENTION_MS, ..TopicConfig::default() };
        let log = manager.open_log(&slot, Arc::new(config), Arc::new(NoopObserver)).unwrap();
        log.location().dir.set_stores_append_times(true);
        Replica { log, store }
    }

    fn append(&self, leader_epoch: i32, timestamps: &[i64]) {
        for timestamp in timestamps {
            let mut batch = BatchBuilder::new();
            batch.append(*timestamp, Some(b"key"), Some(b"value"));
            let cx = LeaderAppend {
                origin: Origin::Client,
                api_version: 12,
                now_ms: 1 << 40,
                leader_epoch,
                after_gap: false,
            };
            self.log.append_as_leader(batch.finish(), cx).unwrap();
        }
        self.store.sync().unwrap();
    }

    /// The log start offset after a retention check.
    fn check(&self, now_ms: i64) -> i64 {
        self.log.apply_retention(self.log.end(), now_ms).unwrap();
        self.log.log_start()
    }
}

#[test]
fn each_batch_expires_after_its_own_retention_time_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.append(0, &[NONE; 5]);
    assert_eq!(replica.check(10_000), 0);
    replica.append(0, &[NONE; 2]);
    assert_eq!(replica.check(10_600), 0);
    replica.store.close().unwrap();
    drop(replica);
    let replica = Replica::open(&dir);
    assert_eq!([11_000, 11_001, 11_600, 11_601].map(|now_ms| replica.check(now_ms)), [0, 5, 5, 7]);
}

#[test]
fn a_later_timestamp_does_not_hold_them_back_and_an_earlier_one_does_not_hide_them() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.append(0, &[10_000, NONE, NONE]);
    assert_eq!(replica.check(10_000), 0);
    replica.append(0, &[50_000, NONE]);
    assert_eq!(replica.check(10_500), 0);
    assert_eq!(replica.check(11_001), 3);
    assert_eq!(replica.check(20_000), 3);
}

#[test]
fn a_batch_does_not_expire_with_an_older_one_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.append(0, &[1, NONE]);
    assert_eq!([10_000, 11_000, 11_001].map(|now_ms| replica.check(now_ms)), [1, 1, 2]);
}

#[test]
fn batches_that_replace_truncated_ones_do_not_inherit_their_age() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    for (count, now_ms) in [(2, 10_000), (3, 10_100)] {
        replica.append(0, &vec![NONE; count]);
        replica.log.note_append_times(replica.log.end(), now_ms).unwrap();
    }
    replica.log.truncate(3).unwrap();
    replica.append(1, &[NONE; 4]);
    assert_eq!([12_000, 13_001].map(|now_ms| replica.check(now_ms)), [2, 7]);
}

#[test]
fn nothing_is_stored_below_the_feature_level() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.append(0, &[NONE]);
    replica.log.location().dir.set_stores_append_times(false);
    assert_eq!(replica.check(10_000), 0);
    replica.log.location().dir.set_stores_append_times(true);
    assert_eq!([20_000, 21_001].map(|now_ms| replica.check(now_ms)), [0, 1]);
}

#[test]
fn the_cleaner_waits_for_the_minimum_compaction_lag() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.log.set_config(Arc::new(TopicConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        segment_ms: 0,
        min_cleanable_dirty_ratio: 0.0,
        min_compaction_lag_ms: 1_000,
        ..TopicConfig::default()
    }));
    replica.append(0, &[NONE; 3]);
    let is_due =
        |now_ms| replica.log.plan_cleaning(CleaningBounds::unreplicated(3), u64::MAX, now_ms).unwrap().is_some();
    assert_eq!([10_000, 10_999, 11_001].map(is_due), [false, false, true]);
}

#[test]
fn timestamp_near_reports_only_record_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::open(&dir);
    replica.append(0, &[7, NONE, 9]);

    let found = [0, 1, 2, 3].map(|offset| replica.log.timestamp_near(offset).unwrap());
    assert_eq!(found, [Some(7), None, Some(9), None]);
}
