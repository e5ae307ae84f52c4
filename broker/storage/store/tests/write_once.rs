//! Journal segments that become data files. RocksDB does not promise to read blocks that are out of key order, so these
//! tests also guard each upgrade of it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use millrace_store::*;

const LARGE: usize = 40_000;

fn format(s: &OnDisk) -> String {
    fs::read_to_string(s.path().join("FORMAT")).unwrap()
}

fn write_once_files(s: &OnDisk) -> Vec<PathBuf> {
    let files = fs::read_dir(s.path().join("journal")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.to_str().unwrap().ends_with(".once.seg")).collect()
}

/// Appends one batch to each log in turn, for each size.
fn append(s: &OnDisk, logs: &[Arc<dyn Plog>], sizes: &[usize]) {
    for size in sizes {
        logs.iter().for_each(|log| log.append(batch(log.bounds().end, 1, *size)).unwrap());
        s.store().sync().unwrap();
    }
}

fn assert_has(log: &dyn Plog, sizes: &[usize]) {
    let expected: Vec<_> = (0..).zip(sizes).map(|(offset, size)| batch(offset, 1, *size).bytes).collect();
    for copy in [false, true] {
        for from in 0..sizes.len() {
            let read = log.read(ReadSpec { copy, ..spec(from as i64, i64::MAX) }).unwrap();
            assert!(read.batches == expected[from..], "log {} from {from}", log.id());
        }
    }
}

fn logs(s: &OnDisk, count: u64) -> Vec<Arc<dyn Plog>> {
    // In descending order, so that the blocks are not in key order.
    (0..count).rev().map(|id| open(s, id).0).collect()
}

#[test]
fn large_batches_are_written_once_between_small_ones() {
    for number in [2, 3] {
        let options = StoreOptions { write_once_bytes: 1 << 20, ..StoreOptions::small() };
        let mut s = OnDisk::create(tempfile::tempdir().unwrap(), options, number);
        write_read_and_reclaim(&mut s);
        assert_eq!(format(&s), format!("millrace-store {number}\n"));
    }
}

fn write_read_and_reclaim(s: &mut OnDisk) {
    let sizes = [LARGE, 100, 101, 200, 300, 400, LARGE + 1, 12_288, 12_287, 120_000, 8].repeat(6);
    append(s, &logs(s, 3), &sizes);
    s.ingest();
    let stats = s.store().stats();
    assert!(stats.written_once_bytes * 100 > stats.payload_bytes * 85, "{stats:?}");
    assert!(stats.bucket_bytes > stats.bucket_live_bytes, "the small batches are in the files twice");
    s.crash();
    s.reopen();
    logs(s, 3).iter().for_each(|log| assert_has(&**log, &sizes));
    assert_eq!(s.get().scrub((0, 0), u64::MAX).unwrap().1, None);
    assert!(s.get().damage().is_empty());

    // Without places, a merge reads the files with iterators.
    logs(s, 3).iter().take(2).for_each(|log| log.delete().unwrap());
    s.options.write_once_bytes = 0;
    s.close();
    s.reopen();
    s.reclaim();
    assert!(s.format == 3 || s.store().stats().merged_bytes > 0);
    assert_has(&*open(s, 0).0, &sizes);
}

#[test]
fn the_format_stays_until_write_once_segments_are_allowed_and_used() {
    for (s, size) in [(OnDisk::format_1(), LARGE), (OnDisk::format_2(), 5_000)] {
        append(&s, &logs(&s, 3), &[size; 60]);
        s.ingest();
        assert_eq!((s.store().stats().written_once_bytes, format(&s).as_str()), (0, "millrace-store 1\n"));
        assert!(write_once_files(&s).is_empty());
    }
}

#[test]
fn a_minority_retention_class_is_copied() {
    // From format 3 on, a class with more than a tenth shares the segment. One log in 24 stays below that wherever
    // the segments end, which depends on timing.
    for (format, count, percent) in [(2, 10, 80..=90), (3, 24, 80..=95)] {
        let options = StoreOptions { write_once_bytes: 2 << 20, ..StoreOptions::small() };
        let s = OnDisk::create(tempfile::tempdir().unwrap(), options, format);
        let logs = logs(&s, count);
        logs[4].set_class(RetentionClass::Hour);
        append(&s, &logs, &[LARGE; 20]);
        s.ingest();

        let stats = s.store().stats();
        assert!(percent.contains(&(stats.written_once_bytes * 100 / stats.payload_bytes)), "{stats:?}");
        logs.iter().for_each(|log| assert_has(&**log, &[LARGE; 20]));
    }
}

