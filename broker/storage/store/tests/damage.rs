//! Damages every file of a store in every way. The store must either have everything that it synced, or say so.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use millrace_store::*;

use crate::common::*;

/// Paths relative to the store, with their contents.
type Files = BTreeMap<PathBuf, Vec<u8>>;

const BATCH_BYTES: usize = 20_000;
const RUNS: i64 = 3;
const BATCHES_PER_RUN: i64 = 21;

#[derive(Clone, Copy)]
struct Load {
    batch_bytes: usize,
    /// The batches of each run that end a segment.
    segment_ends: &'static [i64],
}

const LARGE_BATCHES: Load = Load { batch_bytes: BATCH_BYTES, segment_ends: &[5] };
/// The first segment measures the disk, the second predicts, and the others are write-once.
const SMALL_BATCHES: Load = Load { batch_bytes: 5_000, segment_ends: &[0, 1, 9] };

fn read_files(root: &Path) -> Files {
    let (mut files, mut dirs) = (Files::new(), vec![root.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                dirs.push(path);
            } else if !path.ends_with("LOCK") {
                match fs::read(&path) {
                    // An open RocksDB deletes obsolete files in the background.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    bytes => _ = files.insert(path.strip_prefix(root).unwrap().to_owned(), bytes.unwrap()),
                }
            }
        }
    }
    files
}

fn write_files(files: &Files) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, bytes) in files {
        fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
        fs::write(dir.path().join(path), bytes).unwrap();
    }
    dir
}

/// Every damaged variant of `intact`. `stale` is the same directory at an earlier time.
fn damages(intact: &Files, stale: &Files) -> impl Iterator<Item = (String, Files)> {
    let mut changes: Vec<(String, &Path, Option<Vec<u8>>)> = Vec::new();
    // RocksDB reads neither its info log nor its options.
    let unread = |path: &Path| ["LOG", "OPTIONS"].iter().any(|name| path.to_str().unwrap().contains(name));
    for (path, bytes) in intact.iter().filter(|(path, _)| !unread(path)) {
        changes.push(("missing".into(), path, None));
        changes.extend(
            stale.get(path).filter(|old| *old != bytes).map(|old| ("stale".into(), &**path, Some(old.clone()))),
        );
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { continue };
        for at in [last.min(9), last / 3, last] {
            let (mut flipped, mut zeroed) = (bytes.clone(), bytes.clone());
            flipped[at] ^= 1;
            zeroed[at / ALIGN * ALIGN..].iter_mut().take(ALIGN).for_each(|byte| *byte = 0);
            changes.push((format!("bit flipped at {at}"), path, Some(flipped)));
            changes.push((format!("block zeroed at {at}"), path, Some(zeroed)));
            changes.push((format!("truncated to {at}"), path, Some(bytes[..at].to_vec())));
        }
    }
    changes.extend(["db", "journal"].map(|dir| ("missing".into(), Path::new(dir), None)));
    changes.into_iter().map(|(how, path, bytes)| {
        let mut files = intact.clone();
        files.retain(|file, _| !file.starts_with(path));
        files.extend(bytes.map(|bytes| (path.to_owned(), bytes)));
        (format!("{}: {how}", path.display()), files)
    })
}

fn put(kv: &dyn Kv, key: i64) {
    let mut rows = KvBatch::default();
    rows.put([b"k".as_slice(), &key.to_be_bytes()].concat(), [1; 100]);
    kv.write(rows, true).unwrap();
}

fn count(kv: &dyn Kv) -> Result<i64, StoreError> {
    let mut rows = 0;
    let visit = &mut |_: &[u8], _: &[u8]| {
        rows += 1;
        true
    };
    kv.scan(b"k", b"l", visit)?;
    Ok(rows)
}

/// A store after three runs, with SSTs, journal segments and a WAL per run; and its state during the last run.
fn log_store(mut s: OnDisk, load: Load, end: fn(&mut OnDisk)) -> (Files, Files) {
    let mut stale = Files::new();
    for run in 0..RUNS {
        let recorder = Recorder::new();
        let log = s.store().open(1, DAY, recorder.clone()).unwrap();
        for offset in run * BATCHES_PER_RUN..(run + 1) * BATCHES_PER_RUN {
            log.append(batch(offset, 1, load.batch_bytes)).unwrap();
            recorder.wait_durable(offset + 1);
            put(&*s.store().rows(), offset);
            if load.segment_ends.contains(&(offset % BATCHES_PER_RUN)) {
                s.ingest();
            }
        }

        assert!(s.bottleneck != Bottleneck::Bandwidth || s.store().stats().written_once_bytes > 0);
        end(&mut s);
        if run < RUNS - 1 {
            stale = read_files(s.path());
            s.reopen();
        }
    }
    (read_files(s.path()), stale)
}

