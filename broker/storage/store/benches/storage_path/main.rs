//! Compares this crate's write path with RocksDB's WAL, memtable and blob files under the same load.
//!
//! ```text
//! cargo bench -p millrace-store --bench storage_path -- --write-path journal --value-kib 64 --logs 6 --gb 3
//! ```
//! CPU is the user and system time of the process. Device bytes come from /sys/dev/block/*/stat after a sync, so they
//! include other writers on the same disk. A write is durable when the sync that covers it returns.
#![allow(clippy::unwrap_used)]

mod files;
mod journal;
mod load;
mod rocksdb_wal;

use clap::Parser;

use load::{Load, Meter};

/// As in the broker.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// One run of the storage path.
#[derive(Parser, Clone)]
pub struct Args {
    /// "journal": this crate's store; "wal": RocksDB's own write path.
    #[arg(long, default_value = "journal")]
    write_path: String,
    /// Size of one batch.
    #[arg(long, default_value_t = 64.0)]
    value_kib: f64,
    /// Number of logs, written round-robin.
    #[arg(long, default_value_t = 6)]
    logs: u64,
    /// Total size of the values, in GB.
    #[arg(long, default_value_t = 2.0)]
    gb: f64,
    /// Maximum MiB queued and not yet durable.
    #[arg(long, default_value_t = 8.0)]
    window_mib: f64,
    /// Values per second, open loop; 0 writes as fast as the window allows.
    #[arg(long, default_value_t = 0.0)]
    rate: f64,
    /// Producing threads.
    #[arg(long, default_value_t = 1)]
    threads: u64,
    /// Data directory; removed afterwards.
    #[arg(long, default_value = "/tmp/millrace-bench")]
    dir: std::path::PathBuf,
    #[arg(long, default_value_t = 16)]
    segment_mib: u64,
    #[arg(long, default_value_t = 4)]
    segments: usize,
    /// Retention: GB of the newest values that are kept; 0 keeps all.
    #[arg(long, default_value_t = 0.0)]
    keep_gb: f64,
    /// With retention: every second log keeps this many times as much as the others.
    #[arg(long, default_value_t = 1.0)]
    uneven: f64,
    /// Afterwards, delete every second log and report the disk usage.
    #[arg(long)]
    delete: bool,
    /// Read everything back afterwards.
    #[arg(long)]
    scan: bool,
    /// Drop the page cache before the scan (needs root).
    #[arg(long)]
    cold: bool,
    /// Do not sync (flush.policy=os).
    #[arg(long)]
    os: bool,
    /// Checksum the values in the journal instead of relying on the batch CRC.
    #[arg(long)]
    own_crc: bool,
    /// Copy every batch into RocksDB, as below `millrace.version` 9.
    #[arg(long)]
    write_twice: bool,
    /// Instead of the load: store this many small data files, and report how costs grow.
    #[arg(long)]
    files: Option<u64>,
    /// Drop the store without closing it, and time the next open.
    #[arg(long)]
    reopen: bool,
    /// Keep the data directory.
    #[arg(long)]
    keep: bool,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    let args = Args::parse();
    let _ = std::fs::remove_dir_all(&args.dir);
    std::fs::create_dir_all(&args.dir).unwrap();
    let meter = Meter::start(&args.dir);
    let load = Load::new(&args);
    match (args.files, args.write_path.as_str()) {
        (Some(count), _) => files::run(&args.dir, count),
        (None, "wal") => rocksdb_wal::run(&args, &load, meter),
        (None, "journal") => journal::run(&args, &load, meter),
        (None, other) => panic!("--write-path {other}: expected journal or wal"),
    }
    if !args.keep {
        std::fs::remove_dir_all(&args.dir).unwrap();
    }
}
