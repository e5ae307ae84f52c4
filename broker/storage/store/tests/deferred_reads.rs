//! A deferred read returns the batches that it selected, or fails.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_store::*;

use crate::common::*;

const LOG_BYTES: usize = 5 << 20;
const READ: ReadSpec = ReadSpec { from: 1, until: i64::MAX, max_bytes: 3 << 20, at_least_one: true, copy: false };

/// Two logs whose batches alternate in files that are open and cached.
fn store(size: usize) -> (OnDisk, [Arc<dyn Plog>; 2]) {
    let options = StoreOptions { segment_bytes: 1 << 20, bucket_bytes: 64 << 20, ..StoreOptions::small() };
    // The default temporary directory may be a tmpfs.
    let s = OnDisk::create(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(), options, 3);
    let logs = [0, 1].map(|id| open(&s, id).0);

    for offset in 0..(LOG_BYTES / size) as i64 {
        logs[0].append(batch(offset, 1, size)).unwrap();
        logs[1].append(batch(offset, 1, size + 1)).unwrap();
    }
    s.ingest();
    logs[0].read(spec(0, i64::MAX)).unwrap();
    (s, logs)
}

fn steps(log: &dyn Plog) -> Option<Vec<Box<dyn DeferredBatches>>> {
    match log.read_or_defer(READ)? {
        CachedRead::Deferred(steps) => Some(steps),
        CachedRead::Batches(_) => None,
    }
}

fn read_all(steps: &[Box<dyn DeferredBatches>]) -> Result<Vec<Bytes>, StoreError> {
    let mut batches = Vec::new();
    for step in steps {
        let read = step.read_cached().map_or_else(|| step.read(), Ok)?;
        assert_eq!(read.iter().map(Bytes::len).sum::<usize>(), step.bytes());
        assert_eq!(base_of(read.last().unwrap()), step.last_offset());
        batches.extend(read);
    }
    Ok(batches)
}

fn data_files(s: &OnDisk) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
}

fn evict(s: &OnDisk) {
    for path in data_files(s) {
        rustix::fs::fadvise(File::open(path).unwrap(), 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }
}

#[test]
fn the_steps_have_the_batches_of_a_whole_read_whether_or_not_they_stay_cached() {
    for size in [1_000, 20_000, 300_000, 1_100_000] {
        let (s, logs) = store(size);
        let expected = logs[0].read(READ).unwrap().batches;
        let selected = steps(&*logs[0]).unwrap();
        assert!(selected.iter().all(|step| step.bytes() <= size.max(1 << 20)));
        let memory: usize = selected.iter().map(|step| step.memory()).sum();
        assert!((expected.len() * size_of::<BatchMeta>()..READ.max_bytes / 8).contains(&memory), "{memory}");
        assert!(read_all(&selected).unwrap() == expected, "{size} bytes each");

        evict(&s);
        assert!(read_all(&selected).unwrap() == expected, "{size} bytes each, from the disk");
    }
}

/// The probe starts to read its page. A virtual disk sometimes completes that before the system call returns, and then the
/// page is cached.
#[test]
fn cold_reads_take_no_steps_unless_the_disk_responds_at_once() {
    for size in [1_000, 20_000, 300_000, 1_100_000] {
        let (s, logs) = store(size);
        assert!(steps(&*logs[0]).is_some());

        let mut declined = 0;
        for _ in 0..32 {
            evict(&s);
            declined += usize::from(logs[0].read_or_defer(READ).is_none());
        }
        assert!(declined > 0, "every cold read takes steps, with {size} bytes each");
    }
}

#[test]
fn a_step_finds_batches_that_a_merge_has_moved() {
    let (s, logs) = store(1_000);
    let expected = logs[0].read(READ).unwrap().batches;
    let selected = steps(&*logs[0]).unwrap();

    let all = logs[0].index(0, usize::MAX).unwrap();
    let same: Vec<Batch> = all.iter().map(|meta| batch(meta.base_offset, 1, 1_000)).collect();
    assert!(logs[0].replace(&all, &same).unwrap());
    logs[1].delete().unwrap();
    s.reclaim();

    assert!(selected.iter().all(|step| step.read_cached().is_none()));
    assert!(read_all(&selected).unwrap() == expected);
}

#[test]
fn a_step_never_returns_other_batches() {
    const SIZE: usize = 20_000;
    let rewrite = |log: &dyn Plog| {
        let end = log.bounds().end;
        log.truncate(50).unwrap();
        for offset in 50..end {
            let bytes = batch(offset + 1_000, 1, SIZE).bytes;
            log.append(Batch { bytes, ..batch(offset, 1, SIZE) }).unwrap();
        }
    };
    let changes: [fn(&dyn Plog); 3] = [rewrite, |log| log.set_log_start(50).unwrap(), |log| log.delete().unwrap()];

    for change in changes {
        let (s, logs) = store(SIZE);
        let selected = steps(&*logs[0]).unwrap();
        logs[0].set_delete_delay(Duration::ZERO);
        change(&*logs[0]);
        s.ingest();
        s.reclaim();

        assert!(read_all(&selected).is_err());
        assert_eq!(s.get().damage(), []);
    }
}

#[test]
fn after_a_step_has_met_damage_reads_stop_before_it() {
    const SIZE: usize = 20_000;
    let (s, logs) = store(SIZE);
    let damaged = batch(60, 1, SIZE).bytes;
    for path in data_files(&s) {
        if let Some(position) = fs::read(&path).unwrap().windows(SIZE).position(|window| window == damaged) {
            let file = File::options().write(true).open(path).unwrap();
            file.write_all_at(b"damage", (position + SIZE / 2) as u64).unwrap();
        }
    }

    assert!(read_all(&steps(&*logs[0]).unwrap()).is_err());
    assert_eq!(s.get().damage()[0].offsets(), 60..=60);

    assert!(steps(&*logs[0]).is_none());
    assert_eq!(base_of(logs[0].read(READ).unwrap().batches.last().unwrap()), 59);
}

#[test]
fn a_compacted_log_and_a_short_read_take_no_steps() {
    let (_s, logs) = store(20_000);
    for short in [ReadSpec { max_bytes: 256 << 10, ..READ }, ReadSpec { until: 50, ..READ }] {
        assert!(matches!(logs[0].read_or_defer(short), Some(CachedRead::Batches(_))));
    }

    logs[0].set_class(RetentionClass::Compact);
    assert!(matches!(logs[0].read_or_defer(READ), Some(CachedRead::Batches(_))));
}

#[test]
fn steps_do_not_keep_the_store_open() {
    let (mut s, logs) = store(20_000);
    let selected = steps(&*logs[0]).unwrap();

    s.close();
    s.reopen();
    assert!(matches!(read_all(&selected), Err(StoreError::Closed)));
}