fn open(path: &Path, expect: Expect) -> Result<Arc<RocksLogStore>, StoreError> {
    open_log_store(path, StoreOptions { expect, ..StoreOptions::small() }, Arc::new(LargestBase))
}

fn assert_no_silent_loss(s: OnDisk, load: Load, end: fn(&mut OnDisk)) {
    const END: i64 = RUNS * BATCHES_PER_RUN;
    let (intact, stale) = log_store(s, load, end);
    let mut refusals = 0;
    for (what, files) in damages(&intact, &stale) {
        let dir = write_files(&files);
        match open(dir.path(), Expect::Intact) {
            Ok(store) => {
                let log = store.open(1, DAY, Recorder::new()).unwrap();
                assert_eq!((log.bounds().end, count(&*store.rows()).unwrap()), (END, END), "{what}");
                for offset in 0..END {
                    match log.read(spec(offset, offset + 1)) {
                        Ok(chunk) => assert!(chunk.batches == [batch(offset, 1, load.batch_bytes).bytes], "{what}"),
                        Err(error) => assert!(what.contains(".sst"), "{what}: {error}"),
                    }
                }
            }
            Err(error) => {
                assert!(matches!(error, StoreError::Corrupt { .. }) || what.starts_with("FORMAT"), "{what}: {error:?}");
                assert!(read_files(dir.path()) == files, "{what}: the failed open changed a file");
                refusals += 1;
            }
        }
    }
    assert!(refusals > 50, "only {refusals} damages were detected at open");
}

#[test]
fn damage_after_a_crash_is_never_silent() {
    assert_no_silent_loss(OnDisk::format_1(), LARGE_BATCHES, OnDisk::crash);
}

#[test]
fn damage_to_write_once_segments_is_never_silent() {
    assert_no_silent_loss(OnDisk::new(), LARGE_BATCHES, OnDisk::crash);
}

#[test]
fn damage_to_small_batches_in_place_is_never_silent() {
    assert_no_silent_loss(OnDisk::new().limited_by_bandwidth(), SMALL_BATCHES, OnDisk::crash);
}

#[test]
fn damage_to_files_without_places_is_never_silent() {
    assert_no_silent_loss(OnDisk::format_2(), LARGE_BATCHES, OnDisk::crash);
}

#[test]
fn damage_after_a_clean_close_is_never_silent() {
    assert_no_silent_loss(OnDisk::new(), LARGE_BATCHES, OnDisk::close);
}

#[test]
fn damage_to_the_raft_store_is_never_silent() {
    const ROWS_PER_RUN: i64 = 50;
    let (dir, mut stale, mut crashed) = (tempfile::tempdir().unwrap(), Files::new(), Files::new());
    for run in 0..RUNS {
        let kv = KvStore::open(dir.path()).unwrap();
        for row in 0..ROWS_PER_RUN {
            put(&kv, run * ROWS_PER_RUN + row);
            stale = std::mem::replace(&mut crashed, read_files(dir.path()));
        }
    }
    for intact in [crashed, read_files(dir.path())] {
        for (what, files) in damages(&intact, &stale) {
            let dir = write_files(&files);
            match KvStore::open(dir.path()) {
                Ok(kv) => assert_eq!(count(&kv).unwrap(), RUNS * ROWS_PER_RUN, "{what}"),
                Err(error) => {
                    assert!(read_files(dir.path()) == files, "{what}: the failed open changed a file: {error}")
                }
            }
        }
    }
}

/// Flips a bit in each copy of the batch at `offset` in `dir`.
fn flip_batch(files: &mut Files, dir: &str, offset: i64) {
    let head = batch(offset, 1, BATCH_BYTES).bytes.slice(..64);
    for (_, bytes) in files.iter_mut().filter(|(path, _)| path.starts_with(dir)) {
        if let Some(at) = bytes.windows(head.len()).position(|window| window == head) {
            bytes[at + 100] ^= 1;
        }
    }
}

/// A power cut can lose the mark's last updates, and earlier releases wrote no mark.
#[test]
fn a_later_group_reveals_damage_without_the_mark() {
    let (mut files, _) = log_store(OnDisk::new(), LARGE_BATCHES, OnDisk::crash);
    files.remove(Path::new("SYNCED_JOURNAL")).unwrap();
    assert!(open(write_files(&files).path(), Expect::Intact).is_ok());
    flip_batch(&mut files, "journal", RUNS * BATCHES_PER_RUN - 2);
    assert!(matches!(open(write_files(&files).path(), Expect::Intact), Err(StoreError::Corrupt { .. })));
}

