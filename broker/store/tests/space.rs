//! Space amplification and automatic reclamation.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::common::*;
use millrace_store::*;

const BATCH: usize = 10_000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of SST files, and their bytes.
fn data(s: &OnDisk) -> (usize, u64) {
    let dir = fs::read_dir(s.path().join("db")).unwrap();
    let tables = dir.map(|e| e.unwrap()).filter(|e| e.path().extension().is_some_and(|e| e == "sst"));
    tables.fold((0, 0), |(n, bytes), e| (n + 1, bytes + e.metadata().map_or(0, |m| m.len())))
}

/// Waits until the files are within the store's size target for `live` bytes.
fn wait_within_bound(s: &OnDisk, live: u64) {
    // Four segments, plus RocksDB's overhead.
    let limit = live * 13 / 10 + 4 * s.options.segment_bytes + (256 << 10);
    wait(&format!("at most {limit} bytes for {live}"), || data(s).1 <= limit, || format!("{:?}", data(s)));
}

fn wait(what: &str, done: impl Fn() -> bool, state: impl Fn() -> String) {
    let deadline = Instant::now() + TIMEOUT;
    while !done() {
        assert!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}, but {}", state());
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn open(s: &OnDisk, id: PlogId, class: RetentionClass) -> (Arc<dyn Plog>, Arc<Recorder>) {
    let recorder = Recorder::new();
    (s.store().open(id, class, recorder.clone()).unwrap(), recorder)
}

/// Appends a batch to each log, `rounds` times.
fn fill(logs: &[(Arc<dyn Plog>, Arc<Recorder>)], rounds: i64, size: usize) {
    for round in 0..rounds {
        for (log, recorder) in logs {
            let end = log.bounds().end;
            log.append(batch(end, 1, size)).unwrap();
            if round % 50 == 49 {
                recorder.wait_durable(end + 1);
            }
        }
    }
}

#[test]
fn a_deleted_log_is_reclaimed_from_shared_files() {
    let mut s = OnDisk::new();
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    fill(&logs, 1_000, BATCH);
    s.get().roll().unwrap();
    assert!(data(&s).1 > 2_000 * BATCH as u64);
    logs[0].0.delete().unwrap();
    wait_within_bound(&s, 1_000 * BATCH as u64);
    assert_eq!(bases(&*logs[1].0, 0), (0..1_000).collect::<Vec<_>>());
    drop(logs);
    s.crash();
    s.reopen();
    let (log, _) = open(&s, 2, DAY);
    assert_eq!(bases(&*log, 0), (0..1_000).collect::<Vec<_>>());
    // The same holds when the log start offset advances.
    log.set_log_start(900).unwrap();
    wait_within_bound(&s, 100 * BATCH as u64);
    assert_eq!(bases(&*log, 0), (900..1_000).collect::<Vec<_>>());
    assert_eq!(s.get().stats().unreadable_files, 0);
}

#[test]
fn data_that_expires_in_write_order_is_never_merged() {
    const KEPT: i64 = 200;
    let s = OnDisk::new();
    let logs: Vec<_> = (0..5).map(|id| open(&s, id, DAY)).collect();
    for _ in 0..40 {
        fill(&logs, 50, BATCH);
        logs.iter().for_each(|(log, _)| log.set_log_start((log.bounds().end - KEPT).max(0)).unwrap());
    }
    s.get().roll().unwrap();
    wait_within_bound(&s, 5 * KEPT as u64 * BATCH as u64);
    assert_eq!(s.get().stats().merged_bytes, 0);
    for (log, _) in &logs {
        assert_eq!(bases(&**log, 0), (2_000 - KEPT..2_000).collect::<Vec<_>>());
    }
}

#[test]
fn a_class_with_little_data_has_few_files() {
    let s = OnDisk::new();
    let (much, little) = (open(&s, 1, DAY), open(&s, 2, RetentionClass::Forever));
    for _ in 0..300 {
        fill(std::slice::from_ref(&much), 3, 60_000);
        fill(std::slice::from_ref(&little), 1, 500);
        much.0.set_log_start(much.0.bounds().end).unwrap();
        s.get().roll().unwrap();
    }
    wait("less than 150 files", || data(&s).0 < 150, || format!("{:?}", data(&s)));
    assert_eq!(bases(&*little.0, 0), (0..300).collect::<Vec<_>>());
}

/// The hard links to the data files.
fn links(s: &OnDisk) -> BTreeSet<PathBuf> {
    fs::read_dir(s.path().join("files")).unwrap().map(|e| e.unwrap().path()).collect()
}

fn wait_for_links(s: &OnDisk, expected: &BTreeSet<PathBuf>) {
    wait(&format!("{expected:?}"), || links(s) == *expected, || format!("{:?}", links(s)));
}

#[test]
fn a_removed_file_is_deleted_after_its_last_reader() {
    let mut s = OnDisk::new();
    // A log's number of files varies with the sizes of its commit groups.
    let [(deleted, of_deleted), (kept, all)] = [1, 2].map(|id| {
        let log = open(&s, id, DAY);
        fill(std::slice::from_ref(&log), 200, BATCH);
        // So that they share no file.
        s.get().roll().unwrap();
        (log.0, links(&s))
    });
    assert!(all.len() > 10 && all.iter().all(|link| fs::metadata(link).unwrap().nlink() > 1), "{all:?}");
    let of_kept = &all - &of_deleted;
    let first = of_deleted.first().unwrap();
    // Simulates the link that RocksDB keeps during a read.
    let reader = s.path().join("reader");
    fs::hard_link(first, &reader).unwrap();
    let size = fs::metadata(&reader).unwrap().len();
    deleted.delete().unwrap();
    wait_for_links(&s, &of_kept.iter().chain([first]).cloned().collect());
    let read = fs::metadata(&reader).unwrap();
    assert_eq!((read.nlink(), read.len()), (2, size));
    fs::remove_file(reader).unwrap();
    wait_for_links(&s, &of_kept);
    // The next start deletes what a crash left.
    drop((deleted, kept));
    s.crash();
    fs::write(first, [0; BATCH]).unwrap();
    s.reopen();
    wait_for_links(&s, &of_kept);
    let (kept, _) = open(&s, 2, DAY);
    assert_eq!(bases(&*kept, 0), (0..200).collect::<Vec<_>>());
}

#[test]
fn merges_wait_for_further_deletions() {
    let s = OnDisk::with(StoreOptions { merge_after: TIMEOUT * 10, ..StoreOptions::small() });
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY), open(&s, 3, DAY)];
    fill(&logs, 500, BATCH);
    s.get().roll().unwrap();
    let [first, second, kept] = logs;
    first.0.delete().unwrap();
    second.0.delete().unwrap();
    // The ingester checks for merges after each segment.
    fill(std::slice::from_ref(&kept), 200, BATCH);
    s.get().roll().unwrap();
    assert_eq!(s.get().stats().merged_bytes, 0);
    // An explicit reclaim does not wait.
    s.get().reclaim().unwrap();
    assert!(s.get().stats().merged_bytes > 0);
    assert_eq!(bases(&*kept.0, 0), (0..700).collect::<Vec<_>>());
}

