//! Data directory metrics: disk space, journal and RocksDB.

use std::path::Path;
use std::sync::atomic::Ordering;

use millrace_config::Level;
use millrace_core::Broker;
use millrace_core::metrics::HistogramSnapshot;
use millrace_core::storage::Fault;
use millrace_kv::rocks::disk_space;
use millrace_replica::LogDir;
use millrace_store::{LATENCY_BUCKETS_US, Latency, StoreStats};

use super::exposition::Page;
use super::series::Series;

const MICROS: f64 = 1e6;

const LOG_BYTES: Series = Series::gauge(
    "millrace_log_bytes",
    "Bytes of record batches, including deleted ones until their space is reclaimed.",
);
const OFFLINE: Series = Series::gauge("millrace_offline_log_dirs", "Data directories that failed.").bean(
    "kafka.log",
    "LogManager",
    "OfflineLogDirectoryCount",
);
const TOTAL: Series =
    Series::gauge("millrace_disk_bytes", "Size of the file system of a data directory, or of the metadata log.");
const FREE: Series = Series::gauge(
    "millrace_disk_free_bytes",
    "Free space on the file system of a data directory, or of the metadata log.",
);
const FULL: Series =
    Series::gauge("millrace_disk_full", "1 if a data directory rejects writes because its disk is full.");
const DEAD_AGE: Series = Series::gauge(
    "millrace_oldest_dead_byte_seconds",
    "Age of the oldest deleted, expired or compacted byte that awaits erasure; 0 if there is none.",
);
const FAULT: Series = Series::gauge(
    "millrace_storage_fault",
    "1 for each fault of a data directory that needs attention. `millrace doctor` gives the remedy.",
);
const REPAIRED: Series = Series::counter(
    "millrace_storage_repaired_batches_total",
    "Damaged record batches that were replaced with copies from another replica.",
);
const SCRUBBED: Series =
    Series::counter("millrace_storage_scrubbed_bytes_total", "Bytes whose checksums were verified in the background.");
const TAIL: Series = Series::gauge(
    "millrace_tail_memory_bytes",
    "Memory of record batches that are in the journal and not yet in RocksDB.",
);
const SYNC: Series = Series::histogram("millrace_journal_sync_seconds", "Journal sync latency.")
    .bean("kafka.log", "LogFlushStats", "LogFlushRateAndTimeMs")
    .at(Level::PerBroker);
const WRITE: Series =
    Series::histogram("millrace_journal_write_seconds", "Journal write latency.").at(Level::PerBroker);
const INGEST: Series =
    Series::histogram("millrace_store_ingest_seconds", "Time to ingest a journal segment into RocksDB.")
        .at(Level::PerBroker);

const fn gauge(name: &'static str, help: &'static str) -> Series {
    Series::gauge(name, help).at(Level::PerBroker)
}

const fn counter(name: &'static str, help: &'static str) -> Series {
    Series::counter(name, help).at(Level::PerBroker)
}

type Value = fn(&StoreStats) -> u64;

/// Per-directory series.
const STORE: [(Series, Value); 13] = [
    (counter("millrace_journal_bytes_total", "Bytes written to the journal."), |s| s.journal_bytes),
    (counter("millrace_journal_batches_total", "Record batches written to the journal."), |s| s.frames),
    (gauge("millrace_journal_queued_bytes", "Bytes queued for the journal."), |s| s.queued_bytes),
    (gauge("millrace_journal_full_segments", "Sealed journal segments awaiting ingestion into RocksDB."), |s| {
        s.sealed_segments
    }),
    (counter("millrace_store_ingested_bytes_total", "Bytes ingested into RocksDB."), |s| s.ingested_bytes),
    (counter("millrace_store_written_once_bytes_total", "Bytes ingested without a second write."), |s| {
        s.written_once_bytes
    }),
    (counter("millrace_store_copied_bytes_total", "Live bytes copied to reclaim disk space."), |s| s.merged_bytes),
    (gauge("millrace_store_bytes", "Size of the RocksDB files that hold records."), |s| s.bucket_bytes),
    (gauge("millrace_store_live_bytes", "Live bytes in the RocksDB files that hold records."), |s| s.bucket_live_bytes),
    (gauge("millrace_rocksdb_cache_bytes", "Memory of RocksDB's block caches."), |s| s.engine.cache_bytes),
    (gauge("millrace_rocksdb_memtable_bytes", "Memory of RocksDB's memtables."), |s| s.engine.memtable_bytes),
    (gauge("millrace_rocksdb_compactions", "Running compactions."), |s| s.engine.compactions),
    (gauge("millrace_rocksdb_flushes", "Running flushes."), |s| s.engine.flushes),
];

