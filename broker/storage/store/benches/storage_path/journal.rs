//! Benchmarks this crate's store: journal and SST ingestion.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use millrace_store::*;
use parking_lot::Mutex;

use crate::Args;
use crate::load::{self, Load, Meter};

/// Values between two retention checks.
const RETENTION_CHECK: u64 = 256;

pub struct NoRows;

impl Derive for NoRows {
    fn derive(&self, _: PlogId, _: &[Bytes], _: &dyn Kv, _: &mut KvBatch) -> Result<(), StoreError> {
        Ok(())
    }
}

/// The enqueue times of a log's batches that are not durable yet.
struct Waiting {
    load: &'static Load,
    times: Mutex<VecDeque<(i64, Instant)>>,
}

impl Observer for Waiting {
    fn durable(&self, end: i64) {
        let mut done = Vec::new();
        {
            let mut times = self.times.lock();
            while let Some((_, at)) = times.pop_front_if(|(offset, _)| *offset < end) {
                done.push(at);
            }
        }
        self.load.durable(done.into_iter());
    }
    fn failed(&self, error: &StoreError) {
        panic!("{error}");
    }
}

pub fn run(args: &Args, load: &Load, mut meter: Meter) {
    // Observers need a static lifetime.
    // SAFETY: `main` owns `load` and returns only after `run`, which stops the store and its threads.
    let load: &'static Load = unsafe { &*std::ptr::from_ref(load) };
    let options = StoreOptions {
        segment_bytes: args.segment_mib << 20,
        segments: args.segments,
        flush: if args.os { FlushPolicy::Os } else { FlushPolicy::Sync },
        trust_batch_crc: !args.own_crc,
        ..StoreOptions::default()
    };
    let opened = Instant::now();
    let store = open_log_store(&args.dir, options.clone(), Arc::new(NoRows)).unwrap();
    println!("journal: fresh open {:.1} ms, rss {:.0} MiB", opened.elapsed().as_secs_f64() * 1e3, load::rss_mib().0);
    if !args.write_twice {
        store.allow_write_once();
        store.allow_places().unwrap();
    }
    let logs: Vec<_> = (0..args.logs)
        .map(|id| {
            let waiting = Arc::new(Waiting { load, times: Mutex::default() });
            (store.open(id, RetentionClass::Week, waiting.clone()).unwrap(), waiting)
        })
        .collect();
    let generation = load::generation_cpu(load);
    meter.reset();
    let started = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..args.threads {
            let logs = &logs;
            scope.spawn(move || {
                // Each thread has its own logs, so that offsets need no lock.
                let mine: Vec<_> = logs.iter().skip(thread as usize).step_by(args.threads as usize).collect();
                for n in (thread..load.count).step_by(args.threads as usize) {
                    let at = load.wait_until_due(started, n);
                    let (log, waiting) = mine[(n / args.threads) as usize % mine.len()];
                    let offset = log.bounds().end;
                    let bytes = load.value(n);
                    load.queued();
                    waiting.times.lock().push_back((offset, at));
                    let batch =
                        Batch { base_offset: offset, last_offset: offset, leader_epoch: 0, max_timestamp: 0, bytes };
                    log.append(batch).unwrap();
                    if args.keep_gb > 0.0 && n % RETENTION_CHECK == 0 {
                        mine.iter().for_each(|(log, _)| retain(args, load, &**log));
                    }
                }
            });
        }
    });
    load.wait_all();
    let (seconds, _) = meter.read();
    let stats = store.stats();
    store.roll().unwrap();
    let (_, cpu) = meter.read();
    load::report("journal", load, (seconds, cpu), generation, meter.device_bytes());
    let mean = |l: &Latency| l.sum_us as f64 / l.count().max(1) as f64;
    println!(
        "   groups {} mean {:.0} KiB, write {:.0} us, sync {:.0} us, ingest {:.0} ms, journal {:.3} B/B",
        stats.groups,
        stats.payload_bytes as f64 / 1024.0 / stats.groups as f64,
        mean(&stats.write),
        mean(&stats.sync),
        mean(&stats.ingest) / 1e3,
        stats.journal_bytes as f64 / stats.payload_bytes as f64,
    );
    print_space(&store);
    if args.delete {
        logs.iter().step_by(2).for_each(|(log, _)| log.delete().unwrap());
        store.sync().unwrap();
        let (copied, deleted) = (store.stats().merged_bytes, Instant::now());
        store.reclaim().unwrap();
        let (copied, seconds) = (store.stats().merged_bytes - copied, deleted.elapsed().as_secs_f64());
        println!("journal: every second log deleted: {:.2} GB copied in {seconds:.1} s", copied as f64 / 1e9);
        print_space(&store);
    }
    if args.scan {
        scan(args, load, &logs.iter().map(|(log, _)| log.clone()).collect::<Vec<_>>(), &mut meter);
    }
    drop(logs);
    drop(store);
    if args.reopen {
        let before = load::cpu_seconds();
        let opened = Instant::now();
        let store = open_log_store(&args.dir, options, Arc::new(NoRows)).unwrap();
        let ms = opened.elapsed().as_secs_f64() * 1e3;
        println!("journal: reopen {ms:.1} ms, cpu {:.1} ms", (load::cpu_seconds() - before) * 1e3);
        drop(store);
    }
}

/// Applies retention to one log, by number of values.
fn retain(args: &Args, load: &Load, log: &dyn Plog) {
    let more = if log.id() % 2 == 1 { args.uneven } else { 1.0 };
    let kept = args.keep_gb * 1e9 * more / load.size as f64 / args.logs as f64;
    log.set_log_start((log.bounds().end - kept as i64).max(0)).unwrap();
}

fn print_space(store: &RocksLogStore) {
    let stats = store.stats();
    let (total, live) = (stats.bucket_bytes as f64, stats.bucket_live_bytes as f64);
    println!(
        "   {:.2} GB in files, {:.2} GB live ({:.2}); copied {:.3} B/B",
        total / 1e9,
        live / 1e9,
        total / live,
        stats.merged_bytes as f64 / stats.payload_bytes as f64,
    );
}

fn scan(args: &Args, load: &Load, logs: &[Arc<dyn Plog>], meter: &mut Meter) {
    for cold in [false, true] {
        if cold {
            if !args.cold {
                break;
            }
            load::drop_page_cache();
        }
        meter.reset();
        let mut bytes = 0;
        for log in logs {
            let end = log.bounds().end;
            let mut from = 0;
            while from < end {
                let chunk = log
                    .read(ReadSpec { from, until: i64::MAX, max_bytes: 1 << 20, at_least_one: true, copy: false })
                    .unwrap();
                bytes += chunk.bytes;
                from += chunk.batches.len() as i64;
            }
        }
        assert_eq!(bytes as u64, load.count * load.size as u64);
        let (seconds, cpu) = meter.read();
        let gb = bytes as f64 / 1e9;
        let name = if cold { "cold" } else { "warm" };
        println!("journal: {name} scan {:.0} MB/s  cpu {:.2} s/GB", gb * 1e3 / seconds, cpu / gb);
    }
}
