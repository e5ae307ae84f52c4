//! Dead bytes leave every file of the store, and live ones stay.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_store::*;
use proptest::prelude::*;

use crate::common::*;

const LOGS: u64 = 3;
const MARK: &[u8; 4] = b"\xfeMRK";
/// The marks start after the Kafka header.
const HEADER: usize = 64;

/// A batch that repeats `id` in every eight bytes, so that any part of it can be found.
fn marked(base: i64, size: usize, id: u32) -> Batch {
    let mut batch = batch(base, 1, size.next_multiple_of(8) + HEADER);
    let mut bytes = batch.bytes.to_vec();
    for word in bytes[HEADER..].chunks_mut(8) {
        word.copy_from_slice(&[*MARK, (id | 0x8080_8080).to_be_bytes()].concat());
    }

    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.bytes = bytes.into();
    batch
}

/// The `n`th id. No byte of a mark is zero.
fn id(n: u32) -> u32 {
    (n / 128) << 8 | (n % 128)
}

/// The ids of which any file below `dir` has a part.
fn ids_on_disk(dir: &Path) -> BTreeSet<u32> {
    let mut ids = BTreeSet::new();
    for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        ids.extend(ids_on_disk(&path));
        let bytes = fs::read(path).unwrap_or_default();
        let marks = bytes.windows(8).filter(|word| word[0] == MARK[0] && word.starts_with(MARK));
        ids.extend(marks.map(|word| u32::from_be_bytes(word[4..].try_into().unwrap()) & 0x7f7f_7f7f));
    }
    ids
}

fn open_log(s: &OnDisk, id: PlogId, delay: Duration) -> Arc<dyn Plog> {
    let class = [DAY, DAY, RetentionClass::Week][id as usize];
    let log = s.store().open(id, class, Recorder::new()).unwrap();
    log.set_delete_delay(delay);
    log
}

#[derive(Debug, Clone)]
enum Step {
    Append(u64, usize),
    /// With the percentage of the log that stays or goes.
    Truncate(u64, i64),
    LogStart(u64, i64),
    /// Removes every other batch, as the cleaner does.
    Compact(u64),
    Delete(u64),
    Ingest,
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let log = 0..LOGS;
    prop_oneof![
        24 => (log.clone(), 13_000..70_000usize).prop_map(|(log, size)| Step::Append(log, size)),
        12 => (log.clone(), 8..3_000usize).prop_map(|(log, size)| Step::Append(log, size)),
        2 => (log.clone(), 50..100i64).prop_map(|(log, percent)| Step::Truncate(log, percent)),
        3 => (log.clone(), 0..60i64).prop_map(|(log, percent)| Step::LogStart(log, percent)),
        1 => log.clone().prop_map(Step::Compact),
        1 => log.prop_map(Step::Delete),
        1 => Just(Step::Ingest),
        1 => Just(Step::Crash),
    ]
}

/// The live batches by log and offset, with their ids.
type Live = BTreeMap<(PlogId, i64), (u32, Batch)>;

fn apply(s: &mut OnDisk, live: &mut Live, step: &Step, next_id: u32) {
    let log = |id| open_log(s, id, Duration::ZERO);
    let offset = |log: &dyn Plog, percent| {
        let Bounds { log_start, end, .. } = log.bounds();
        log_start + (end - log_start) * percent / 100
    };

    match *step {
        Step::Append(of, size) => {
            let batch = marked(log(of).bounds().end, size, next_id);
            log(of).append(batch.clone()).unwrap();
            live.insert((of, batch.base_offset), (next_id, batch));
        }
        Step::Truncate(of, percent) => {
            let to = offset(&*log(of), percent);
            log(of).truncate(to).unwrap();
            live.retain(|(id, offset), _| *id != of || *offset < to);
        }
        Step::LogStart(of, percent) => {
            let start = offset(&*log(of), percent);
            log(of).set_log_start(start).unwrap();
            live.retain(|(id, offset), _| *id != of || *offset >= start);
        }
        Step::Compact(of) => {
            s.ingest();
            let old = log(of).index(0, usize::MAX).unwrap();
            live.retain(|(id, offset), _| *id != of || offset % 2 == 0);
            let new: Vec<_> = live.range((of, 0)..(of + 1, 0)).map(|(_, (_, batch))| batch.clone()).collect();
            assert!(old.is_empty() || log(of).replace(&old, &new).unwrap());
        }
        Step::Delete(of) => {
            log(of).delete().unwrap();
            s.store().sync().unwrap();
            live.retain(|(id, _), _| *id != of);
        }
        Step::Ingest => s.ingest(),
        Step::Crash => restart(s),
    }
}