/// Simulates a disk of this size that holds only the store.
struct SmallDisk {
    size: AtomicU64,
    io: FaultyIo,
}

impl SmallDisk {
    fn new(size: u64) -> Arc<SmallDisk> {
        Arc::new(SmallDisk { size: AtomicU64::new(size), io: FaultyIo::new() })
    }
}

fn disk_usage(dir: &Path) -> u64 {
    let mut files = HashMap::new();
    file_sizes(dir, &mut files);
    files.values().sum()
}

/// File sizes by inode, so that hard links count once.
fn file_sizes(dir: &Path, files: &mut HashMap<u64, u64>) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        match entry.metadata() {
            Ok(m) if m.is_dir() => file_sizes(&entry.path(), files),
            Ok(m) => _ = files.insert(m.ino(), m.len()),
            // Removed meanwhile.
            Err(_) => {}
        }
    }
}

impl JournalIo for SmallDisk {
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>> {
        self.io.create(path, size, how)
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        self.io.open(path)
    }
    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        let root = if path.ends_with("journal") { path.parent().unwrap() } else { path };
        let size = self.size.load(Ordering::Relaxed);
        Ok((size, size.saturating_sub(disk_usage(root))))
    }
}

#[test]
fn deleting_a_log_on_a_full_disk_unblocks_other_logs() {
    const DISK: u64 = 24 << 20;
    let s = OnDisk::with(StoreOptions { io: SmallDisk::new(DISK), ..StoreOptions::small() });
    let [(deleted, _), (kept, recorder)] = [open(&s, 1, DAY), open(&s, 2, DAY)];
    let append = |log: &dyn Plog| match log.append(batch(log.bounds().end, 1, BATCH)) {
        Ok(()) => true,
        Err(StoreError::Full { .. }) => false,
        Err(other) => panic!("{other}"),
    };
    while append(&*deleted) && append(&*kept) {
        std::thread::sleep(Duration::from_micros(100));
    }
    let before = kept.bounds();
    assert!(before.bytes > DISK / 4, "{before:?}");
    assert!(disk_usage(s.path()) < DISK - s.options.reserve_bytes / 2);
    // Accepted batches have space reserved, so the journal continues and records the deletion.
    recorder.wait_durable(before.end);
    deleted.delete().unwrap();
    // Writes half as much as was deleted.
    let goal = before.end * 3 / 2;
    wait(
        &format!("an end of {goal}"),
        || append(&*kept) && kept.bounds().end >= goal,
        || format!("{:?}", kept.bounds()),
    );
    assert_eq!(bases(&*kept, 0), (0..kept.bounds().end).collect::<Vec<_>>());
}