#[test]
fn retention_classes_share_a_segment_unless_one_is_compacted() {
    let shared =
        [(3, RetentionClass::Week, true), (3, RetentionClass::Compact, false), (2, RetentionClass::Week, false)];
    for (format, class, is_shared) in shared {
        let options = StoreOptions { write_once_bytes: 2 << 20, ..StoreOptions::small() };
        let s = OnDisk::create(tempfile::tempdir().unwrap(), options, format);
        let logs = logs(&s, 2);
        logs[0].set_class(class);
        append(&s, &logs, &[LARGE; 100]);
        s.ingest();

        let stats = s.store().stats();
        assert_eq!(stats.written_once_bytes * 10 > stats.payload_bytes * 9, is_shared, "{stats:?}");
        logs.iter().for_each(|log| assert_has(&**log, &[LARGE; 100]));
    }
}

#[test]
fn a_truncated_batch_in_the_same_segment_is_not_indexed() {
    let s = OnDisk::with(StoreOptions { write_once_bytes: 4 << 20, ..StoreOptions::small() });
    let logs = logs(&s, 1);
    append(&s, &logs, &[LARGE]);
    s.ingest();
    append(&s, &logs, &[LARGE; 20]);
    logs[0].truncate(20).unwrap();
    append(&s, &logs, &[LARGE + 2]);
    s.ingest();
    assert_eq!(s.store().stats().written_once_bytes, 20 * LARGE as u64 + 2);
    assert_has(&*logs[0], &[&[LARGE; 20][..], &[LARGE + 2]].concat());
}

#[test]
fn a_slow_disk_writes_once_only_while_its_groups_wait_for_bandwidth() {
    const LATENCY: Duration = Duration::from_millis(20);
    const SIZES: [usize; 9] = [LARGE; 9];

    let io = FaultyIo::new();
    io.faults.delay_syncs(LATENCY);
    let options = StoreOptions { segment_bytes: 1 << 20, io: Arc::new(io.clone()), ..StoreOptions::small() };
    // The real disk's latency would vary. With format 1, the fixture leaves the choice to the store.
    let mut s = OnDisk::create(tempfile::tempdir_in("/dev/shm").unwrap(), options, 1);
    s.get().allow_write_once();
    s.get().allow_places().unwrap();

    let logs = logs(&s, 1);
    let is_written_once = |sync: Duration| {
        io.faults.delay_syncs(sync);
        let before = s.store().stats().written_once_bytes;
        append(&s, &logs, &SIZES);
        s.ingest();
        s.store().stats().written_once_bytes > before
    };

    // Each segment's kind follows from the one before it.
    let kinds = [1, 1, 10, 1, 1].map(|factor| is_written_once(LATENCY * factor));
    assert_eq!(kinds, [false, false, false, true, false]);

    append(&s, &logs, &SIZES);
    s.crash();
    s.reopen();
    assert_has(&*open(&s, 0).0, &SIZES.repeat(6));
}

/// Appends `count` batches to each log, which share a group unless this thread stalls, and ingests them.
fn append_runs(s: &OnDisk, logs: &[Arc<dyn Plog>], size: usize, count: usize) {
    for log in logs.iter().cycle().take(logs.len() * count) {
        log.append(batch(log.bounds().end, 1, size)).unwrap();
    }
    s.ingest();
}

#[test]
fn runs_of_small_batches_are_written_once_only_while_bandwidth_is_the_limit() {
    const COUNT: usize = 100;
    let cases = [
        (Bottleneck::Bandwidth, 3, 1_024, true),
        (Bottleneck::Bandwidth, 3, 1_023, false),
        (Bottleneck::Bandwidth, 2, 1_024, false),
        (Bottleneck::Cpu, 3, 1_024, false),
        (Bottleneck::Latency, 3, 1_024, false),
    ];

    for (bottleneck, format, size, is_written_once) in cases {
        let io = FaultyIo::new();
        io.faults.delay_syncs(Duration::from_millis(20));
        let options = StoreOptions { segment_bytes: 1 << 20, io: Arc::new(io), ..StoreOptions::small() };
        let mut s = OnDisk::create(tempfile::tempdir().unwrap(), options, format);
        s.get().assume_bottleneck(bottleneck);

        for _ in 0..4 {
            append_runs(&s, &logs(&s, 3), size, COUNT);
        }
        let written_once = s.store().stats().written_once_bytes as usize;
        assert_eq!(written_once > 3 * COUNT * size, is_written_once, "{bottleneck:?}, format {format}, {size} bytes");
        assert!(is_written_once || written_once == 0);

        s.crash();
        s.reopen();
        logs(&s, 3).iter().for_each(|log| assert_has(&**log, &vec![size; 4 * COUNT]));
        assert_eq!(s.get().scrub((0, 0), u64::MAX).unwrap().1, None);
        assert!(s.get().damage().is_empty());
    }
}

