//! What the store leaves in the page cache: consumers find what was just written there, and copies for other brokers push
//! nothing out.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::PathBuf;

use crate::common::*;
use millrace_store::*;

/// Records in a batch.
const RECORDS: i64 = 10;
/// Bytes of each log.
const LOG: usize = 6_000_000;

/// A store with one file of data: batches of this size for each of `logs`, which are copies or not.
fn store(size: usize, logs: &[bool]) -> (Real, Vec<std::sync::Arc<dyn Plog>>) {
    let options = StoreOptions { segment_bytes: 32 << 20, first_segment_bytes: 32 << 20, ..StoreOptions::small() };
    // Not in memory, as the directory for temporary files may be.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut s = Real { dir, options: StoreOptions { bucket_bytes: 64 << 20, ..options }, store: None };
    s.reopen();
    let open = |(id, copy): (usize, &bool)| {
        let watch = Watch::new();
        let log = s.store().open(id as u64 + 1, DAY, watch.clone()).unwrap();
        log.set_copy(*copy);
        let batches = (LOG / size) as i64;
        (0..batches).for_each(|at| log.append(batch(at * RECORDS, RECORDS, size)).unwrap());
        watch.wait_durable(batches * RECORDS);
        // It is in sync now, and the next batches are not copies any more.
        log.set_copy(false);
        log
    };
    let logs = logs.iter().enumerate().map(open).collect();
    s.get().roll().unwrap();
    (s, logs)
}

fn data_file(s: &Real) -> PathBuf {
    let files = fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    let data = files.filter(|path| path.extension().is_some_and(|e| e == "sst"));
    data.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

/// Share of the data that is in the page cache, in percent of one log's.
fn cached(s: &Real) -> usize {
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

fn evict(s: &Real) {
    rustix::fs::fadvise(File::open(data_file(s)).unwrap(), 0, None, rustix::fs::Advice::DontNeed).unwrap();
}

/// Reads a log as fetches do, in pieces.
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
fn consumers_find_what_was_written_and_copies_do_not_stay() {
    let (s, _) = store(100_000, &[false, true, true, false]);
    let cached = cached(&s);
    assert!((190..=230).contains(&cached), "{cached} percent of a log are cached of four, two of which are copies");
}

#[test]
fn reading_for_a_copy_leaves_the_page_cache_as_it_was() {
    // One by one, in sequence, and several in a block; a throttled replica gets a batch at a time.
    for (size, max_bytes) in [(100_000, 1 << 20), (100_000, 1), (20_000, 1 << 20), (1_000, 1 << 20)] {
        let (s, logs) = store(size, &[false, false, false]);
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
