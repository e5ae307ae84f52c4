//! Logs of one partition in several directories: which one counts.

use std::sync::{Arc, Barrier};

use millrace_log::{DirSetup, LeaderAppend, LogDerive, LogDir, LogManager, Origin, PartitionKey, PartitionLog, Wanted};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{DirId, TopicId};
use millrace_records::batch::BatchHeader;
use millrace_records::record::{Record, put_record};
use millrace_store::{MemoryDisk, MemoryStore, Observer, ReadSpec, StoreError};

const LOGS: i32 = 8;
const ROUNDS: usize = 100;

struct Nobody;
impl Observer for Nobody {
    fn durable(&self, _: i64) {}
    fn failed(&self, _: &StoreError) {}
}

fn key(partition: i32) -> PartitionKey {
    (TopicId([1; 16]), partition)
}

fn dir(number: u8) -> DirSetup {
    on(&MemoryDisk::new(), number)
}

fn on(disk: &MemoryDisk, number: u8) -> DirSetup {
    let store = MemoryStore::open(disk, Arc::new(LogDerive)).unwrap();
    DirSetup { path: format!("/{number}").into(), id: DirId([number; 16]), store: Ok(Arc::new(store)) }
}

/// A log with one batch that only it has.
fn log(manager: &LogManager, partition: i32) -> Arc<PartitionLog> {
    log_of(manager, partition, 1)
}

/// The same, made or found when the metadata has reached `index`.
fn log_of(manager: &LogManager, partition: i32, index: u64) -> Arc<PartitionLog> {
    let wanted = Wanted { key: key(partition), dir: DirId([3; 16]), old: false };
    let slot = manager.place(&[wanted], index).remove(0).unwrap();
    let log = manager.open_log(&slot, Arc::new(TopicConfig::default()), Arc::new(Nobody)).unwrap();
    let mut payload = Vec::new();
    let value = partition.to_be_bytes();
    put_record(&mut payload, Record { timestamp_delta: 0, offset_delta: 0, key: None, value: Some(&value) }, &[]);
    let cx = LeaderAppend { origin: Origin::Client, api_version: 9, now_ms: 1, leader_epoch: 0, after_gap: false };
    log.append_as_leader(BatchHeader::plain(1, 1).batch(&payload), cx).unwrap();
    Arc::new(log)
}

fn contents(log: &PartitionLog) -> Vec<bytes::Bytes> {
    log.read(ReadSpec { from: 0, until: i64::MAX, max_bytes: 1 << 20, at_least_one: true, copy: false })
        .unwrap()
        .batches
}

fn move_to(manager: &LogManager, partition: i32, log: &Arc<PartitionLog>, dir: &Arc<LogDir>) {
    let mut copy = manager.begin_copy(key(partition), log, dir, Arc::new(Nobody)).unwrap();
    while !copy.step().unwrap() {}
    copy.finish(manager, || ()).unwrap();
}

#[test]
fn each_log_gets_a_place_of_its_own() {
    let manager = LogManager::open(vec![dir(3), dir(4)]);
    let logs: Vec<_> = (0..LOGS).map(|partition| log(&manager, partition)).collect();
    let before: Vec<_> = logs.iter().map(|log| contents(log)).collect();
    for round in 1..=ROUNDS {
        let to = &manager.dirs()[round % 2];
        let start = Barrier::new(logs.len());
        std::thread::scope(|threads| {
            for (partition, log) in (0..).zip(&logs) {
                let (manager, start) = (&manager, &start);
                threads.spawn(move || {
                    start.wait();
                    move_to(manager, partition, log, to);
                });
            }
        });
        let mut places: Vec<_> = (0..LOGS).map(|partition| manager.slot(key(partition)).unwrap().plog).collect();
        places.sort_unstable();
        places.dedup();
        assert_eq!(places.len(), logs.len(), "round {round}");
        let after: Vec<_> = logs.iter().map(|log| contents(log)).collect();
        assert_eq!(after, before, "round {round}");
    }
}

#[test]
fn a_directory_that_was_away_does_not_bring_back_an_old_log() {
    let disks = [MemoryDisk::new(), MemoryDisk::new()];
    let started = |dirs: &[u8]| LogManager::open(dirs.iter().map(|d| on(&disks[usize::from(*d)], *d)).collect());
    let manager = started(&[0, 1]);
    let first = log_of(&manager, 0, 5);
    let from = manager.slot(key(0)).unwrap().dir.path().clone();
    let (old, new) = if from.ends_with("0") { (0u8, 1u8) } else { (1, 0) };
    // Moved there and back, which raises its generation.
    move_to(&manager, 0, &first, &manager.dirs()[usize::from(new)]);
    move_to(&manager, 0, &first, &manager.dirs()[usize::from(old)]);
    manager.close().unwrap();
    // The disk is gone, and the partition begins anew on the other one.
    let manager = started(&[new]);
    log_of(&manager, 0, 9);
    manager.close().unwrap();
    for dirs in [[0u8, 1], [1, 0]] {
        let manager = started(&dirs);
        assert!(manager.slot(key(0)).unwrap().dir.path().ends_with(new.to_string()), "{dirs:?}");
        manager.close().unwrap();
    }
}

#[test]
fn a_log_that_has_had_a_successor_is_not_copied() {
    let manager = LogManager::open(vec![dir(3), dir(4)]);
    let before = log(&manager, 0);
    manager.remove(key(0));
    let now = log(&manager, 0);
    let copy = manager.begin_copy(key(0), &before, &manager.dirs()[1], Arc::new(Nobody));
    assert!(matches!(copy.map(|_| ()), Err(StoreError::Closed)));
    assert_eq!(contents(&now).len(), 1);
}
