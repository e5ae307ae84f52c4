//! Benchmarks of three combined nodes with replication factor 3 and min ISR 2, on Millrace or Apache Kafka.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;

use super::load::{self, Load, PARTITIONS, Route};
use super::scenarios::{Bench, Row};
use super::{GB, MIB, Meter, Variant, fill_page_cache, latency};
use crate::cluster::failover::{self, Disruption};
use crate::cluster::{Cluster, NewTopic, Plan, java_producer};
use crate::harness::{Peer, proc};

pub(super) const TOPIC: &str = "bench";
const NODES: i32 = 3;
const FACTOR: i16 = 3;
const BATCH: usize = 128 << 10;
/// Client connections per broker.
const CONNECTIONS: usize = 2;
/// Timeout for steps that normally take seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Row names for the command line.
pub const ROWS: [Row; 14] = [
    ("cluster-idle", Bench::cluster_idle),
    ("cluster-stream", Bench::cluster_stream),
    ("cluster-latency", Bench::cluster_latency),
    ("cluster-3000", Bench::cluster_3000),
    ("cluster-catch-up", Bench::cluster_catch_up),
    ("cluster-drain", Bench::cluster_drain),
    ("cluster-crash", Bench::cluster_crash),
    ("cluster-gap-java", Bench::java_gaps),
    ("cluster-gap-leader", |bench, variant| bench.gaps(variant, Disruption::KillLeader, 20)),
    ("cluster-gap-controller", |bench, variant| bench.gaps(variant, Disruption::KillController, 10)),
    ("cluster-gap-both", |bench, variant| bench.gaps(variant, Disruption::KillBoth, 10)),
    ("cluster-gap-cut", |bench, variant| bench.gaps(variant, Disruption::IsolateLeader, 5)),
    ("cluster-gap-cut-both", |bench, variant| bench.gaps(variant, Disruption::IsolateBoth, 5)),
    ("cluster-gap-rolling", |bench, variant| bench.gaps(variant, Disruption::RollingRestart, 3)),
];

/// Kafka's gaps last many seconds, so a few rounds are enough.
const KAFKA_ROUNDS: usize = 3;

impl Bench {
    pub(super) fn plan(&self, variant: Variant) -> anyhow::Result<Plan> {
        let plan = variant.plan(NODES)?;
        Ok(match variant {
            Variant::MillraceOs => plan.set("flush.policy", "os"),
            Variant::Millrace | Variant::Previous | Variant::Kafka | Variant::KafkaFsync => plan,
        })
    }