fn restart(s: &mut OnDisk) {
    s.store().sync().unwrap();
    s.crash();
    s.reopen();
}

fn assert_only_live_bytes_remain(s: &OnDisk, live: &Live) {
    let expected: BTreeSet<u32> = live.values().map(|(id, _)| *id).collect();
    wait_until(|| ids_on_disk(s.path()) == expected);
    wait_until(|| s.store().stats().oldest_dead_byte.is_zero());

    for id in 0..LOGS {
        let expected: Vec<_> = live.range((id, 0)..(id + 1, 0)).map(|(_, (_, batch))| batch.bytes.clone()).collect();
        assert!(open_log(s, id, Duration::ZERO).read(spec(0, i64::MAX)).unwrap().batches == expected, "log {id}");
    }
    assert_eq!((s.store().stats().unreadable_files, s.get().damage()), (0, Vec::new()));
}

fn store(format: u32) -> OnDisk {
    let options = StoreOptions { write_once_bytes: 1 << 20, ..StoreOptions::small() };
    OnDisk::create(tempfile::tempdir().unwrap(), options, format)
}

fn run(mut s: OnDisk, steps: &[Step]) {
    let mut live = Live::new();
    for (step, n) in steps.iter().zip(0..) {
        apply(&mut s, &mut live, step, id(n));
    }

    // A restart ends the default delay, which applies to upgraded files and merged ones.
    s.format = 3;
    restart(&mut s);
    s.reclaim();
    restart(&mut s);
    assert_only_live_bytes_remain(&s, &live);

    // Without its index, the store still has exactly these batches.
    s.close();
    fs::remove_file(s.path().join("db/CURRENT")).unwrap();
    let offline = OfflineStore::open(s.path()).unwrap();
    let batches =
        offline.logs.iter().flat_map(|(id, log)| log.batches.iter().map(|batch| offline.read(*id, batch).unwrap()));
    assert!(batches.eq(live.values().map(|(_, batch)| batch.bytes.clone())));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 16,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn only_live_batches_stay_on_the_disk(steps in prop::collection::vec(step(), 20..200)) {
        run(store(3), &steps);
    }

    #[test]
    fn only_live_batches_of_runs_stay_on_the_disk(mut steps in prop::collection::vec(step(), 20..200)) {
        for step in &mut steps {
            if let Step::Append(_, size @ 13_000..) = step {
                *size /= 6;
            }
        }

        // The first segment measures the disk, and the second predicts.
        let first = [Step::Append(0, 5_000), Step::Ingest];
        run(store(3).limited_by_bandwidth(), &[&first[..], &first, &steps].concat());
    }

    #[test]
    fn an_upgrade_erases_what_earlier_formats_left(steps in prop::collection::vec(step(), 20..200)) {
        run(store(2), &steps);
    }
}

/// Logs 0 and 1 alternate in data files and in the journal.
fn two_logs(s: &mut OnDisk, size: usize) -> Live {
    let mut live = Live::new();
    for n in 0..100 {
        apply(s, &mut live, &Step::Append(u64::from(n % 2), size), id(n));
        if n % 30 == 0 {
            s.ingest();
        }
    }
    s.store().sync().unwrap();
    live
}

#[test]
fn an_idle_store_erases_a_deleted_log_without_a_restart() {
    for size in [100, 60_000] {
        let mut s = OnDisk::new();
        let mut live = two_logs(&mut s, size);
        apply(&mut s, &mut live, &Step::Delete(0), 0);
        assert_only_live_bytes_remain(&s, &live);
    }
}

#[test]
fn a_crash_right_after_a_deletion_does_not_delay_its_erasure() {
    for step in [Step::Delete(0), Step::LogStart(0, 90), Step::Truncate(0, 50)] {
        for size in [100, 60_000] {
            let mut s = OnDisk::new();
            let mut live = two_logs(&mut s, size);
            apply(&mut s, &mut live, &step, 0);
            restart(&mut s);
            assert_only_live_bytes_remain(&s, &live);
        }
    }
}

