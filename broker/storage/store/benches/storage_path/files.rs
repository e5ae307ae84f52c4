//! Measures how start time, memory, open files and ingestion pauses grow with the number of data files.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_store::*;

use crate::journal::NoRows;
use crate::load;

/// The one batch of each file. Smaller files would be merged.
static BATCH: [u8; 4096] = [1; 4096];
const LOGS: u64 = 100;

struct Unobserved;

impl Observer for Unobserved {
    fn durable(&self, _: i64) {}
    fn failed(&self, error: &StoreError) {
        panic!("{error}");
    }
}

/// Prints a row at 1%, 10%, 50% and all of `count` files. The times per file cover the files since the row before.
pub fn run(dir: &Path, count: u64) {
    let options = StoreOptions { segment_bytes: 64 << 10, ..StoreOptions::default() };
    let open = || open_log_store(dir, options.clone(), Arc::new(NoRows)).unwrap();
    let (mut store, mut from) = (open(), 0);
    println!("files  buckets  CPU ms/file  longest pause ms  start ms  resident MiB  open files");
    for to in [count / 100, count / 10, count / 2, count] {
        let (cpu, mut longest) = (load::cpu_seconds(), Duration::ZERO);
        for file in from..to {
            let log = store.open(file % LOGS, RetentionClass::Week, Arc::new(Unobserved)).unwrap();
            let (offset, bytes, started) = (log.bounds().end, Bytes::from_static(&BATCH), Instant::now());
            log.append(Batch { base_offset: offset, last_offset: offset, leader_epoch: 0, max_timestamp: 0, bytes })
                .unwrap();
            store.roll().unwrap();
            longest = longest.max(started.elapsed());
        }
        let cpu_ms = (load::cpu_seconds() - cpu) * 1e3 / (to - from) as f64;
        let (resident, open_files) = (load::rss_mib().0, std::fs::read_dir("/proc/self/fd").unwrap().count());
        drop(store);
        let started = Instant::now();
        store = open();
        let (start_ms, buckets) = (started.elapsed().as_millis(), store.stats().buckets);
        println!("{to}  {buckets}  {cpu_ms:.2}  {}  {start_ms}  {resident:.0}  {open_files}", longest.as_millis());
        from = to;
    }
}