    fn start_cluster(&self, variant: Variant) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        cluster.create_topic(TOPIC, PARTITIONS, FACTOR, variant.topic_configs())?;
        Ok(cluster)
    }

    /// Startup time, CPU and memory of a cluster without clients.
    fn cluster_idle(&mut self, variant: Variant) -> anyhow::Result<()> {
        const IDLE: Duration = Duration::from_secs(10);
        let begin = Instant::now();
        let cluster = Cluster::start(&self.plan(variant)?)?;
        self.add("3 nodes, exec until every broker names all, s", variant, begin.elapsed().as_secs_f64());
        std::thread::sleep(IDLE / 2);
        let meter = Meter::of(cluster.pids())?;
        std::thread::sleep(IDLE);
        self.add("3 nodes, CPU s in 10 idle s (sum)", variant, meter.stop()?.cpu);
        let mut largest = 0;
        for pid in cluster.pids() {
            largest = largest.max(proc::settled_rss_bytes(pid)?);
        }
        self.add("3 nodes, resident MiB of the largest idle node", variant, largest as f64 / MIB);
        Ok(())
    }

    /// 128 KiB batches to all leaders.
    fn cluster_stream(&mut self, variant: Variant) -> anyhow::Result<()> {
        let cluster = self.start_cluster(variant)?;
        let routes = routes(&cluster)?;
        let load = |total| Load { routes: &routes, topic: TOPIC, batch: BATCH, per_request: 1, total, stop: None };
        fill_page_cache()?;
        load::produce(&load(self.options.bytes(0.3)), &self.options)?;
        fill_page_cache()?;
        let meter = Meter::of(cluster.pids())?;
        let done = load::produce(&load(self.options.bytes(1.0)), &self.options)?;
        let used = meter.stop()?;
        let row = |what: &str| format!("RF 3, produce 128 KiB, {what}");
        self.flag_noise("RF 3, produce 128 KiB", variant, &used);
        self.add(&row("MB/s"), variant, done.values as f64 / 1e6 / done.wall.as_secs_f64());
        self.add(&row("sum of broker CPU s/GB"), variant, used.cpu / (done.values as f64 / GB));
        for (name, q) in [("p50", 0.5), ("p99", 0.99)] {
            let ms = done.acks.value_at_quantile(q) as f64 / 1e3;
            self.add(&row(&format!("saturated ack {name} ms")), variant, ms);
        }
        let resident: u64 = cluster.pids().into_iter().map(proc::rss_bytes).sum::<anyhow::Result<u64>>()?;
        self.add(&row("resident MiB after it (sum)"), variant, resident as f64 / MIB);
        Ok(())
    }

    fn cluster_latency(&mut self, variant: Variant) -> anyhow::Result<()> {
        const RATE: u32 = 1_000;
        let length = self.options.time(Duration::from_secs(30));
        let cluster = self.start_cluster(variant)?;
        let mut routes = routes(&cluster)?;
        routes.dedup_by_key(|route| route.endpoint.addr);
        latency::open_loop(&routes, TOPIC, RATE, length / 3, &self.options)?;
        let meter = Meter::of(cluster.pids())?;
        let done = latency::open_loop(&routes, TOPIC, RATE, length, &self.options)?;
        let used = meter.stop()?;
        self.flag_noise("RF 3, latency", variant, &used);
        self.add("RF 3, 1,000 × 100 B per s, acked/s", variant, done.acked_per_second);
        for (name, q) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
            let ms = done.acks.value_at_quantile(q) as f64 / 1e3;
            self.add(&format!("RF 3, 1,000 × 100 B per s, ack {name} ms"), variant, ms);
        }
        self.add("RF 3, 1,000 × 100 B per s, brokers' CPU %", variant, used.cpu / used.wall * 100.0);
        Ok(())
    }

    /// Creates 3,000 partitions with one leader, then kills that leader.
    fn cluster_3000(&mut self, variant: Variant) -> anyhow::Result<()> {
        const COUNT: i32 = 3_000;
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        let active = cluster.active_controller()?;
        let victim = cluster.brokers().into_iter().find(|id| *id != active).context("no second broker")?;
        let replicas = led_by(&cluster, victim);
        let begin = Instant::now();
        let topic = NewTopic {
            name: TOPIC,
            partitions: COUNT,
            replicas: FACTOR,
            assignment: vec![replicas; COUNT as usize],
            configs: variant.topic_configs().to_vec(),
        };
        let error = cluster.connect_long_timeout(active)?.create(&topic)?;
        anyhow::ensure!(error == 0, "create {COUNT} partitions: error {error}");
        wait_led(&mut cluster, COUNT, |leader| leader >= 0)?;
        self.add("3 nodes, create 3,000 partitions until all lead, s", variant, begin.elapsed().as_secs_f64());
        cluster.wait_in_sync(TOPIC, TIMEOUT)?;
        let begin = Instant::now();
        cluster.kill9(victim)?;
        wait_led(&mut cluster, COUNT, |leader| leader >= 0 && leader != victim)?;
        let took = begin.elapsed().as_secs_f64();
        self.add("3 nodes, leader of 3,000 killed until all have another, s", variant, took);
        Ok(())
    }

    /// An empty replica catches up while producers write.
    fn cluster_catch_up(&mut self, variant: Variant) -> anyhow::Result<()> {
        const BEFORE: Duration = Duration::from_secs(5);
        // A separate topic for the baseline with a full ISR, so that the follower need not copy that data.
        const BASELINE: &str = "whole";
        let gigabytes = 5.0 * self.options.scale;
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        let active = cluster.active_controller()?;
        let fresh = cluster.brokers().into_iter().find(|id| *id != active).context("no second broker")?;
        let leaders: Vec<i32> = cluster.brokers().into_iter().filter(|id| *id != fresh).collect();
        for name in [TOPIC, BASELINE] {
            let assignment = (0..PARTITIONS as usize).map(|n| led_by(&cluster, leaders[n % leaders.len()])).collect();
            let configs = variant.topic_configs().to_vec();
            cluster.create(&NewTopic { name, partitions: PARTITIONS, replicas: FACTOR, assignment, configs })?;
        }
        let routes = routes(&cluster)?;
        let total = (gigabytes * GB) as u64;
        let load = Load { routes: &routes, topic: TOPIC, batch: BATCH, per_request: 1, total, stop: None };
        fill_page_cache()?;
        let whole = self.run_for(&mut cluster, &Load { topic: BASELINE, ..load }, |_| std::thread::sleep(BEFORE))?;
        cluster.connect(active)?.delete_topic(BASELINE)?;
        cluster.stop(fresh)?;
        fill_page_cache()?;
        load::produce(&load, &self.options).with_context(|| cluster.logs())?;
        fill_page_cache()?;
        let without = self.run_for(&mut cluster, &load, |_| std::thread::sleep(BEFORE))?;
        let held = cluster.connect(leaders[0])?.log_bytes(TOPIC)?;
        fill_page_cache()?;
        let begin = Instant::now();
        let mut complete = false;
        let during = self.run_for(&mut cluster, &load, |cluster| {
            complete = cluster.start_node(fresh).and_then(|()| cluster.wait_in_sync(TOPIC, TIMEOUT * 2)).is_ok();
        })?;
        let took = begin.elapsed().as_secs_f64();
        let got = cluster.connect(fresh)?.log_bytes(TOPIC)?;
        let row = |what: &str| format!("follower catches up {gigabytes:.1} GB, {what}");
        if !complete {
            let what = format!("not in sync within {took:.0} s, {got} of {held} bytes and what came meanwhile");
            self.report.noisy.push(format!("{} on {}: {what}", row("result"), variant.name()));
        }
        self.add(&row("MB/s"), variant, got as f64 / 1e6 / took);
        self.add(&row("producers with all replicas in sync, MB/s"), variant, whole);
        self.add(&row("producers without the third replica, MB/s"), variant, without);
        self.add(&row("producers meanwhile, MB/s"), variant, during);
        Ok(())
    }

    /// Produces while `work` runs, and returns MB/s. Stops at twice the load's total, so that a hang cannot fill the
    /// disk.
    fn run_for(&self, cluster: &mut Cluster, load: &Load<'_>, work: impl FnOnce(&mut Cluster)) -> anyhow::Result<f64> {
        let stop = AtomicBool::new(false);
        let load = Load { total: load.total * 2, stop: Some(&stop), ..*load };
        let options = &self.options;
        let done = std::thread::scope(|scope| {
            let producers = scope.spawn(|| load::produce(&load, options));
            work(cluster);
            stop.store(true, Ordering::Relaxed);
            producers.join().map_err(|_| anyhow::anyhow!("the producers panicked"))?
        })?;
        Ok(done.values as f64 / 1e6 / done.wall.as_secs_f64())
    }

    /// Measures the longest gap between one producer's acknowledgements, once per round.
    fn gaps(&mut self, variant: Variant, disruption: Disruption, rounds: usize) -> anyhow::Result<()> {
        let rounds = if variant.peer() == Peer::Kafka { rounds.min(KAFKA_ROUNDS) } else { rounds };
        let rounds = ((rounds as f64 * self.options.scale).round() as usize).max(1);
        let plan = self.plan(variant)?;
        let mut cluster = Cluster::start(&if disruption.needs_namespaces() { plan.namespaces() } else { plan })?;
        cluster.create_topic(TOPIC, 1, FACTOR, variant.topic_configs())?;
        let row = format!("longest gap between acks, {}, s", disruption.name());
        for round in 0..rounds {
            let gap = failover::gap(&mut cluster, TOPIC, disruption)
                .with_context(|| format!("round {} of {rounds}", round + 1))?;
            gap.each.iter().for_each(|each| self.add(&row, variant, each.as_secs_f64()));
            if disruption == Disruption::RollingRestart {
                let errors = gap.errors.len();
                self.add("errors at the producer in a rolling restart", variant, errors as f64);
                gap.errors.iter().take(5).for_each(|e| eprintln!("    {e}"));
            }
        }
        Ok(())
    }

    fn java_gaps(&mut self, variant: Variant) -> anyhow::Result<()> {
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        cluster.create_topic(TOPIC, 1, FACTOR, variant.topic_configs())?;
        for gap in java_producer::kill_leaders(&mut cluster, TOPIC, 3)? {
            self.add("longest gap between acks, leader killed, Java producer, s", variant, gap.as_secs_f64());
        }
        Ok(())
    }

    fn cluster_crash(&mut self, variant: Variant) -> anyhow::Result<()> {
        let took = failover::recover_committed_offset(&mut self.start_cluster(variant)?, TOPIC)?;
        self.add("3 nodes, all killed, exec until committed offsets are served, s", variant, took.as_secs_f64());
        Ok(())
    }
}

