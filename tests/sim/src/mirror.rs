//! Repeats a disk's writes on the real store, and requires that both return the same batches.
//!
//! The in-memory store still decides the run. The real one erases dead bytes at once, on its own threads, so its reads race
//! with holes and merges.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use millrace_log::LogDerive;
use millrace_store::{
    Batch, BatchMeta, Bottleneck, CachedRead, LogStore, Observer, Plog, PlogId, ReadChunk, ReadSpec, RetentionClass,
    RocksLogStore, StoreError, StoreOptions, TailRead, open_log_store,
};
use tempfile::TempDir;

/// What the real stores of a test have done.
#[derive(Debug, Default)]
pub struct Coverage {
    pub written_once_bytes: u64,
    pub merged_bytes: u64,
    pub reads_from_files: u64,
    pub replacements: u64,
    pub recoveries: u64,
}

pub type SharedCoverage = Arc<Mutex<Coverage>>;

pub struct Mirror {
    store: Mutex<Option<Arc<RocksLogStore>>>,
    dir: TempDir,
    coverage: SharedCoverage,
}

struct Unobserved;

impl Observer for Unobserved {
    fn durable(&self, _: i64) {}

    fn failed(&self, _: &StoreError) {}
}

impl Mirror {
    pub fn new(coverage: SharedCoverage) -> Arc<Mirror> {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        Arc::new(Mirror { store: Mutex::default(), dir, coverage })
    }

    /// An empty mirror for a copy of the disk.
    pub fn another(&self) -> Arc<Mirror> {
        Mirror::new(self.coverage.clone())
    }

    /// Kills the real store and opens it again, which must change no log. Then deletes the logs other than `existing`.
    pub fn restart(&self, existing: &[PlogId]) {
        let before = self.take_store().map(|store| {
            store.sync().unwrap();
            contents_of_all(&store)
        });

        let store = open_log_store(self.dir.path().join("store"), StoreOptions::small(), Arc::new(LogDerive)).unwrap();
        store.allow_write_once();
        let recoveries = self.coverage.lock().unwrap().recoveries;
        store.assume_bottleneck(if recoveries.is_multiple_of(2) { Bottleneck::Bandwidth } else { Bottleneck::Cpu });
        store.allow_places().unwrap();
        if let Some(before) = before {
            assert!(before == contents_of_all(&store), "a restart changed the logs of the real store");
            self.coverage.lock().unwrap().recoveries += 1;
        }

        for id in store.plogs().unwrap().into_iter().filter(|id| !existing.contains(id)) {
            open(&store, id, RetentionClass::Forever).delete().unwrap();
        }
        *self.store.lock().unwrap() = Some(store);
    }

    /// Opens the counterpart of `model`, and removes the differences that a crash or a restored copy has left.
    pub fn open(&self, model: &dyn Plog, class: RetentionClass) -> MirroredLog {
        let store = self.store.lock().unwrap().clone().unwrap();
        let expected = Contents::of(model);
        let mut log = open(&store, model.id(), class);
        log.truncate(model.bounds().end).unwrap();

        if Contents::of(&*log) != expected || log.bounds().end > model.bounds().end {
            log.delete().unwrap();
            log = open(&store, model.id(), class);
            for batch in expected.into_batches() {
                log.append(batch).unwrap();
            }
            log.set_log_start(model.bounds().log_start).unwrap();
        }
        MirroredLog { log, store: Arc::downgrade(&store), coverage: self.coverage.clone() }
    }

    fn take_store(&self) -> Option<Arc<RocksLogStore>> {
        let store = self.store.lock().unwrap().take()?;
        let stats = store.stats();
        let mut coverage = self.coverage.lock().unwrap();
        coverage.written_once_bytes += stats.written_once_bytes;
        coverage.merged_bytes += stats.merged_bytes;
        Some(store)
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.take_store();
    }
}

fn open(store: &RocksLogStore, id: PlogId, class: RetentionClass) -> Arc<dyn Plog> {
    let log = store.open(id, class, Arc::new(Unobserved)).unwrap();
    log.set_delete_delay(Duration::ZERO);
    log
}

