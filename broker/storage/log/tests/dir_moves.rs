//! Moves between log directories, and which of a partition's logs is current.

use std::sync::{Arc, Barrier};

use millrace_log::manager::NoopObserver;
use millrace_log::{
    DirSetup, LeaderAppend, LogDerive, LogDir, LogManager, LogRequest, Origin, PartitionKey, PartitionLog, rows,
};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{DirId, TopicId};
use millrace_records::BatchBuilder;
use millrace_store::{KvBatch, MemoryDisk, MemoryStore, ReadSpec, StoreError};

const LOGS: i32 = 8;
const ROUNDS: usize = 100;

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

/// A log with one batch that is unique to it.
fn log(manager: &LogManager, partition: i32) -> Arc<PartitionLog> {
    log_of(manager, partition, 1)
}

/// As [`log`], at metadata index `index`.
fn log_of(manager: &LogManager, partition: i32, index: u64) -> Arc<PartitionLog> {
    let request = LogRequest { key: key(partition), dir: DirId([3; 16]), preexisting: false };
    let slot = manager.get_or_create(&[request], index).remove(0).unwrap();
    let log = manager.open_log(&slot, Arc::new(TopicConfig::default()), Arc::new(NoopObserver)).unwrap();
    let mut batch = BatchBuilder::new();
    batch.append(1, None, Some(&partition.to_be_bytes()));
    let cx = LeaderAppend { origin: Origin::Client, api_version: 9, now_ms: 1, leader_epoch: 0, after_gap: false };
    log.append_as_leader(batch.finish(), cx).unwrap();
    Arc::new(log)
}

fn contents(log: &PartitionLog) -> Vec<bytes::Bytes> {
    log.read(ReadSpec { from: 0, until: i64::MAX, max_bytes: 1 << 20, at_least_one: true, copy: false })
        .unwrap()
        .batches
}

fn move_to(manager: &LogManager, partition: i32, log: &Arc<PartitionLog>, dir: &Arc<LogDir>) {
    let mut copy = manager.begin_copy(key(partition), log, dir, Arc::new(NoopObserver)).unwrap();
    while !copy.step().unwrap() {}
    copy.finish(manager, || ()).unwrap();
}

#[test]
fn concurrent_moves_get_distinct_log_ids() {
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
        let mut ids: Vec<_> = (0..LOGS).map(|partition| manager.slot(key(partition)).unwrap().plog).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), logs.len(), "round {round}");
        let after: Vec<_> = logs.iter().map(|log| contents(log)).collect();
        assert_eq!(after, before, "round {round}");
    }
}

#[test]
fn a_returning_directory_does_not_resurrect_a_replaced_log() {
    let disks = [MemoryDisk::new(), MemoryDisk::new()];
    let started = |dirs: &[u8]| LogManager::open(dirs.iter().map(|d| on(&disks[usize::from(*d)], *d)).collect());
    let manager = started(&[0, 1]);
    let first = log_of(&manager, 0, 5);
    let from = manager.slot(key(0)).unwrap().dir.path().clone();
    let (old, new) = if from.ends_with("0") { (0u8, 1u8) } else { (1, 0) };
    // Moving there and back raises the generation.
    move_to(&manager, 0, &first, &manager.dirs()[usize::from(new)]);
    move_to(&manager, 0, &first, &manager.dirs()[usize::from(old)]);
    manager.close().unwrap();
    // The disk is removed, and the partition gets a new log on the other one.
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
fn a_moved_log_keeps_the_gap_that_a_repair_has_left() {
    let manager = LogManager::open(vec![dir(3), dir(4)]);
    let log = log(&manager, 0);
    let mut batch = KvBatch::default();
    rows::put_first_gap(&mut batch, manager.slot(key(0)).unwrap().plog, 7);
    manager.dirs()[0].rows().unwrap().write(batch, true).unwrap();

    move_to(&manager, 0, &log, &manager.dirs()[1]);
    let gaps = rows::scan_first_gaps(&*manager.dirs()[1].rows().unwrap()).unwrap();
    assert_eq!(gaps, [(manager.slot(key(0)).unwrap().plog, 7)]);
}

#[test]
fn a_replaced_log_is_not_copied() {
    let manager = LogManager::open(vec![dir(3), dir(4)]);
    let before = log(&manager, 0);
    manager.remove(key(0));
    let now = log(&manager, 0);
    let copy = manager.begin_copy(key(0), &before, &manager.dirs()[1], Arc::new(NoopObserver));
    assert!(matches!(copy.map(|_| ()), Err(StoreError::Closed)));
    assert_eq!(contents(&now).len(), 1);
}

#[test]
fn new_logs_avoid_a_full_directory() {
    let full = MemoryStore::new(Arc::new(LogDerive)).unwrap();
    let setup = DirSetup { path: "/3".into(), id: DirId([3; 16]), store: Ok(Arc::new(full.clone())) };
    let manager = LogManager::open(vec![setup, dir(4)]);
    let place = |partition| {
        let request = LogRequest { key: key(partition), dir: DirId::ZERO, preexisting: false };
        manager.get_or_create(&[request], 1).remove(0).unwrap().dir.id()
    };

    full.set_full(true);
    assert_eq!([place(0), place(1)], [DirId([4; 16]); 2]);

    full.set_full(false);
    assert_eq!(place(2), DirId([3; 16]));
}
