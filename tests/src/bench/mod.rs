//! `make bench`: measures Millrace and Apache Kafka alternately on the same machine.

pub mod acls_and_quotas;
pub mod agent;
pub mod authentication;
pub mod certificate;
pub mod cloud_disk;
pub mod cluster;
pub mod compaction;
pub mod console;
pub mod consumer_groups;
pub mod disk;
pub mod disk_stalls;
pub mod drain;
pub mod end_to_end;
pub mod endpoint;
pub mod firehose;
pub mod growth;
pub mod idle_partitions;
pub mod keyed;
pub mod kinesis;
pub mod latency;
pub mod latency_plot;
pub mod link;
pub mod load;
pub mod manager;
pub mod operations;
pub mod plot;
pub mod registry;
pub mod report;
pub mod round_trips;
pub mod scenarios;
pub mod share_groups;
pub mod shared_files;
pub mod stream_consumers;
pub mod sustained;
pub mod tiering;
pub mod tools;
pub mod transactions;
pub mod video;
pub mod workload;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::cluster::Plan;
use crate::harness::{Broker, Peer, Spec, benchmark_jars, proc};

/// Bytes of a record's value in the throughput rows.
pub const RECORD: usize = 1024;
pub const GB: f64 = 1e9;
const MIB: f64 = 1024.0 * 1024.0;
/// A measurement is noisy if other processes use more than this share of the CPU.
const NOISE_THRESHOLD: f64 = 0.15;

/// A broker and its durability setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Variant {
    /// Millrace's default: synced before the acknowledgement.
    Millrace,
    /// `flush.policy=os`: acknowledged from the page cache.
    MillraceOs,
    /// Another build of Millrace, which `MILLRACE_PREVIOUS_BROKER` names, with default settings.
    Previous,
    /// Kafka's default: acknowledged from the page cache.
    Kafka,
    /// Topics with `flush.messages=1`.
    KafkaFsync,
}

impl Variant {
    pub const ALL: [Variant; 5] =
        [Variant::Millrace, Variant::Kafka, Variant::KafkaFsync, Variant::MillraceOs, Variant::Previous];

    pub fn name(self) -> &'static str {
        match self {
            Variant::Millrace => "millrace",
            Variant::MillraceOs => "millrace-os",
            Variant::Previous => "previous",
            Variant::Kafka => "kafka",
            Variant::KafkaFsync => "kafka-fsync",
        }
    }

    pub fn parse(name: &str) -> anyhow::Result<Variant> {
        Variant::ALL.into_iter().find(|v| v.name() == name).with_context(|| format!("unknown broker {name}"))
    }

    pub fn peer(self) -> Peer {
        match self {
            Variant::Millrace | Variant::MillraceOs | Variant::Previous => Peer::Millrace,
            Variant::Kafka | Variant::KafkaFsync => Peer::Kafka,
        }
    }

    /// The broker program, or Kafka's jars. `None` for the current build.
    fn binary(self) -> anyhow::Result<Option<PathBuf>> {
        if self.peer() == Peer::Kafka {
            return benchmark_jars().map(Some);
        }
        if self != Variant::Previous {
            return Ok(None);
        }
        let path = std::env::var_os("MILLRACE_PREVIOUS_BROKER");
        Ok(Some(path.context("the broker `previous` needs MILLRACE_PREVIOUS_BROKER")?.into()))
    }

    /// A cluster of nodes with both roles.
    pub fn plan(self, nodes: i32) -> anyhow::Result<Plan> {
        let plan = Plan::combined(self.peer(), nodes);
        Ok(match self.binary()? {
            Some(binary) => plan.binary(&binary),
            None => plan,
        })
    }

    pub fn topic_configs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Variant::KafkaFsync => &[("flush.messages", "1")],
            _ => &[],
        }
    }
}

#[derive(Clone, Debug)]
pub struct Options {
    pub variants: Vec<Variant>,
    pub rows: Vec<String>,
    pub repeats: usize,
    /// Multiplies all data volumes. The published figures use 1.
    pub scale: f64,
    /// Broker on core 0, client on core 1.
    pub pinned: bool,
}

impl Options {
    pub fn bytes(&self, gigabytes: f64) -> u64 {
        (gigabytes * self.scale * GB) as u64
    }

    /// The scaled length of a phase.
    pub fn time(&self, full: Duration) -> Duration {
        full.mul_f64(self.scale).max(Duration::from_secs(3))
    }

    pub fn spec(&self, variant: Variant) -> anyhow::Result<Spec> {
        let mut spec = Spec::new(variant.peer())?;
        spec.binary = variant.binary()?;
        if variant == Variant::MillraceOs {
            spec = spec.set("flush.policy", "os");
        }
        if self.pinned {
            spec = spec.wrap(["taskset", "-c", "0"]);
        }
        Ok(spec)
    }

