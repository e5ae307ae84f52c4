//! How much of the disk the store takes for what can be reached, and that it gives the rest back by itself.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::common::*;
use millrace_store::*;

const BATCH: usize = 10_000;
const PATIENCE: Duration = Duration::from_secs(60);

/// Files of data and bytes in them.
fn data(s: &Real) -> (usize, u64) {
    let dir = fs::read_dir(s.path().join("db")).unwrap();
    let tables = dir.map(|e| e.unwrap()).filter(|e| e.path().extension().is_some_and(|e| e == "sst"));
    tables.fold((0, 0), |(n, bytes), e| (n + 1, bytes + e.metadata().map_or(0, |m| m.len())))
}

/// Waits until the data takes no more than this store promises for `live` bytes that can be reached.
fn wait_within_bound(s: &Real, live: u64) {
    // Four segments, and a little for what RocksDB adds.
    let limit = live * 13 / 10 + 4 * s.options.segment_bytes + (256 << 10);
    wait(&format!("at most {limit} bytes for {live}"), || data(s).1 <= limit, || format!("{:?}", data(s)));
}

fn wait(what: &str, done: impl Fn() -> bool, state: impl Fn() -> String) {
    let deadline = Instant::now() + PATIENCE;
    while !done() {
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}, but {}", state());
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn open(s: &Real, id: PlogId, class: RetentionClass) -> (Arc<dyn Plog>, Arc<Watch>) {
    let watch = Watch::new();
    (s.store().open(id, class, watch.clone()).unwrap(), watch)
}

/// Appends a batch to each log, `rounds` times.
fn fill(logs: &[(Arc<dyn Plog>, Arc<Watch>)], rounds: i64, size: usize) {
    for round in 0..rounds {
        for (log, watch) in logs {
            let end = log.bounds().end;
            log.append(batch(end, 1, size)).unwrap();
            if round % 50 == 49 {
                watch.wait_durable(end + 1);
            }
        }
    }
}

#[test]
fn a_deleted_log_gives_its_space_back_although_others_share_its_files() {
    let mut s = Real::new();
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
    // The same when a log is only shortened.
    log.set_log_start(900).unwrap();
    wait_within_bound(&s, 100 * BATCH as u64);
    assert_eq!(bases(&*log, 0), (900..1_000).collect::<Vec<_>>());
    assert_eq!(s.get().stats().spoiled_files, 0);
}

#[test]
fn what_expires_in_order_is_never_copied() {
    const KEPT: i64 = 200;
    let s = Real::new();
    let logs: Vec<_> = (0..5).map(|id| open(&s, id, DAY)).collect();
    for _ in 0..20 {
        fill(&logs, 100, BATCH);
        logs.iter().for_each(|(log, _)| log.set_log_start((log.bounds().end - KEPT).max(0)).unwrap());
    }
    s.get().roll().unwrap();
    wait_within_bound(&s, 5 * KEPT as u64 * BATCH as u64);
    assert_eq!(s.get().stats().evacuated_bytes, 0);
    for (log, _) in &logs {
        assert_eq!(bases(&**log, 0), (2_000 - KEPT..2_000).collect::<Vec<_>>());
    }
}

#[test]
fn a_class_with_little_data_has_few_files() {
    let s = Real::new();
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

/// Names in the directory of second names, and how many of them are the only ones of their files.
fn names(s: &Real) -> (usize, usize) {
    let entries: Vec<_> = fs::read_dir(s.path().join("files")).unwrap().map(Result::unwrap).collect();
    // One that is removed meanwhile is none.
    let only = entries.iter().filter(|e| e.metadata().is_ok_and(|m| m.nlink() == 1));
    (entries.len(), only.count())
}

#[test]
fn the_space_of_a_removed_file_comes_back_when_nobody_reads_it() {
    let mut s = Real::new();
    let [(gone, _), (kept, _)] = [1, 2].map(|id| {
        let log = open(&s, id, DAY);
        fill(std::slice::from_ref(&log), 200, BATCH);
        // So that they share no file.
        s.get().roll().unwrap();
        log
    });
    let (all, only) = names(&s);
    assert!(all > 10 && only == 0, "{all} names, {only} of them without data");
    let first = fs::read_dir(s.path().join("files")).unwrap().map(|e| e.unwrap().path()).min().unwrap();
    // As RocksDB has it while somebody reads.
    let reader = s.path().join("reader");
    fs::hard_link(&first, &reader).unwrap();
    gone.delete().unwrap();
    let size = fs::metadata(&reader).unwrap().len();
    wait("half of the names", || names(&s).0 <= all / 2 + 2, || format!("{:?} of {all}", names(&s)));
    let read = fs::metadata(&reader).unwrap();
    assert_eq!((read.nlink(), read.len()), (2, size));
    fs::remove_file(reader).unwrap();
    wait("the last one", || !first.exists(), || format!("{:?}", names(&s)));
    // What a crash left is found by the next start.
    drop((gone, kept));
    s.crash();
    fs::write(&first, [0; BATCH]).unwrap();
    let before = names(&s).0;
    s.reopen();
    wait("the rest", || names(&s).0 == before - 1, || format!("{:?}", names(&s)));
    let (kept, _) = open(&s, 2, DAY);
    assert_eq!(bases(&*kept, 0), (0..200).collect::<Vec<_>>());
}

#[test]
fn what_is_deleted_soon_is_not_copied_before() {
    let s = Real::with(StoreOptions { copy_after: PATIENCE * 10, ..StoreOptions::small() });
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY), open(&s, 3, DAY)];
    fill(&logs, 500, BATCH);
    s.get().roll().unwrap();
    let [first, second, kept] = logs;
    first.0.delete().unwrap();
    second.0.delete().unwrap();
    // After each segment there is a look at what could be copied.
    fill(std::slice::from_ref(&kept), 200, BATCH);
    s.get().roll().unwrap();
    assert_eq!(s.get().stats().evacuated_bytes, 0);
    // Whoever needs the space does not wait.
    s.get().reclaim().unwrap();
    assert!(s.get().stats().evacuated_bytes > 0);
    assert_eq!(bases(&*kept.0, 0), (0..700).collect::<Vec<_>>());
}