struct Dir {
    path: String,
    stats: StoreStats,
}

fn snapshot(dir: &LogDir) -> Option<Dir> {
    let store = dir.store().ok()?;
    Some(Dir { path: dir.path().display().to_string(), stats: store.stats() })
}

fn spread(latency: &Latency) -> HistogramSnapshot {
    let bounds = LATENCY_BUCKETS_US.iter().map(|us| *us as f64 / MICROS);
    let (buckets, above) = latency.counts.split_at(LATENCY_BUCKETS_US.len());
    HistogramSnapshot {
        buckets: bounds.zip(buckets.iter().copied()).collect(),
        above: above.iter().sum(),
        sum: latency.sum_us as f64 / MICROS,
    }
}

/// Adds the disk space of the data directories, and of the metadata log's directory if it is separate.
pub fn space(page: &mut Page<'_>, broker: Option<&Broker>, metadata: Option<&Path>) {
    let dirs = broker.map_or(&[][..], |broker| broker.replicas.dirs());
    // A store's figures include `log.dir.max.bytes`.
    let data = dirs.iter().filter_map(|dir| Some((dir.path().as_path(), dir.store().ok()?.usage())));
    let data = data.map(|(path, usage)| (path, (usage.total, usage.free)));
    let metadata = metadata.and_then(|path| Some((path, disk_space(path).ok()?)));
    let known = data.chain(metadata).filter(|(_, (total, _))| *total > 0);
    let all: Vec<(String, u64, u64)> =
        known.map(|(path, (total, free))| (path.display().to_string(), total, free)).collect();
    page.many(&TOTAL, |out| all.iter().for_each(|(dir, total, _)| out.put(&[("dir", dir)], *total)));
    page.many(&FREE, |out| all.iter().for_each(|(dir, _, free)| out.put(&[("dir", dir)], *free)));
}

/// Selects one of a store's latency histograms.
type Timed = fn(&StoreStats) -> &Latency;

/// Adds the series of data directories.
pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    let all = broker.replicas.dirs();
    let dirs: Vec<Dir> = all.iter().filter_map(|dir| snapshot(dir)).collect();
    page.one(&LOG_BYTES, dirs.iter().map(|dir| dir.stats.tail_bytes + dir.stats.bucket_live_bytes).sum::<u64>());
    page.one(&OFFLINE, all.len() - dirs.len());
    page.one(&TAIL, dirs.iter().map(|dir| dir.stats.tail_bytes).sum::<u64>());
    page.one(&REPAIRED, broker.storage.repaired_batches.load(Ordering::Relaxed));
    page.one(&SCRUBBED, broker.storage.scrubbed_bytes.load(Ordering::Relaxed));

    let mut faults = broker.storage.faults().to_vec();
    faults.dedup_by(|a, b| (a.kind, &a.file, &a.partition, &a.offsets) == (b.kind, &b.file, &b.partition, &b.offsets));
    page.many(&FAULT, |out| {
        for Fault { kind, file, partition, offsets, .. } in &faults {
            out.put(&[("kind", kind.label()), ("file", file), ("replica", partition), ("offsets", offsets)], 1u64);
        }
    });

    page.many(&DEAD_AGE, |out| {
        for dir in &dirs {
            out.put(&[("dir", &dir.path)], dir.stats.oldest_dead_byte.as_secs_f64());
        }
    });

    let mut each = |series: &Series, value: &dyn Fn(&Dir) -> u64| {
        page.many(series, |out| dirs.iter().for_each(|dir| out.put(&[("dir", &dir.path)], value(dir))));
    };
    each(&FULL, &|dir| u64::from(dir.stats.full));
    for (series, value) in STORE.iter() {
        each(series, &|dir| value(&dir.stats));
    }

    let times: [(&Series, Timed); 3] =
        [(&SYNC, |stats| &stats.sync), (&WRITE, |stats| &stats.write), (&INGEST, |stats| &stats.ingest)];
    for (series, latency) in times {
        page.many(series, |out| {
            for dir in dirs.iter() {
                out.spread(&[("dir", &dir.path)], &spread(latency(&dir.stats)));
            }
        });
    }
}
