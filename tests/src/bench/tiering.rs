//! Tiered storage. The bucket is SeaweedFS on the same machine, behind a proxy. Only Millrace has these rows.

use std::fmt::Write;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::cluster::routes;
use super::load::{self, Load, PARTITIONS};
use super::scenarios::{Bench, Row, TOPIC, WARM_UP_GB};
use super::{GB, MIB, Meter, Variant, latency};
use crate::cluster::tiering::S3Bucket;
use crate::cluster::{Cluster, NewTopic, Plan};
use crate::harness::{Dir, HttpFault, Peer, SeaweedFs, free_port, metrics, proc};
use crate::raw::sample_batch;

/// Row names for the command line.
pub const ROWS: [Row; 6] = [
    ("tiering-produce", |bench, variant| only_millrace(variant, || bench.tiered_produce())),
    ("tiering-read", |bench, variant| only_millrace(variant, || bench.tiered_read())),
    ("tiering-replay", |bench, variant| only_millrace(variant, || bench.paced_replays())),
    ("tiering-replace-2gb", |bench, variant| only_millrace(variant, || bench.tiered_replacement(2.0))),
    ("tiering-replace-20gb", |bench, variant| only_millrace(variant, || bench.tiered_replacement(20.0))),
    ("tiering-quiet", |bench, variant| only_millrace(variant, || bench.quiet_partitions())),
];

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const EVICTED: [(&str, &str); 2] = [TIERED, ("local.retention.ms", "1")];
const UPLOAD_INTERVAL: &str = "remote.log.manager.task.interval.ms";
const BATCH: usize = 128 << 10;
const TIMEOUT: Duration = Duration::from_secs(600);
const GET_DELAY: Duration = Duration::from_millis(30);
/// The baseline reads ranges of the broker's block size.
const GET_BYTES: usize = 2 << 20;
const PARALLEL_GETS: &str = "64";

fn only_millrace(variant: Variant, measure: impl FnOnce() -> Result<()>) -> Result<()> {
    if variant == Variant::Millrace { measure() } else { Ok(()) }
}

/// In memory, because a real bucket does not share the broker's disk.
fn start_bucket() -> Result<S3Bucket> {
    S3Bucket::start(Dir::temp_in("/dev/shm".as_ref())?)
}

fn single_node(bucket: &S3Bucket) -> Plan {
    bucket.configure(Plan::combined(Peer::Millrace, 1))
}

impl Bench {
    fn add_tiered(&mut self, row: &str, value: f64) {
        self.add(row, Variant::Millrace, value);
    }

    /// Returns the bytes of the values.
    fn fill(&self, cluster: &Cluster, gigabytes: f64) -> Result<f64> {
        let routes = &routes(cluster)?;
        let total = self.options.bytes(gigabytes);
        let load = Load { routes, topic: TOPIC, batch: BATCH, per_request: 1, total, stop: None };
        Ok(load::produce(&load, &self.options)?.values as f64)
    }

    /// The CPU includes the uploads. Latency is measured while another producer writes 20 MB/s.
    fn tiered_produce(&mut self) -> Result<()> {
        let bucket = start_bucket()?;
        for (name, configs) in [("off", &[][..]), ("on", &[TIERED])] {
            let plan = single_node(&bucket).set("rsm.config.s3.endpoint.url", &bucket.server.url);
            let plan = if name == "on" { plan.set(UPLOAD_INTERVAL, "5000") } else { Plan::combined(Peer::Millrace, 1) };
            let mut cluster = Cluster::start(&plan)?;
            cluster.create_topic(TOPIC, PARTITIONS, 1, configs)?;

            // First, because the disk is busy for long after the large load.
            std::process::Command::new("sync").status()?;
            let acks = self.latency_beside_a_load(&cluster)?.acks;
            for (quantile, share) in [("p50", 0.5), ("p99", 0.99)] {
                let ms = acks.value_at_quantile(share) as f64 / 1e3;
                self.add_tiered(&format!("tiering {name}, 1,000 × 100 B per s beside 20 MB/s, ack {quantile} ms"), ms);
            }

            let mut cpu_per_gb = 0.0;
            for gigabytes in [WARM_UP_GB, 2.0] {
                super::fill_page_cache()?;
                let meter = Meter::of(cluster.pids())?;
                let bytes = self.fill(&cluster, gigabytes)?;
                if name == "on" {
                    (0..PARTITIONS).try_for_each(|partition| cluster.wait_uploaded(TOPIC, partition, TIMEOUT))?;
                }
                cpu_per_gb = meter.stop()?.cpu / (bytes / GB);
            }
            self.add_tiered(&format!("tiering {name}, produce 128 KiB, CPU s/GB"), cpu_per_gb);
        }
        Ok(())
    }