/// As when its topic was deleted while the broker was down.
#[test]
fn a_log_whose_delay_is_unknown_is_erased_at_once() {
    let mut s = OnDisk::new();
    let mut live = two_logs(&mut s, 100);
    restart(&mut s);

    open(&s, 0).0.delete().unwrap();
    live.retain(|(id, _), _| *id != 0);
    assert_only_live_bytes_remain(&s, &live);
}

#[test]
fn the_journal_waits_for_the_delay_and_the_age_survives_a_restart() {
    let mut s = OnDisk::new();
    let mut live = two_logs(&mut s, 100);
    open_log(&s, 0, Duration::from_secs(3_600)).delete().unwrap();
    live.retain(|(id, _), _| *id != 0);

    wait_until(|| s.store().stats().oldest_dead_byte > Duration::from_millis(500));
    assert!(ids_on_disk(&s.path().join("journal")).contains(&id(98)));
    s.ingest();
    restart(&mut s);
    assert_only_live_bytes_remain(&s, &live);
}

#[test]
fn a_snapshot_and_other_hard_links_keep_their_bytes() {
    let mut s = OnDisk::new();
    let mut live = two_logs(&mut s, 60_000);
    let all = ids_on_disk(s.path());
    let snapshot = s.get().snapshot().unwrap();
    let links = tempfile::tempdir().unwrap();
    for file in fs::read_dir(snapshot.path().join("db")).unwrap().map(|entry| entry.unwrap()) {
        fs::hard_link(file.path(), links.path().join(file.file_name())).unwrap();
    }

    apply(&mut s, &mut live, &Step::Delete(0), 0);
    s.reclaim();
    assert_eq!(ids_on_disk(snapshot.path()), all);
    assert_eq!(s.store().stats().merged_bytes, 0, "a merge would only take more space");

    drop(snapshot);
    assert_only_live_bytes_remain(&s, &live);
    assert_eq!(ids_on_disk(links.path()), all);
}

#[test]
fn readers_never_see_erased_bytes() {
    let mut s = OnDisk::new();
    let live = two_logs(&mut s, 30_000);
    s.ingest();
    let log = open_log(&s, 1, Duration::ZERO);
    let batches: Vec<_> = live.range((1, 0)..).map(|(_, (_, batch))| batch.clone()).collect();

    std::thread::scope(|scope| {
        let cleaner = scope.spawn(|| {
            for extent in log.extents(0, usize::MAX).unwrap().into_iter().cycle().take(100) {
                let same = &batches[extent.first_offset as usize..=extent.last_offset as usize];
                assert!(log.replace(&same.iter().map(Batch::meta).collect::<Vec<_>>(), same).unwrap());
                s.reclaim();
            }
        });

        while !cleaner.is_finished() {
            let all = spec(0, i64::MAX);
            let read = log.read_cached(all).unwrap_or_else(|| log.read(all).unwrap());
            assert!(read.batches.iter().eq(batches.iter().map(|batch| &batch.bytes)));
        }
    });
    assert_eq!(s.get().damage(), Vec::new());
}

#[test]
fn salvage_finds_every_compacted_batch_beside_holes() {
    const BATCHES: i64 = 20;
    let io = FaultyIo::new();
    let options = StoreOptions { write_once_bytes: 4 << 20, io: Arc::new(io.clone()), ..StoreOptions::small() };
    let mut s = OnDisk::with(options);
    let [first, second] = [0, 1].map(|id| s.store().open(id, RetentionClass::Compact, Recorder::new()).unwrap());
    first.append(batch(0, 1, 60_000)).unwrap();
    s.ingest();

    // Most groups start with a batch of the first log, so that its hole covers their directory.
    for offset in 0..BATCHES {
        io.faults.hold_writes(true);
        let writes = io.faults.writes();
        s.store().open(2, RetentionClass::Compact, Recorder::new()).unwrap().delete().unwrap();
        wait_until(|| io.faults.writes() > writes);
        if offset % 5 > 0 {
            first.append(batch(first.bounds().end, 1, 60_000)).unwrap();
        }
        second.append(batch(offset, 1, 60_000)).unwrap();
        io.faults.hold_writes(false);
        s.store().sync().unwrap();
    }

    // The journal copies of another class outweigh the frames that keep their directory.
    let other = open_log(&s, 2, Duration::ZERO);
    (0..5).for_each(|offset| other.append(batch(offset, 1, 60_000)).unwrap());
    s.ingest();
    assert!(s.store().stats().written_once_bytes > 0);
    first.delete().unwrap();
    s.store().sync().unwrap();
    s.reclaim();
    assert_eq!(s.store().stats().merged_bytes, 0);
    s.close();

    keep_only_large_data_files(&s);
    assert_eq!(OfflineStore::open(s.path()).unwrap().logs[&1].batches.len(), BATCHES as usize);
}