#[test]
fn the_blocks_of_small_batches_never_outgrow_their_file() {
    const BATCHES: i64 = 30_000;
    let io = FaultyIo::new();
    io.faults.delay_syncs(Duration::from_millis(20));
    let options = StoreOptions { segment_bytes: 4 << 20, io: Arc::new(io), ..StoreOptions::small() };
    let mut s = OnDisk::with(options).limited_by_bandwidth();

    // Each group fills a segment.
    let log = open(&s, 0).0;
    (0..BATCHES).for_each(|offset| log.append(batch(offset, 1, 1_024)).unwrap());
    s.store().sync().unwrap();

    drop(log);
    s.crash();
    s.reopen();
    assert!(bases(&*open(&s, 0).0, 0).into_iter().eq(0..BATCHES));
}

/// Stops ingestion after the file is in RocksDB, and before the checkpoint.
struct FailingDerive(fn() -> StoreError, parking_lot::Mutex<u32>);

impl Derive for FailingDerive {
    fn derive(&self, _: PlogId, _: &[bytes::Bytes], _: &dyn Kv, _: &mut KvBatch) -> Result<(), StoreError> {
        let calls = &mut *self.1.lock();
        *calls += 1;
        if *calls == 2 { Err(self.0()) } else { Ok(()) }
    }
}

/// Ingests a first segment, then writes five batches to a write-once segment whose ingestion fails once.
fn fail_ingestion(error: fn() -> StoreError) -> (OnDisk, Vec<Arc<dyn Plog>>) {
    let mut s = OnDisk::new();
    s.close();
    s.store = Some(open_log_store(s.path(), s.options.clone(), Arc::new(FailingDerive(error, 0.into()))).unwrap());
    s.get().allow_write_once();
    s.get().assume_bottleneck(Bottleneck::Cpu);
    let logs = logs(&s, 1);
    append(&s, &logs, &[LARGE]);
    s.ingest();
    append(&s, &logs, &[LARGE; 5]);
    // After `Full`, the ingester may retry before this returns.
    let _failed_or_retried = s.get().roll();
    assert_eq!(s.store().stats().written_once_bytes, 5 * LARGE as u64);
    (s, logs)
}

#[test]
fn a_crash_between_ingestion_and_checkpoint_replays_the_segment_without_changing_it() {
    let (mut s, old) = fail_ingestion(|| StoreError::Closed);
    drop(old);
    s.crash();
    let ingested = write_once_files(&s).into_iter().find(|path| path.metadata().unwrap().nlink() > 1).unwrap();
    let before = fs::read(&ingested).unwrap();
    let link = s.path().join("link");
    fs::hard_link(&ingested, &link).unwrap();
    for run in 0..3 {
        s.reopen();
        assert_has(&*open(&s, 0).0, &vec![LARGE; 6 + run]);
        append(&s, &logs(&s, 1), &[LARGE]);
        s.crash();
    }
    s.reopen();
    s.ingest();
    assert_has(&*open(&s, 0).0, &[LARGE; 9]);
    assert_eq!(link.metadata().unwrap().nlink(), 1, "the store has dropped the file");
    assert!(fs::read(link).unwrap() == before);
}

#[test]
fn an_ingestion_that_found_the_disk_full_is_retried_as_a_copy() {
    let (mut s, logs) = fail_ingestion(|| StoreError::Full { path: String::new(), free: 0, needed: 0 });
    wait_until(|| s.store().stats().tail_bytes == 0);
    assert_eq!(s.store().stats().written_once_bytes, 5 * LARGE as u64);
    assert_has(&*logs[0], &[LARGE; 6]);
    drop(logs);
    s.crash();
    s.reopen();
    assert_has(&*open(&s, 0).0, &[LARGE; 6]);
}