#[test]
fn batches_accepted_during_the_first_write_leave_space_for_a_segment() {
    const DISK: u64 = 4 << 20;
    let disk = SmallDisk::new(DISK);
    let s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    let (log, recorder) = open(&s, 1, DAY);
    disk.io.faults.hold_writes(true);
    log.append(batch(0, 1, BATCH)).unwrap();
    wait("the first write", || disk.io.faults.writes() > 0, String::new);
    while log.bounds().bytes < DISK && log.append(batch(log.bounds().end, 1, BATCH)).is_ok() {}
    disk.io.faults.hold_writes(false);
    assert!((DISK / 4..DISK).contains(&log.bounds().bytes), "{:?}", log.bounds());
    recorder.wait_durable(log.bounds().end);
}

#[test]
fn a_full_disk_can_merge_its_largest_files() {
    let disk = SmallDisk::new(4 << 30);
    let s = OnDisk::with(StoreOptions { io: disk.clone(), write_once_bytes: 4 << 20, ..StoreOptions::small() });
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    fill(&logs, 200, 40_000);
    s.get().roll().unwrap();
    s.reclaim();
    assert!(s.get().stats().written_once_bytes > 12 << 20);
    // The disk fills up until appends are refused.
    for free in (0..16u64 << 20).rev().step_by(128 << 10) {
        disk.size.store(disk_usage(s.path()) + free, Ordering::Relaxed);
        s.reclaim();
        if logs[1].0.append(batch(logs[1].0.bounds().end, 1, 8)).is_err() {
            break;
        }
    }
    wait("a full disk", || s.get().is_full(), String::new);
    logs[0].0.delete().unwrap();
    wait("space for appends", || !s.get().is_full(), || format!("{:?}", data(&s)));
}

#[test]
fn a_restart_on_a_full_disk_still_commits_deletions() {
    let disk = SmallDisk::new(4 << 30);
    let mut s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    fill(&[open(&s, 1, DAY)], 50, 40_000);
    s.close();
    // The recycled segments have the wrong size now, and the last one in use is write-once.
    s.options.segment_bytes /= 2;
    disk.size.store(disk_usage(s.path()), Ordering::Relaxed);
    s.reopen();
    open(&s, 1, DAY).0.delete().unwrap();
    wait("no data", || data(&s).1 == 0, || format!("{:?}", data(&s)));
}

#[test]
fn space_is_reclaimed_when_another_process_filled_the_disk() {
    let disk = SmallDisk::new(1 << 30);
    let s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    let log = open(&s, 1, DAY);
    fill(std::slice::from_ref(&log), 500, BATCH);
    s.get().roll().unwrap();
    let free = s.options.reserve_bytes / 4;
    disk.size.store(disk_usage(s.path()) + free, Ordering::Relaxed);
    log.0.delete().unwrap();
    wait("no data", || data(&s).1 == 0, || format!("{:?}", data(&s)));
}

/// Earlier releases wrote bucket rows with totals but no file list.
#[test]
fn bucket_rows_without_a_file_list_are_upgraded() {
    const SUMS_ONLY: usize = 18;
    let mut s = OnDisk::new();
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    fill(&logs, 500, BATCH);
    s.get().roll().unwrap();
    drop(logs);
    s.close();
    {
        let (options, path) = (rocksdb::Options::default(), s.path().join("db"));
        let families = rocksdb::DB::list_cf(&options, &path).unwrap();
        let db = rocksdb::DB::open_cf(&options, &path, families).unwrap();
        let meta = db.cf_handle("meta").unwrap();
        let rows: Vec<_> =
            db.prefix_iterator_cf(&meta, b"B").map(Result::unwrap).take_while(|r| r.0[0] == b'B').collect();
        assert!(rows.len() > 5 && rows.iter().all(|(_, value)| value.len() > SUMS_ONLY));
        rows.iter().for_each(|(key, value)| db.put_cf(&meta, key, &value[..SUMS_ONLY]).unwrap());
    }
    s.reopen();
    let [(deleted, _), (kept, _)] = [open(&s, 1, DAY), open(&s, 2, DAY)];
    assert_eq!(bases(&*kept, 0), (0..500).collect::<Vec<_>>());
    deleted.delete().unwrap();
    wait_within_bound(&s, 500 * BATCH as u64);
    assert_eq!(bases(&*kept, 0), (0..500).collect::<Vec<_>>());
    assert_eq!(s.get().stats().unreadable_files, 0);
}
