//! The OpenMessaging benchmark's load: keyed records of 1 KiB at a fixed rate, three replicas, and a running consumer.

use std::time::Duration;

use anyhow::Result;

use super::cluster::TOPIC;
use super::report::CurvePoint;
use super::scenarios::{Bench, Row};
use super::workload::{Producers, Rate, Step, Workload};
use super::{RECORD, Variant, disk_stalls, drop_caches};
use crate::cluster::Cluster;

/// Row names for the command line.
pub const ROWS: [Row; 4] = [
    ("end-to-end", Bench::rising_rates),
    ("end-to-end-16", |bench, variant| bench.one_rate(variant, 16)),
    ("end-to-end-10000", |bench, variant| bench.one_rate(variant, 10_000)),
    ("end-to-end-backlog", Bench::backlog),
];

const PARTITIONS: i32 = 100;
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

impl Bench {
    fn start_workload(&self, variant: Variant, partitions: i32) -> Result<(Cluster, Workload)> {
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        cluster.create_topic(TOPIC, partitions, 3, variant.topic_configs())?;

        let workload = Workload::start(&cluster, TOPIC, PRODUCER)?;
        Ok((cluster, workload))
    }

    fn warm_up(&self, workload: &mut Workload) -> Result<()> {
        workload.produce(Rate::PerSecond(MODERATE_RATE), self.options.time(WARM_UP)).map(drop)
    }

    fn measure_step(&mut self, variant: Variant, workload: &mut Workload, partitions: i32, rate: u32) -> Result<Step> {
        let produce = || workload.produce(Rate::PerSecond(rate), self.options.time(STEP));
        let ((step, used), stall_ms) = disk_stalls::during(produce)?;

        let row = format!("{partitions} partitions, {rate} records/s");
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
            let step = self.measure_step(variant, &mut workload, PARTITIONS, rate)?;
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

        self.measure_step(variant, &mut workload, partitions, MODERATE_RATE).map(drop)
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