/// All brokers, `leader` first.
fn led_by(cluster: &Cluster, leader: i32) -> Vec<i32> {
    let mut ids = cluster.brokers();
    ids.sort_by_key(|id| *id != leader);
    ids
}

/// Routes to every broker that leads a partition.
pub(super) fn routes(cluster: &Cluster) -> anyhow::Result<Vec<Route>> {
    let views = cluster.leaders(TOPIC)?;
    let mut out = Vec::new();
    for id in cluster.brokers() {
        let led: Vec<i32> = views.iter().filter(|p| p.leader == id).map(|p| p.index).collect();
        for first in 0..CONNECTIONS.min(led.len()) {
            let mut partitions = led.clone();
            partitions.rotate_left(first);
            out.push(Route { endpoint: cluster.addr(id).into(), partitions });
        }
    }
    anyhow::ensure!(!out.is_empty(), "no partition has a leader");
    Ok(out)
}

/// Waits until every partition's leader satisfies `accept`.
fn wait_led(cluster: &mut Cluster, count: i32, accept: impl Fn(i32) -> bool) -> anyhow::Result<()> {
    cluster.wait("leaders of all partitions", TIMEOUT, |cluster| {
        let views = cluster.leaders(TOPIC)?;
        Ok((views.len() == count as usize && views.iter().all(|p| accept(p.leader))).then_some(()))
    })
}
