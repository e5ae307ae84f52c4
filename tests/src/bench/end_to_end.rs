//! The OpenMessaging benchmark's load: keyed records of 1 KiB at a fixed rate, three replicas, and a running consumer.

use std::time::Duration;

use anyhow::{Context, Result};

use super::certificate::Certificate;
use super::cluster::TOPIC;
use super::report::CurvePoint;
use super::scenarios::{Bench, Row};
use super::workload::{Producers, Rate, Step, Workload};
use super::{RECORD, Variant, disk_stalls, drop_caches};
use crate::cluster::Cluster;
use crate::harness::{Dir, Spec, free_port};

/// Row names for the command line.
pub const ROWS: [Row; 5] = [
    ("end-to-end", Bench::rising_rates),
    ("end-to-end-16", |bench, variant| bench.one_rate(variant, 16)),
    ("end-to-end-10000", |bench, variant| bench.one_rate(variant, 10_000)),
    ("end-to-end-tls", Bench::over_tls),
    ("end-to-end-backlog", Bench::backlog),
];

const PARTITIONS: i32 = 100;
/// Kafka refuses 10,000 in one request.
const PARTITIONS_PER_REQUEST: i32 = 2_500;
/// Kafka's heap grows with its replicas.
const HEAP_MIB_OF_MANY_PARTITIONS: u32 = 2048;
const PRODUCER: Producers<'static> = Producers { count: 1, value_bytes: RECORD, settings: &["linger.ms=1"] };

/// In records per second.
const RATES: [u32; 10] = [100, 500, 2_000, 4_000, 8_000, 12_000, 16_000, 24_000, 32_000, 48_000];
/// Kafka sustains it on two cores. The JVMs warm up at this rate.
const MODERATE_RATE: u32 = 500;
const WARM_UP: Duration = Duration::from_secs(120);
const STEP: Duration = Duration::from_secs(20);

/// Latency counts from the schedule, so it exceeds this at a rate that the brokers do not sustain.
const SUSTAINED_P99_MS: f64 = 1_000.0;
const LOW_P99_MS: f64 = 50.0;

/// The brokers replicate through it. Returns its address.
fn add_tls_listener(spec: &mut Spec, certificate: &Certificate) -> Result<String> {
    let address = format!("localhost:{}", free_port()?);
    let listeners = format!("{},SSL://{address}", spec.setting("listeners").context("no listeners")?);

    *spec = certificate
        .configure(spec.clone())
        .set("listeners", &listeners)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT")
        .set("inter.broker.listener.name", "SSL");
    Ok(address)
}

impl Bench {
    fn start_workload(&self, variant: Variant, partitions: i32) -> Result<(Cluster, Workload)> {
        let mut plan = self.plan(variant)?;
        if partitions > PARTITIONS_PER_REQUEST {
            plan = plan.heap_mib(HEAP_MIB_OF_MANY_PARTITIONS);
        }

        let mut cluster = Cluster::start(&plan)?;
        let mut created = partitions.min(PARTITIONS_PER_REQUEST);
        cluster.create_topic(TOPIC, created, 3, variant.topic_configs())?;
        while created < partitions {
            created = partitions.min(created + PARTITIONS_PER_REQUEST);
            cluster.grow_topic(TOPIC, created)?;
        }

        let workload = Workload::start(&cluster, TOPIC, PRODUCER)?;
        Ok((cluster, workload))
    }

    fn warm_up(&self, workload: &mut Workload) -> Result<()> {
        workload.produce(Rate::PerSecond(MODERATE_RATE), self.options.time(WARM_UP)).map(drop)
    }

    fn measure_step(&mut self, variant: Variant, workload: &mut Workload, load: &str, rate: u32) -> Result<Step> {
        let produce = || workload.produce(Rate::PerSecond(rate), self.options.time(STEP));
        let ((step, used), stall_ms) = disk_stalls::during(produce)?;

        let row = format!("{load}, {rate} records/s");
        self.flag_noise(&row, variant, &used);
        self.add(&format!("{row}, end-to-end p50 ms"), variant, step.end_to_end_ms.p50);
        self.add(&format!("{row}, end-to-end p99 ms"), variant, step.end_to_end_ms.p99);
        self.add(&format!("{row}, brokers' CPU %"), variant, used.cpu / used.wall * 100.0);
        self.add(&format!("{row}, longest disk stall ms"), variant, stall_ms);
        Ok(step)
    }