    fn latency_beside_a_load(&self, cluster: &Cluster) -> Result<latency::Latencies> {
        const BATCHES_PER_SECOND: u32 = 160;
        let length = Duration::from_secs_f64((30.0 * self.options.scale).max(10.0));
        let routes = routes(cluster)?;
        let mut conn = cluster.connect_long_timeout(1)?;
        let batch = sample_batch(BATCH, super::RECORD);

        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let background = scope.spawn(|| {
                let start = Instant::now();
                for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let due = start + Duration::from_secs(1) * number / BATCHES_PER_SECOND;
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    let results = conn.produce_all(TOPIC, &[(number.cast_signed() % PARTITIONS, &batch)], -1)?;
                    ensure!(results.iter().all(|(_, result)| result.error == 0), "produce: {results:?}");
                }
                Ok(())
            });
            let acks = latency::open_loop(&routes, TOPIC, 1_000, length, &self.options);
            stop.store(true, Ordering::Relaxed);
            background.join().map_err(|_| anyhow!("the background producer panicked"))?.and(acks)
        })
    }

    fn tiered_read(&mut self) -> Result<()> {
        let bucket = start_bucket()?;
        let mut cluster = Cluster::start(&single_node(&bucket).set(UPLOAD_INTERVAL, "2000"))?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, &EVICTED)?;
        self.fill(&cluster, 2.0)?;
        (0..PARTITIONS).try_for_each(|partition| cluster.wait_evicted(TOPIC, partition, TIMEOUT))?;
        bucket.proxy.set_rule(|_| HttpFault::Delay(GET_DELAY));

        for (link, bandwidth) in [("2 Gbit/s", Some(250e6)), ("loopback", None)] {
            bucket.proxy.limit_bandwidth(bandwidth);
            let row = |what: &str| format!("history, 30 ms per GET, {link}, {what}");
            self.add_tiered(&row("the bucket alone, MB/s"), parallel_get_rate(&bucket)? / 1e6);

            cluster.restart(1)?;
            cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
            let meter = Meter::of(cluster.pids())?;
            let read = load::consume(&cluster.addr(1).into(), TOPIC, PARTITIONS, &self.options)?;
            self.add_tiered(&row("3 consumers, MB/s"), read.bytes as f64 / 1e6 / read.wall.as_secs_f64());
            self.add_tiered(&row("broker CPU s/GB"), meter.stop()?.cpu / (read.bytes as f64 / GB));
            self.add_tiered(&row("highest resident MiB"), proc::peak_rss_bytes(cluster.pids()[0])? as f64 / MIB);
        }
        Ok(())
    }

    /// The partitions have more blocks than fit into the cache.
    fn paced_replays(&mut self) -> Result<()> {
        const PARTITION_BYTES: usize = 4 << 20;
        let batch = sample_batch(BATCH, super::RECORD);

        for (memory_mib, partitions, fetch_kib) in [(256, 100, 1_024), (64, 40, 256)] {
            let bucket = start_bucket()?;
            let http = free_port()?;
            let plan = single_node(&bucket)
                .set(UPLOAD_INTERVAL, "2000")
                .set("memory.limit", &format!("{}", memory_mib << 20))
                .set("http.listeners", &format!("127.0.0.1:{http}"));
            let mut cluster = Cluster::start(&plan)?;
            cluster.create_topic(TOPIC, partitions, 1, &EVICTED)?;

            let mut conn = cluster.connect_long_timeout(1)?;
            for partition in 0..partitions {
                for _ in 0..PARTITION_BYTES / BATCH {
                    let results = conn.produce_all(TOPIC, &[(partition, &batch)], -1)?;
                    ensure!(results.iter().all(|(_, result)| result.error == 0), "produce: {results:?}");
                }
            }
            (0..partitions).try_for_each(|partition| cluster.wait_evicted(TOPIC, partition, TIMEOUT))?;
            bucket.proxy.set_rule(|_| HttpFault::Delay(GET_DELAY));

            let bytes = partitions as usize * PARTITION_BYTES;
            let earlier = downloaded_bytes(http)?;
            replay(&cluster, partitions, fetch_kib << 10, bytes)?;
            let row = format!("replay {partitions} partitions at 10 MB/s, {memory_mib} MiB, downloaded bytes per byte");
            self.add_tiered(&row, (downloaded_bytes(http)? - earlier) / bytes as f64);
        }
        Ok(())
    }

    /// The time from the start of an emptied broker until it is in all ISRs. The bucket is a directory.
    fn tiered_replacement(&mut self, gigabytes: f64) -> Result<()> {
        /// Each step is evicted before the next, so that the disks hold little.
        const STEP_GB: f64 = 1.0;
        let bucket = Dir::temp()?;
        let plan = Plan::split(Peer::Millrace, 2, 1)
            .set("remote.log.storage.system.enable", "true")
            .set("rsm.config.url", &format!("file://{}", bucket.path().display()))
            .set(UPLOAD_INTERVAL, "1000");
        let mut cluster = Cluster::start(&plan)?;
        let configs = [&EVICTED[..], &[("file.delete.delay.ms", "0")]].concat();
        cluster.create_topic(TOPIC, PARTITIONS, 2, &configs)?;
        cluster.stop(2)?;
        cluster.wait("broker 1 to lead", TIMEOUT, |cluster| {
            Ok(cluster.leaders(TOPIC)?.iter().all(|partition| partition.leader == 1).then_some(()))
        })?;

        for _ in 0..(gigabytes / STEP_GB) as usize {
            self.fill(&cluster, STEP_GB)?;
            (0..PARTITIONS).try_for_each(|partition| cluster.wait_evicted(TOPIC, partition, TIMEOUT))?;
        }
        fs::remove_dir_all(cluster.spec(2).data_dir())?;

        let start = Instant::now();
        cluster.start_node(2)?;
        cluster.wait_in_sync(TOPIC, TIMEOUT)?;
        let row = format!("replace a broker that has {:.1} GB, s", gigabytes * self.options.scale);
        self.add_tiered(&row, start.elapsed().as_secs_f64());
        Ok(())
    }

    /// Each partition gets one record in each upload interval, which has its default of 30 s.
    fn quiet_partitions(&mut self) -> Result<()> {
        const COUNT: i32 = 10_000;
        const INTERVAL: Duration = Duration::from_secs(30);
        let rounds = (6.0 * self.options.scale).max(2.0) as u32;
        let bucket = start_bucket()?;
        let mut cluster = Cluster::start(&single_node(&bucket))?;
        let configs = EVICTED.to_vec();
        cluster.create(&NewTopic { name: TOPIC, partitions: COUNT, replicas: 1, assignment: Vec::new(), configs })?;

        let batch = sample_batch(100, 100);
        let batches: Vec<_> = (0..COUNT).map(|partition| (partition, &batch[..])).collect();
        let mut conn = cluster.connect_long_timeout(1)?;
        let earlier = bucket.proxy.requests().len();
        let meter = Meter::of(cluster.pids())?;
        for _ in 0..rounds {
            let start = Instant::now();
            ensure!(conn.produce_all(TOPIC, &batches, -1)?.iter().all(|(_, result)| result.error == 0), "produce");
            std::thread::sleep(INTERVAL.saturating_sub(start.elapsed()));
        }
        let used = meter.stop()?;
        let requests = bucket.proxy.requests().split_off(earlier);
        cluster.wait_evicted(TOPIC, COUNT - 1, TIMEOUT)?;

        let minutes = used.wall / 60.0;
        let row = |what: &str| format!("10,000 quiet partitions, {what}");
        for method in ["PUT", "GET"] {
            let count = requests.iter().filter(|request| request.method == method).count();
            self.add_tiered(&row(&format!("{method}s per minute")), count as f64 / minutes);
        }
        let uploaded: usize = requests.iter().map(|request| request.body_bytes).sum();
        self.add_tiered(&row("uploaded MB per minute"), uploaded as f64 / 1e6 / minutes);
        self.add_tiered(&row("broker CPU %"), used.cpu / used.wall * 100.0);
        Ok(())
    }
}