/// A disk of its own size, of which the store's directory takes a part.
struct SmallDisk {
    size: AtomicU64,
}

impl SmallDisk {
    fn new(size: u64) -> Arc<SmallDisk> {
        Arc::new(SmallDisk { size: AtomicU64::new(size) })
    }
}

fn taken(dir: &Path) -> u64 {
    let mut files = HashMap::new();
    find(dir, &mut files);
    files.values().sum()
}

/// Files and their sizes; one with two names is one file.
fn find(dir: &Path, files: &mut HashMap<u64, u64>) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        match entry.metadata() {
            Ok(m) if m.is_dir() => find(&entry.path(), files),
            Ok(m) => _ = files.insert(m.ino(), m.len()),
            // Removed meanwhile.
            Err(_) => {}
        }
    }
}

impl JournalIo for SmallDisk {
    fn create(&self, path: &Path, size: u64, rest: Option<&dyn Fn()>) -> io::Result<Box<dyn JournalFile>> {
        DiskIo.create(path, size, rest)
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        DiskIo.open(path)
    }
    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        let root = if path.ends_with("journal") { path.parent().unwrap() } else { path };
        let size = self.size.load(Ordering::Relaxed);
        Ok((size, size.saturating_sub(taken(root))))
    }
}

#[test]
fn deleting_a_log_on_a_full_disk_lets_the_others_go_on() {
    const DISK: u64 = 24 << 20;
    let s = Real::with(StoreOptions { io: SmallDisk::new(DISK), ..StoreOptions::small() });
    let [(gone, _), (kept, watch)] = [open(&s, 1, DAY), open(&s, 2, DAY)];
    let append = |log: &dyn Plog| match log.append(batch(log.bounds().end, 1, BATCH)) {
        Ok(()) => true,
        Err(StoreError::Full { .. }) => false,
        Err(other) => panic!("{other}"),
    };
    while append(&*gone) && append(&*kept) {
        std::thread::sleep(Duration::from_micros(100));
    }
    let before = kept.bounds();
    assert!(before.bytes > DISK / 4, "{before:?}");
    assert!(taken(s.path()) < DISK - s.options.reserve_bytes / 2);
    // What was taken has its place, so that the journal goes on and takes the deletion.
    watch.wait_durable(before.end);
    gone.delete().unwrap();
    // As much again as half of what was deleted.
    let goal = before.end * 3 / 2;
    wait(
        &format!("an end of {goal}"),
        || append(&*kept) && kept.bounds().end >= goal,
        || format!("{:?}", kept.bounds()),
    );
    assert_eq!(bases(&*kept, 0), (0..kept.bounds().end).collect::<Vec<_>>());
}

#[test]
fn a_disk_that_others_filled_gets_back_what_was_deleted() {
    let disk = SmallDisk::new(1 << 30);
    let s = Real::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    let log = open(&s, 1, DAY);
    fill(std::slice::from_ref(&log), 500, BATCH);
    s.get().roll().unwrap();
    let free = s.options.reserve_bytes / 4;
    disk.size.store(taken(s.path()) + free, Ordering::Relaxed);
    log.0.delete().unwrap();
    wait("no data", || data(&s).1 == 0, || format!("{:?}", data(&s)));
}

/// Before files were listed, a bucket's row ended with its sums.
#[test]
fn buckets_of_an_earlier_version_are_taken_over() {
    const SUMS_ONLY: usize = 18;
    let mut s = Real::new();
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
    let [(gone, _), (kept, _)] = [open(&s, 1, DAY), open(&s, 2, DAY)];
    assert_eq!(bases(&*kept, 0), (0..500).collect::<Vec<_>>());
    gone.delete().unwrap();
    wait_within_bound(&s, 500 * BATCH as u64);
    assert_eq!(bases(&*kept, 0), (0..500).collect::<Vec<_>>());
    assert_eq!(s.get().stats().spoiled_files, 0);
}