#[test]
fn a_torn_or_failed_write_to_a_write_once_segment_loses_nothing_acknowledged() {
    for torn_bytes in [0, 4096, 20_480] {
        let io = FaultyIo::new();
        let mut s = OnDisk::with(StoreOptions { io: Arc::new(io.clone()), ..StoreOptions::small() });
        let (log, recorder) = open(&s, 0);
        let logs = [log];
        append(&s, &logs, &[LARGE]);
        s.ingest();
        append(&s, &logs, &[LARGE; 2]);
        io.faults.fail_writes_after(0, torn_bytes);
        logs[0].append(batch(3, 1, LARGE)).unwrap();
        recorder.wait_failed();
        drop(logs);
        s.crash();
        io.faults.clear();
        s.reopen();
        assert_has(&*open(&s, 0).0, &[LARGE; 3]);
        append(&s, &[open(&s, 0).0], &[LARGE + 2]);
        s.crash();
        s.reopen();
        assert_has(&*open(&s, 0).0, &[LARGE, LARGE, LARGE, LARGE + 2]);
    }
}

#[test]
fn a_write_of_small_batches_in_place_loses_nothing_acknowledged_wherever_it_is_torn() {
    const SMALL: usize = 9_000;

    for torn_bytes in (0..SMALL as u64).step_by(512) {
        let io = FaultyIo::new();
        let options = StoreOptions { io: Arc::new(io.clone()), ..StoreOptions::small() };
        let mut s = OnDisk::with(options).limited_by_bandwidth();
        let (log, recorder) = open(&s, 0);
        let logs = [log];
        for _ in 0..3 {
            append(&s, &logs, &[SMALL]);
            s.ingest();
        }
        assert_eq!(s.store().stats().written_once_bytes, SMALL as u64);

        append(&s, &logs, &[SMALL; 2]);
        io.faults.fail_writes_after(0, torn_bytes);
        logs[0].append(batch(5, 1, SMALL)).unwrap();
        recorder.wait_failed();
        drop(logs);
        s.crash();

        io.faults.clear();
        s.reopen();
        assert_has(&*open(&s, 0).0, &[SMALL; 5]);

        append(&s, &[open(&s, 0).0], &[SMALL + 2]);
        s.crash();
        s.reopen();
        assert_has(&*open(&s, 0).0, &[SMALL, SMALL, SMALL, SMALL, SMALL, SMALL + 2]);
    }
}

#[test]
fn an_oversized_batch_uses_the_segment_that_was_reserved_for_it() {
    let s = OnDisk::with(StoreOptions { write_once_bytes: 4 << 20, ..StoreOptions::small() });
    let (logs, sizes) = (logs(&s, 1), [LARGE, LARGE, LARGE, 300_000, 300_000, LARGE, 300_000]);
    append(&s, &logs, &sizes);
    s.ingest();
    let files = fs::read_dir(s.path().join("journal")).unwrap().flatten().flat_map(|file| file.metadata());
    assert_eq!(files.filter(|file| (300_000..310_000).contains(&file.len())).count(), 0);
    assert_has(&*logs[0], &sizes);
}

#[test]
fn salvage_reads_the_batches_between_damaged_blocks() {
    let options = StoreOptions { write_once_bytes: 4 << 20, ..StoreOptions::small() };
    salvage_damaged_blocks(OnDisk::with(options.clone()), LARGE);
    salvage_damaged_blocks(OnDisk::with(options).limited_by_bandwidth(), 8_000);
}

fn salvage_damaged_blocks(mut s: OnDisk, size: usize) {
    for sizes in [&[size][..], &[size], &[size; 20]] {
        append(&s, &logs(&s, 3), sizes);
        s.ingest();
    }
    assert!(s.store().stats().written_once_bytes >= 60 * size as u64);
    s.close();
    fs::remove_file(s.path().join("db/CURRENT")).unwrap();
    let files = fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    let file = files.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    // The blocks of the three logs alternate.
    let damaged = [10, 11, 30, 31, 32, 46];
    let positions = damaged.map(|block: usize| {
        let batch = batch(2 + block as i64 / 3, 1, size).bytes;
        let copies = bytes.windows(size).enumerate().filter(|(_, window)| *window == batch);
        copies.map(|(position, _)| position).nth(block % 3).unwrap()
    });
    positions.iter().for_each(|position| bytes[position + size / 2] ^= 1);
    fs::write(file, bytes).unwrap();
    let store = OfflineStore::open(s.path()).unwrap();
    let readable = |(id, log): (&PlogId, &StoredLog)| log.batches.iter().filter(|b| store.read(*id, b).is_ok()).count();
    assert_eq!(store.logs.iter().map(readable).sum::<usize>(), 66 - damaged.len());
}