fn keep_only_large_data_files(s: &OnDisk) {
    fs::remove_dir_all(s.path().join("journal")).unwrap();
    for file in fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path()) {
        if file.metadata().unwrap().len() < 1 << 20 {
            fs::remove_file(file).unwrap();
        }
    }
}

#[test]
fn salvage_ignores_the_journal_copies_of_compacted_batches_beside_holes() {
    for size in [100, 20_000] {
        let io = FaultyIo::new();
        let options = StoreOptions { write_once_bytes: 4 << 20, io: Arc::new(io.clone()), ..StoreOptions::small() };
        let mut s = OnDisk::with(options);
        let [deleted, kept] = [0, 1].map(|id| open_log(&s, id, Duration::ZERO));
        let compacted = s.store().open(2, RetentionClass::Compact, Recorder::new()).unwrap();
        deleted.append(batch(0, 1, 60_000)).unwrap();
        s.ingest();

        // Every other compacted batch shares a group with the deleted log, whose hole covers the directory.
        kept.append(batch(0, 1, 60_000)).unwrap();
        for offset in 0..4 {
            io.faults.hold_writes(true);
            let writes = io.faults.writes();
            (0..5).for_each(|_| deleted.append(batch(deleted.bounds().end, 1, 60_000)).unwrap());
            wait_until(|| io.faults.writes() > writes);
            if offset % 2 == 0 {
                deleted.append(batch(deleted.bounds().end, 1, 60_000)).unwrap();
            }
            compacted.append(batch(offset, 1, size)).unwrap();
            io.faults.hold_writes(false);
            s.store().sync().unwrap();
        }
        s.ingest();
        deleted.delete().unwrap();
        s.store().sync().unwrap();
        s.reclaim();

        // The snapshot delays the holes over the journal copies.
        let snapshot = s.get().snapshot().unwrap();
        assert!(compacted.replace(&compacted.index(0, 4).unwrap(), &[batch(3, 1, size)]).unwrap());
        s.reclaim();
        s.close();
        drop(snapshot);

        keep_only_large_data_files(&s);
        let store = OfflineStore::open(s.path()).unwrap();
        assert_eq!(store.logs[&1].batches.len(), 1);
        let revived = store.logs.get(&2).into_iter().flat_map(|log| &log.batches).filter(|b| b.meta.last_offset < 3);
        assert_eq!(revived.count(), 0, "batches of {size} bytes");
    }
}

/// Reports a full disk until it is told otherwise, after the segment's files are in RocksDB.
struct FullDisk(AtomicBool);

impl Derive for FullDisk {
    fn derive(&self, _: PlogId, _: &[bytes::Bytes], _: &dyn Kv, _: &mut KvBatch) -> Result<(), StoreError> {
        let full = StoreError::Full { path: String::new(), free: 0, needed: 0 };
        if self.0.load(Ordering::Relaxed) { Err(full) } else { Ok(()) }
    }
}

#[test]
fn a_failed_ingestion_leaves_no_file_of_a_log_that_is_deleted_before_its_retry() {
    let mut s = OnDisk::new();
    s.close();
    let disk = Arc::new(FullDisk(AtomicBool::new(true)));
    s.store = Some(open_log_store(s.path(), s.options.clone(), disk.clone()).unwrap());

    let mut live = Live::new();
    apply(&mut s, &mut live, &Step::Append(0, 100), id(0));
    apply(&mut s, &mut live, &Step::Append(2, 100), id(1));
    assert!(matches!(s.get().roll(), Err(StoreError::Full { .. })));

    apply(&mut s, &mut live, &Step::Delete(2), 0);
    disk.0.store(false, Ordering::Relaxed);
    assert_only_live_bytes_remain(&s, &live);
}