/// The offsets of the batches that an offline reader returns, each checked against what was written.
fn salvage(store: &OfflineStore) -> Vec<i64> {
    let batches = store.logs.get(&1).into_iter().flat_map(|log| &log.batches);
    let read = batches.filter_map(|stored| Some((stored.meta.base_offset, store.read(1, stored).ok()?)));
    read.inspect(|(offset, bytes)| assert!(*bytes == batch(*offset, 1, BATCH_BYTES).bytes)).map(|(at, _)| at).collect()
}

#[test]
fn an_offline_reader_reports_every_loss_and_changes_nothing() {
    const END: i64 = RUNS * BATCHES_PER_RUN;
    let (intact, stale) = log_store(OnDisk::new(), LARGE_BATCHES, OnDisk::crash);
    for (what, files) in damages(&intact, &stale) {
        let dir = write_files(&files);
        let store = match OfflineStore::open(dir.path()) {
            // A changed digit is a newer format.
            Err(StoreError::Refused { .. }) if what.starts_with("FORMAT") => continue,
            opened => opened.unwrap_or_else(|error| panic!("{what}: {error}")),
        };
        let (readable, listed) = (salvage(&store), store.logs.get(&1).map_or(0, |log| log.batches.len()));
        let whole = readable == (0..END).collect::<Vec<_>>();
        assert!(whole || !store.problems.is_empty() || listed == END as usize, "{what}: {readable:?}");
        // The data is in the journal and the SSTs. Every other file can be rebuilt from them.
        let has_data = what.starts_with("journal") || what.starts_with("db:") || what.contains(".sst");
        assert!(whole || has_data, "{what}: {readable:?}");
        assert!(!what.contains(".seg: bit") || readable.len() + 1 >= END as usize, "{what}: {readable:?}");
        drop(store);
        assert!(read_files(dir.path()) == files, "{what}: reading changed a file");
    }
}

#[test]
fn the_scrubber_finds_a_damaged_batch_and_a_copy_repairs_it() {
    const DAMAGED: i64 = 3;
    let (mut files, _) = log_store(OnDisk::new(), LARGE_BATCHES, OnDisk::close);
    flip_batch(&mut files, "db", DAMAGED);
    let dir = write_files(&files);
    let store = open(dir.path(), Expect::Intact).unwrap();
    let scrub = |store: &RocksLogStore| {
        assert_eq!(store.files().unwrap().scrub((0, 0), u64::MAX).unwrap().1, None);
        store.files().unwrap().damage()
    };
    let [damage] = &scrub(&store)[..] else { panic!("expected one damaged extent") };
    assert!(damage.offsets().contains(&DAMAGED) && damage.file.exists(), "{damage:?}");

    let repair = |copies: Vec<Batch>| {
        store.files().unwrap().repair(damage, &copies.into_iter().map(|copy| copy.bytes).collect::<Vec<_>>())
    };
    assert!(repair(Vec::new()).is_err());
    assert!(repair(damage.offsets().map(|offset| batch(offset, 2, BATCH_BYTES)).collect()).is_err());
    repair(damage.offsets().map(|offset| batch(offset, 1, BATCH_BYTES)).collect()).unwrap();
    assert!(scrub(&store).is_empty());
    drop(store);
    let store = open(dir.path(), Expect::Intact).unwrap();
    let all: Vec<_> = (0..RUNS * BATCHES_PER_RUN).collect();
    assert_eq!(bases(&*store.open(1, DAY, Recorder::new()).unwrap(), 0), all);
}

#[test]
fn a_snapshot_is_a_store_with_everything_durable_before_it() {
    let s = OnDisk::new();
    let recorder = Recorder::new();
    let log = s.store().open(1, DAY, recorder.clone()).unwrap();
    let append = |offsets: std::ops::Range<i64>| {
        offsets.clone().for_each(|offset| log.append(batch(offset, 1, BATCH_BYTES)).unwrap());
        recorder.wait_durable(offsets.end);
    };
    append(0..10);
    s.ingest();
    append(10..15);
    let snapshot = s.store().files().unwrap().snapshot().unwrap();
    append(15..20);
    log.delete().unwrap();
    s.reclaim();
    let copy = write_files(&read_files(snapshot.path()));
    let restored = open(copy.path(), Expect::Intact).unwrap();
    assert_eq!(bases(&*restored.open(1, DAY, Recorder::new()).unwrap(), 0), (0..15).collect::<Vec<_>>());
}