#[derive(PartialEq)]
struct Contents {
    log_start: i64,
    index: Vec<BatchMeta>,
    batches: Vec<Bytes>,
}

impl Contents {
    fn of(log: &dyn Plog) -> Contents {
        let all = ReadSpec { from: 0, until: i64::MAX, max_bytes: usize::MAX, at_least_one: true, copy: false };
        Contents {
            log_start: log.bounds().log_start,
            index: log.index(0, usize::MAX).unwrap(),
            batches: log.read(all).unwrap().batches,
        }
    }

    fn into_batches(self) -> impl Iterator<Item = Batch> {
        self.index.into_iter().zip(self.batches).map(|(meta, bytes)| {
            let BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp, .. } = meta;
            Batch { base_offset, last_offset, leader_epoch, max_timestamp, bytes }
        })
    }
}

/// A store does not keep a log that was only opened.
fn contents_of_all(store: &RocksLogStore) -> Vec<(PlogId, i64, Contents)> {
    let logs = store.plogs().unwrap().into_iter().map(|id| open(store, id, RetentionClass::Forever));
    logs.filter(|log| log.bounds().end > 0).map(|log| (log.id(), log.bounds().end, Contents::of(&*log))).collect()
}

/// A log of the real store.
pub struct MirroredLog {
    pub log: Arc<dyn Plog>,
    /// Weak, so that a restart can kill the store.
    store: Weak<RocksLogStore>,
    coverage: SharedCoverage,
}

impl MirroredLog {
    pub fn check_read(&self, spec: ReadSpec, expected: &ReadChunk) {
        let tail = match self.log.read_tail(spec) {
            TailRead::Hit(chunk) => Some(chunk),
            TailRead::Miss => None,
        };
        self.coverage.lock().unwrap().reads_from_files += u64::from(tail.is_none());

        let cached = self.log.read_or_defer(spec).map(|read| match read {
            CachedRead::Batches(chunk) => chunk.batches,
            CachedRead::Deferred(steps) => {
                steps.iter().flat_map(|step| step.read_cached().unwrap_or_else(|| step.read().unwrap())).collect()
            }
        });

        let chunks = [tail, self.log.read_cached(spec), Some(self.log.read(spec).unwrap())];
        for batches in chunks.into_iter().flatten().map(|chunk| chunk.batches).chain(cached) {
            assert!(batches == expected.batches, "the real store returned other batches for {spec:?}");
        }
    }

    pub fn check_contents(&self, model: &dyn Plog) {
        assert!(
            Contents::of(&*self.log) == Contents::of(model),
            "the real store has other batches in log {}",
            model.id()
        );
        assert_eq!(self.log.bounds().bytes, model.bounds().bytes, "the size of log {}", model.id());
    }

    /// The extents of the real store have other bounds, so the batches that share one with `old` are rewritten too.
    pub fn replace(&self, old: &[BatchMeta], new: &[Batch]) {
        let offsets = old[0].last_offset..=old[old.len() - 1].last_offset;
        self.store.upgrade().unwrap().sync().unwrap();
        self.log.flush(offsets.end() + 1).unwrap();

        let mut extents = self.log.extents(*offsets.start(), usize::MAX).unwrap();
        extents.retain(|extent| extent.first_offset <= *offsets.end());
        let widened = extents[0].first_offset..=extents[extents.len() - 1].last_offset;

        let mut batches: Vec<Batch> = Contents::of(&*self.log).into_batches().collect();
        batches.retain(|batch| widened.contains(&batch.last_offset));
        let sources: Vec<BatchMeta> = batches.iter().map(Batch::meta).collect();
        assert!(sources.iter().filter(|meta| offsets.contains(&meta.last_offset)).eq(old), "{sources:?} lack {old:?}");

        batches.retain(|batch| !offsets.contains(&batch.last_offset));
        batches.extend_from_slice(new);
        batches.sort_by_key(|batch| batch.last_offset);
        assert!(self.log.replace(&sources, &batches).unwrap(), "the real store refused to replace {widened:?}");
        self.coverage.lock().unwrap().replacements += 1;
    }
}