    /// Ends with the first rate that the brokers do not sustain.
    fn rising_rates(&mut self, variant: Variant) -> Result<()> {
        let (_cluster, mut workload) = self.start_workload(variant, PARTITIONS)?;
        workload.start_consumer()?;
        self.warm_up(&mut workload)?;

        let mut highest = 0;
        for rate in RATES {
            let step = self.measure_step(variant, &mut workload, &format!("{PARTITIONS} partitions"), rate)?;
            if step.end_to_end_ms.p99 > SUSTAINED_P99_MS {
                break;
            }

            self.report.curve.push(CurvePoint { variant, rate, latency_ms: step.end_to_end_ms });
            if step.end_to_end_ms.p99 < LOW_P99_MS {
                highest = rate;
            }
        }

        self.add("highest rate with an end-to-end p99 under 50 ms, records/s", variant, highest.into());
        Ok(())
    }

    fn one_rate(&mut self, variant: Variant, partitions: i32) -> Result<()> {
        let (_cluster, mut workload) = self.start_workload(variant, partitions)?;
        workload.start_consumer()?;
        self.warm_up(&mut workload)?;

        self.measure_step(variant, &mut workload, &format!("{partitions} partitions"), MODERATE_RATE).map(drop)
    }

    /// The clients and the followers use TLS.
    fn over_tls(&mut self, variant: Variant) -> Result<()> {
        let dir = Dir::temp()?;
        let certificate = Certificate::new(dir.path())?;

        let mut cluster = self.plan(variant)?.prepare()?;
        let mut servers = Vec::new();
        for id in cluster.ids() {
            servers.push(add_tls_listener(cluster.spec_mut(id)?, &certificate)?);
        }
        cluster.start_all()?;
        cluster.create_topic(TOPIC, PARTITIONS, 3, variant.topic_configs())?;

        let truststore = format!("ssl.truststore.location={}", certificate.pem.display());
        let settings = [PRODUCER.settings, &["security.protocol=SSL", "ssl.truststore.type=PEM", &truststore]].concat();
        let producer = Producers { settings: &settings, ..PRODUCER };
        let mut workload = Workload::through(&servers.join(","), &cluster, TOPIC, producer)?;
        workload.start_consumer()?;
        self.warm_up(&mut workload)?;

        self.measure_step(variant, &mut workload, &format!("{PARTITIONS} partitions, TLS"), MODERATE_RATE).map(drop)
    }

    /// A consumer catches up from the disk while the producer continues. Needs root.
    fn backlog(&mut self, variant: Variant) -> Result<()> {
        const BACKLOG_GB: f64 = 1.0;
        let (_cluster, mut workload) = self.start_workload(variant, PARTITIONS)?;

        let mut bytes = 0;
        while bytes < self.options.bytes(BACKLOG_GB) {
            bytes += workload.produce(Rate::Unlimited, Duration::from_secs(1))?.0.records * RECORD as u64;
        }

        let rate = Rate::PerSecond(MODERATE_RATE);
        let (before, _) = workload.produce(rate, self.options.time(STEP))?;
        bytes += before.records * RECORD as u64;

        drop_caches()?;
        workload.start_consumer()?;
        let (during, used) = workload.produce(rate, self.options.time(STEP))?;

        self.flag_noise("backlog", variant, &used);
        self.add("backlog, the consumer catches up, MB/s", variant, bytes as f64 / 1e6 / during.backlog_seconds);
        self.add("backlog, ack before that, p99 ms", variant, before.ack_ms.p99);
        self.add("backlog, ack meanwhile, p99 ms", variant, during.ack_ms.p99);
        Ok(())
    }
}