    /// Keeps the calling thread off the broker's core when the run is pinned.
    pub fn pin_client(&self) {
        if self.pinned {
            let mut set = rustix::thread::CpuSet::new();
            set.set(1);
            if let Err(e) = rustix::thread::sched_setaffinity(None, &set) {
                eprintln!("failed to pin the client: {e}");
            }
        }
    }
}

/// Measures the CPU time of brokers, and of unrelated processes, over an interval.
pub struct Meter {
    pids: Vec<u32>,
    /// The process that sends the load.
    client: u32,
    broker: f64,
    own: f64,
    machine: f64,
    start: Instant,
}

pub struct Used {
    pub wall: f64,
    pub cpu: f64,
    /// Share of the machine's CPU used by processes other than the brokers and the client.
    pub others: f64,
}

impl Meter {
    pub fn start(broker: &Broker) -> anyhow::Result<Meter> {
        Meter::of(vec![broker.pid()])
    }

    pub fn of(pids: Vec<u32>) -> anyhow::Result<Meter> {
        Meter::with_client(pids, std::process::id())
    }

    pub fn with_client(pids: Vec<u32>, client: u32) -> anyhow::Result<Meter> {
        Ok(Meter {
            client,
            broker: cpu_sum(&pids)?,
            own: proc::cpu_seconds(client)?,
            machine: proc::machine_cpu_seconds()?,
            start: Instant::now(),
            pids,
        })
    }

    pub fn stop(&self) -> anyhow::Result<Used> {
        let wall = self.start.elapsed().as_secs_f64();
        let cpu = cpu_sum(&self.pids)? - self.broker;
        let own = proc::cpu_seconds(self.client)? - self.own;
        let machine = proc::machine_cpu_seconds()? - self.machine;
        let cores = std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64);
        Ok(Used { wall, cpu, others: ((machine - cpu - own) / (wall * cores)).max(0.0) })
    }
}

/// Total user and system CPU seconds.
fn cpu_sum(pids: &[u32]) -> anyhow::Result<f64> {
    pids.iter().map(|pid| proc::cpu_seconds(*pid)).sum()
}

/// The index of a sector count in a block device's `stat` file.
#[derive(Clone, Copy)]
pub enum Transfer {
    Read = 2,
    Written = 6,
}

/// Flushes dirty pages, then returns the bytes that `dir`'s device has transferred since boot.
pub fn device_bytes(dir: &Path, transfer: Transfer) -> anyhow::Result<u64> {
    const SECTOR: u64 = 512;
    Command::new("sync").status()?;
    let stat = fs::read_to_string(device_stat(dir)?)?;
    let sectors: u64 = stat.split_whitespace().nth(transfer as usize).context("short block stat")?.parse()?;
    Ok(sectors * SECTOR)
}

/// The `stat` file of `dir`'s block device.
fn device_stat(dir: &Path) -> anyhow::Result<PathBuf> {
    let device = fs::metadata(dir)?.dev();
    Ok(format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device)).into())
}

/// Empties the page cache; needs root.
pub fn drop_caches() -> anyhow::Result<()> {
    Command::new("sync").status()?;
    fs::write("/proc/sys/vm/drop_caches", "3").context("drop caches (needs root)")
}

/// Fills most of the memory with clean page cache, as on a long-running server. Otherwise a load starts in free memory,
/// which a hypervisor may have reclaimed. The first touch of such a page costs microseconds, and the first broker
/// measured pays for it: 3.65 instead of 1.31 CPU s/GB.
pub fn fill_page_cache() -> anyhow::Result<()> {
    /// A sparse file, so reading it needs no disk I/O.
    static HOLE: OnceLock<fs::File> = OnceLock::new();
    const PIECE: usize = 1 << 30;
    let file = match HOLE.get() {
        Some(file) => file,
        None => {
            let file = tempfile::tempfile()?;
            file.set_len(available_memory()?)?;
            HOLE.get_or_init(|| file)
        }
    };

    // This loads the pages without copying them.
    let null = fs::File::options().write(true).open("/dev/null")?;
    let mut position = 0;
    while rustix::fs::sendfile(&null, file, Some(&mut position), PIECE)? > 0 {}
    Ok(())
}

/// `MemAvailable` in bytes.
fn available_memory() -> anyhow::Result<u64> {
    let info = fs::read_to_string("/proc/meminfo")?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:")).context("no MemAvailable")?;
    Ok(line.trim().trim_end_matches("kB").trim().parse::<u64>()? * 1024)
}