/// Consumes `bytes` of values with librdkafka at 10 MB/s.
fn replay(cluster: &Cluster, partitions: i32, fetch_bytes: usize, bytes: usize) -> Result<()> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("max.partition.fetch.bytes", fetch_bytes.to_string())
        .create()?;
    let mut assignment = TopicPartitionList::new();
    for partition in 0..partitions {
        assignment.add_partition_offset(TOPIC, partition, Offset::Beginning)?;
    }
    consumer.assign(&assignment)?;

    let start = Instant::now();
    for consumed in (0..bytes).step_by(super::RECORD) {
        consumer.poll(TIMEOUT).context("the replay stalled")??;
        std::thread::sleep(Duration::from_secs_f64(consumed as f64 / 10e6).saturating_sub(start.elapsed()));
    }
    Ok(())
}

fn downloaded_bytes(http: u16) -> Result<f64> {
    let page = metrics(http)?;
    let value = page.lines().find_map(|line| line.strip_prefix("millrace_bucket_get_bytes_total "));
    Ok(value.context("no metric of the downloads")?.parse()?)
}

/// Reads all uploaded data objects through the proxy with curl. Returns bytes per second.
fn parallel_get_rate(bucket: &S3Bucket) -> Result<f64> {
    let mut config = String::new();
    let mut bytes = 0;
    for put in bucket.proxy.requests().iter().filter(|it| it.method == "PUT" && it.target.contains("/data/")) {
        for start in (0..put.body_bytes).step_by(GET_BYTES) {
            let last = (start + GET_BYTES).min(put.body_bytes) - 1;
            writeln!(config, "next\nurl = {}{}\nrange = {start}-{last}", bucket.proxy.url, put.target)?;
            writeln!(config, "output = /dev/null\n{}", SeaweedFs::CURL_CONFIG)?;
        }
        bytes += put.body_bytes;
    }
    let dir = Dir::temp()?;
    let path = dir.path().join("curl");
    fs::write(&path, config.trim_start_matches("next"))?;

    let start = Instant::now();
    let mut curl = crate::harness::require::command("curl");
    let output = curl.args(["-Z", "--parallel-immediate", "--parallel-max", PARALLEL_GETS, "-K"]).arg(path).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(bytes as f64 / start.elapsed().as_secs_f64())
}
