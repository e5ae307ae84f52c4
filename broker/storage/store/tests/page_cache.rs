//! Page cache use: newly written data stays cached for consumers, and replica copies displace nothing.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::PathBuf;

use crate::common::*;
use millrace_store::*;

/// Records in a batch.
const RECORDS: i64 = 10;
/// Bytes of each log.
const LOG: usize = 6_000_000;

/// A store with one data file, and one log per element of `logs`, which says whether that log is a copy.
fn store(size: usize, logs: &[bool], format: u32) -> (OnDisk, Vec<std::sync::Arc<dyn Plog>>) {
    let options = StoreOptions { segment_bytes: 32 << 20, first_segment_bytes: 32 << 20, ..StoreOptions::small() };
    // The default temporary directory may be a tmpfs.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let s = OnDisk::create(dir, StoreOptions { bucket_bytes: 64 << 20, ..options }, format);
    // A segment of large batches makes the next one write-once.
    open(&s, 0).0.append(batch(0, 1, size)).unwrap();
    s.ingest();
    let open = |(id, copy): (usize, &bool)| {
        let recorder = Recorder::new();
        let log = s.store().open(id as u64 + 1, DAY, recorder.clone()).unwrap();
        log.set_copy(*copy);
        let batches = (LOG / size) as i64;
        (0..batches).for_each(|at| log.append(batch(at * RECORDS, RECORDS, size)).unwrap());
        recorder.wait_durable(batches * RECORDS);
        // The replica has caught up, so later batches are not copies.
        log.set_copy(false);
        log
    };
    let logs = logs.iter().enumerate().map(open).collect();
    s.get().roll().unwrap();
    (s, logs)
}

fn data_file(s: &OnDisk) -> PathBuf {
    let files = fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    let data = files.filter(|path| path.extension().is_some_and(|e| e == "sst"));
    data.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

/// The cached bytes of the data file, as a percentage of one log.
fn cached(s: &OnDisk) -> usize {
    let file = File::open(data_file(s)).unwrap();
    let len = file.metadata().unwrap().len() as usize;
    let mut map = vec![0u8; len.div_ceil(4096)];
    // SAFETY: a private read-only mapping of an open file, unmapped before the function returns; `map` has a byte
    // for every page.
    unsafe {
        let at = libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), 0);
        assert_ne!(at, libc::MAP_FAILED);
        assert_eq!(libc::mincore(at, len, map.as_mut_ptr()), 0);
        libc::munmap(at, len);
    }
    map.iter().filter(|page| **page & 1 == 1).count() * 4096 * 100 / LOG
}

fn evict(s: &OnDisk) {
    rustix::fs::fadvise(File::open(data_file(s)).unwrap(), 0, None, rustix::fs::Advice::DontNeed).unwrap();
}

/// Reads a whole log in chunks, as fetches do.
fn read_all(log: &dyn Plog, max_bytes: usize, copy: bool) {
    let mut at = 0;
    while at < log.bounds().end {
        let chunk = log.read(ReadSpec { max_bytes, copy, ..spec(at, i64::MAX) }).unwrap();
        for bytes in &chunk.batches {
            assert_eq!(*bytes, batch(at, RECORDS, bytes.len()).bytes);
            at += RECORDS;
        }
    }
}

#[test]
fn written_batches_stay_cached_unless_they_are_copies() {
    for format in [1, 2, 3] {
        let (s, _) = store(100_000, &[false, true, true, false], format);
        assert_eq!(s.store().stats().written_once_bytes > 0, format > 1);
        let cached = cached(&s);
        assert!((190..=230).contains(&cached), "{cached} percent of a log are cached of four, two of which are copies");
    }
}

#[test]
fn copy_reads_leave_the_page_cache_unchanged() {
    // Point lookups, iterator reads and batches that share a block. A throttled replica reads one batch at a time.
    let reads = [(100_000, 1 << 20), (100_000, 1), (20_000, 1 << 20), (10_000, 1 << 20), (1_000, 1 << 20)];
    for ((size, max_bytes), format) in reads.into_iter().flat_map(|read| [(read, 1), (read, 2), (read, 3)]) {
        let (s, logs) = store(size, &[false, false, false], format);
        evict(&s);
        assert!(cached(&s) < 5);
        read_all(&*logs[1], max_bytes, true);
        assert!(cached(&s) < 10, "{} percent stay after a copy of {size} bytes each", cached(&s));
        read_all(&*logs[1], max_bytes, false);
        let before = cached(&s);
        assert!(before >= 95, "a consumer's read stays, {before} percent");
        read_all(&*logs[1], max_bytes, true);
        assert!(cached(&s) >= before, "{} instead of {before} percent stay where consumers read", cached(&s));
    }
}

#[test]
fn a_cached_read_declines_what_is_on_the_disk() {
    for size in [100_000, 1_000] {
        let (s, logs) = store(size, &[false, false], 3);
        let first = ReadSpec { max_bytes: 1 << 20, ..spec(0, i64::MAX) };
        let expected = logs[0].read(first).unwrap().batches;
        assert!(logs[0].read_cached(first).unwrap().batches == expected);

        evict(&s);
        assert!(logs[0].read_cached(first).is_none());
        assert!(logs[0].read(first).unwrap().batches == expected);

        // The read has started to load twice its bytes more, and nothing of the other log.
        wait_until(|| cached(&s) >= 50);
        assert!(cached(&s) <= 57, "{} percent", cached(&s));
    }
}
