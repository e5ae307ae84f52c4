//! Space amplification and automatic reclamation.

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
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of SST files, and their disk space.
fn data(s: &OnDisk) -> (usize, u64) {
    let dir = fs::read_dir(s.path().join("db")).unwrap();
    let tables = dir.map(|e| e.unwrap()).filter(|e| e.path().extension().is_some_and(|e| e == "sst"));
    tables.fold((0, 0), |(n, bytes), e| (n + 1, bytes + e.metadata().map_or(0, |m| disk_space(&m))))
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
    let s = OnDisk::with(StoreOptions { merge_after: TIMEOUT * 10, ..StoreOptions::small() });
    let logs: Vec<_> = (0..5).map(|id| open(&s, id, DAY)).collect();
    for _ in 0..40 {
        fill(&logs, 50, BATCH);
        logs.iter().for_each(|(log, _)| log.set_log_start((log.bounds().end - KEPT).max(0)).unwrap());
    }
    s.get().roll().unwrap();
    wait_within_bound(&s, 5 * KEPT as u64 * BATCH as u64);
    assert_eq!(s.get().stats().merged_bytes, 0);

    // Once merges are due, they copy only the files in which the logs start.
    s.reclaim();
    assert!(s.get().stats().merged_bytes <= 2 * s.options.segment_bytes, "{:?}", s.get().stats());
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

/// Segments of 8 MiB, as with the smallest `memory.limit`.
fn large_files() -> StoreOptions {
    let sizes = StoreOptions { segment_bytes: 8 << 20, reserve_bytes: 16 << 20, ..StoreOptions::small() };
    StoreOptions { bucket_bytes: 1 << 30, ..sizes }
}

#[test]
fn nine_tenths_of_a_deleted_log_are_freed_whatever_shares_its_files() {
    for (format, size) in [(3, 500), (3, 16_000), (3, 130_000), (2, 16_000), (1, 130_000)] {
        let s = OnDisk::create(tempfile::tempdir().unwrap(), large_files(), format);
        let logs: Vec<_> = (0..50).map(|id| open(&s, id, DAY)).collect();
        let rounds = (600_000 / size + 1) as i64;
        for _ in 0..rounds {
            fill(&logs, 1, size);
            s.get().sync().unwrap();
        }
        s.get().roll().unwrap();

        let before = data(&s).1;
        let dead = logs[7].0.bounds().bytes;
        logs[7].0.delete().unwrap();
        wait("free space", || data(&s).1 <= before - dead * 9 / 10, || format!("{format}, {size}: {:?}", data(&s)));

        assert!(format < 3 || size < 100_000 || s.get().stats().merged_bytes == 0, "large batches need no copy");
        for (log, _) in [&logs[6], &logs[8]] {
            assert_eq!(bases(&**log, 0), (0..rounds).collect::<Vec<_>>());
        }
    }
}

#[test]
fn short_ranges_are_freed_however_few_they_are() {
    // A small first segment can fill before the short batch, and become a file without dead bytes.
    let s = OnDisk::with(StoreOptions { first_segment_bytes: 8 << 20, ..large_files() });
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    for _ in 0..10 {
        fill(&logs[1..], 100, BATCH);
        fill(&logs[..1], 1, 3_000);
        fill(&logs[1..], 100, BATCH);
        s.get().roll().unwrap();
    }

    let live = logs[1].0.bounds().bytes;
    logs[0].0.delete().unwrap();
    s.store().sync().unwrap();
    s.reclaim();
    assert_eq!(s.get().stats().merged_bytes, live);
    assert_eq!(bases(&*logs[1].0, 0), (0..2_000).collect::<Vec<_>>());
}

#[test]
fn a_damaged_file_keeps_only_its_own_dead_bytes() {
    for format in [1, 3] {
        let mut s = OnDisk::create(tempfile::tempdir().unwrap(), StoreOptions::small(), format);
        let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
        for _ in 0..40 {
            fill(&logs[..1], 1, 300);
            fill(&logs[1..], 20, BATCH);
            s.get().roll().unwrap();
        }
        drop(logs);
        s.close();

        let text = batch(20, 1, 300).bytes;
        for entry in fs::read_dir(s.path().join("db")).unwrap() {
            let path = entry.unwrap().path();
            let mut bytes = fs::read(&path).unwrap();
            if let Some(at) = bytes.windows(text.len()).position(|window| window == text) {
                bytes[at + 100] ^= 1;
                fs::write(path, bytes).unwrap();
            }
        }

        s.reopen();
        open(&s, 2, DAY).0.delete().unwrap();
        wait("at most one large file", || data(&s).1 < 600_000, || format!("{:?}", data(&s)));
        let (kept, _) = open(&s, 1, DAY);
        assert!(kept.read(spec(20, 21)).is_err());
        assert_eq!(bases(&*kept, 21), (21..40).collect::<Vec<_>>());
    }
}

#[test]
fn every_file_has_one_name_and_the_links_of_release_0_2_are_removed() {
    let mut s = OnDisk::new();
    fill(&[open(&s, 1, DAY)], 200, BATCH);
    s.get().roll().unwrap();
    s.close();

    let tables = || fs::read_dir(s.dir.path().join("db")).unwrap().map(|entry| entry.unwrap());
    assert!(tables().all(|file| file.metadata().unwrap().nlink() == 1));
    fs::create_dir(s.path().join("files")).unwrap();
    tables().for_each(|file| fs::hard_link(file.path(), s.path().join("files").join(file.file_name())).unwrap());

    s.reopen();
    assert!(!s.path().join("files").exists());
    assert_eq!(bases(&*open(&s, 1, DAY).0, 0), (0..200).collect::<Vec<_>>());
}

#[test]
fn a_full_disk_accepts_appends_after_one_of_many_logs_is_deleted() {
    for (format, size) in [(3, 16_000), (3, 2_000), (2, 16_000)] {
        let options = StoreOptions { io: SmallDisk::new(24 << 20), ..StoreOptions::small() };
        let s = OnDisk::create(tempfile::tempdir().unwrap(), options, format);
        let logs: Vec<_> = (0..14).map(|id| open(&s, id, DAY).0).collect();
        let append = |log: &Arc<dyn Plog>| log.append(batch(log.bounds().end, 1, size)).is_ok();
        let fill_up = || {
            while logs.iter().all(append) {
                s.get().sync().unwrap();
            }
            s.get().is_full() && s.get().reclaim().is_ok() && !append(&logs[0])
        };
        wait("a full disk", fill_up, String::new);

        let goal = logs[0].bounds().end * 3 / 2;
        logs[5].delete().unwrap();
        let writes = || {
            while append(&logs[0]) && logs[0].bounds().end < goal {}
            logs[0].bounds().end >= goal
        };
        wait("half as many bytes as were deleted", writes, || format!("{format}, {size}: {:?}", logs[0].bounds()));
    }
}

#[test]
fn merges_wait_for_further_deletions() {
    let options = StoreOptions { merge_after: TIMEOUT * 10, ..StoreOptions::small() };
    let s = OnDisk::create(tempfile::tempdir().unwrap(), options, 2);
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
            Ok(m) => _ = files.insert(m.ino(), disk_space(&m)),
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
fn a_full_disk_without_a_recycled_segment_commits_deletions_after_a_roll() {
    let disk = SmallDisk::new(4 << 30);
    let mut s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    fill(&[open(&s, 1, DAY), open(&s, 2, DAY)], 50, 40_000);
    s.get().roll().unwrap();
    s.close();
    s.options.segment_bytes *= 2;
    disk.size.store(disk_usage(s.path()) + s.options.reserve_bytes / 2, Ordering::Relaxed);
    s.reopen();

    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    logs[0].0.set_log_start(1).unwrap();
    s.get().roll().unwrap();
    logs.iter().for_each(|log| log.0.delete().unwrap());
    wait("no data", || data(&s).1 == 0, || format!("{:?}", data(&s)));
}

#[test]
fn space_is_reclaimed_above_a_lowered_limit() {
    let mut s = OnDisk::new();
    fill(&[open(&s, 1, DAY)], 500, BATCH);
    s.get().roll().unwrap();
    s.close();
    s.options.io = Arc::new(CappedIo::new(s.path().to_owned(), disk_usage(s.path()) / 2));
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

#[test]
fn failed_rolls_on_a_full_disk_leave_a_segment_for_deletions() {
    let disk = SmallDisk::new(1 << 30);
    let s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    fill(&logs[..1], 500, BATCH);
    fill(&logs[1..], 10, 100);
    s.get().roll().unwrap();
    disk.size.store(disk_usage(s.path()) + s.options.reserve_bytes / 2, Ordering::Relaxed);

    for start in 1..=s.options.segments as i64 {
        logs[1].0.set_log_start(start).unwrap();
        assert!(matches!(s.get().roll(), Err(StoreError::Full { .. })));
        assert_eq!(s.get().stats().sealed_segments, 0);
    }

    logs[0].0.delete().unwrap();
    wait("space for appends", || !s.get().is_full(), || format!("{:?}", data(&s)));
}

#[test]
fn a_deletion_commits_while_the_only_segment_waits_for_space() {
    for waiting_batches in [1, 5, 20] {
        let disk = SmallDisk::new(4 << 30);
        let mut s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
        fill(&[open(&s, 1, DAY)], 500, BATCH);
        s.get().roll().unwrap();
        fill(&[open(&s, 2, DAY)], waiting_batches, 100);
        s.get().sync().unwrap();
        s.crash();

        // The recycled segments have the wrong size now, and a new one does not fit.
        s.options.segment_bytes *= 2;
        disk.size.store(disk_usage(s.path()) - s.options.reserve_bytes / 4, Ordering::Relaxed);
        s.reopen();
        disk.size.store(disk_usage(s.path()) + s.options.reserve_bytes / 2, Ordering::Relaxed);
        assert!(matches!(s.get().roll(), Err(StoreError::Full { .. })));

        open(&s, 1, DAY).0.delete().unwrap();
        wait("free space", || data(&s).1 < 1 << 20, || format!("{:?}", data(&s)));

        s.crash();
        s.reopen();
        assert_eq!(bases(&*open(&s, 2, DAY).0, 0), (0..waiting_batches).collect::<Vec<_>>());
    }
}

#[test]
fn no_write_goes_to_a_hole_of_a_sparse_copy() {
    for has_space in [true, false] {
        let disk = SmallDisk::new(4 << 30);
        let mut s = OnDisk::with(StoreOptions { io: disk.clone(), ..StoreOptions::small() });
        fill(&[open(&s, 1, DAY)], 10, BATCH);
        s.get().roll().unwrap();
        fill(&[open(&s, 1, DAY)], 1, 100);
        s.get().sync().unwrap();
        s.crash();

        let journal = s.path().join("journal");
        let segments = || fs::read_dir(&journal).unwrap().flatten().map(|entry| entry.path());
        let has_holes = || segments().flat_map(fs::metadata).any(|file| file.blocks() * 512 < file.len());
        for segment in Vec::from_iter(segments()) {
            let copy = segment.with_extension("copy");
            let mut cp = std::process::Command::new("cp");
            assert!(cp.arg("--sparse=always").args([&segment, &copy]).status().unwrap().success());
            fs::rename(copy, segment).unwrap();
        }
        assert!(has_holes());

        if !has_space {
            disk.size.store(disk_usage(s.path()) + s.options.reserve_bytes, Ordering::Relaxed);
        }
        s.reopen();
        wait("segments without holes", || !has_holes(), || format!("has space: {has_space}"));
        assert_eq!(bases(&*open(&s, 1, DAY).0, 0), (0..11).collect::<Vec<_>>());
    }
}

#[test]
fn dead_bytes_without_erasure_rows_are_found_after_an_upgrade() {
    let options = StoreOptions { merge_after: TIMEOUT * 10, ..StoreOptions::small() };
    let mut s = OnDisk::create(tempfile::tempdir().unwrap(), options, 1);
    let logs: Vec<_> = (0..8).map(|id| open(&s, id, DAY)).collect();
    fill(&logs, 50, BATCH);
    s.get().roll().unwrap();
    logs[0].0.delete().unwrap();
    wait("the deletion", || s.get().stats().bucket_live_bytes == 350 * BATCH as u64, String::new);
    drop(logs);
    s.close();

    {
        let (options, path) = (rocksdb::Options::default(), s.path().join("db"));
        let db = rocksdb::DB::open_cf(&options, &path, rocksdb::DB::list_cf(&options, &path).unwrap()).unwrap();
        db.delete_range_cf(&db.cf_handle("meta").unwrap(), b"D", b"F").unwrap();
    }
    s.options.merge_after = Duration::ZERO;
    s.reopen();
    wait("no dead bytes", || s.get().stats().bucket_bytes == 350 * BATCH as u64, || format!("{:?}", data(&s)));
}

#[test]
fn a_deletion_frees_its_part_of_the_active_write_once_segment() {
    let s = OnDisk::with(large_files());
    let logs = [open(&s, 1, DAY), open(&s, 2, DAY)];
    fill(&logs[1..], 1, 100_000);
    s.get().roll().unwrap();
    fill(&logs, 30, 100_000);
    s.get().sync().unwrap();

    logs[0].0.delete().unwrap();
    let is_freed = || s.get().stats().tail_bytes == 0 && data(&s).1 < 3_500_000;
    wait_until(is_freed);
    assert_eq!(bases(&*logs[1].0, 0), (0..31).collect::<Vec<_>>());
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
