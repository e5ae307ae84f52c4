//! Benchmarks of share groups.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::scenarios::{Bench, Row, TOPIC};
use super::transactions::now_ms;
use super::{Meter, Variant};
use crate::cluster::Cluster;
use crate::cluster::share_consumer::{ACCEPT, ShareConsumer};
use crate::raw::Batch;

/// Row names for the command line.
pub const ROWS: [Row; 1] = [("share", Bench::share)];

const PARTITIONS: i32 = 4;
const RECORD_BYTES: usize = 100;
const BATCH_RECORDS: i64 = 100;
const TIMEOUT: Duration = Duration::from_secs(600);

impl Bench {
    /// A group drains a backlog. Each fetch takes 500 records and accepts those of the previous one, as Kafka's
    /// consumer does by default. The consumers do not decode records, so that the broker is what is measured.
    fn share(&mut self, variant: Variant) -> Result<()> {
        let mut settings = vec![
            ("share.coordinator.state.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.min.isr", "1"),
            ("group.share.assignment.interval.ms", "0"),
        ];
        settings.extend((variant == Variant::MillraceOs).then_some(("flush.policy", "os")));
        settings.extend((variant == Variant::KafkaFsync).then_some(("log.flush.interval.messages", "1")));
        let mut cluster = self.single_node(variant, &settings)?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, &[])?;
        let requests = self.options.bytes(1.0) as i64 / (RECORD_BYTES as i64 * BATCH_RECORDS * i64::from(PARTITIONS));
        let batch = Batch::of_values([&[7; RECORD_BYTES][..]; BATCH_RECORDS as usize], now_ms()).encode();
        let (mut conn, batches) =
            (cluster.connect(1)?, Vec::from_iter((0..PARTITIONS).map(|index| (index, &batch[..]))));
        for _ in 0..requests {
            ensure!(conn.produce_all(TOPIC, &batches, -1)?.iter().all(|(_, result)| result.error == 0));
        }
        let records = requests * BATCH_RECORDS * i64::from(PARTITIONS);
        // Warms up the JVM.
        drain(join(&cluster, "warm-up", 4)?, records)?;
        for count in [2, 20] {
            let consumers = join(&cluster, &format!("group-{count}"), count)?;
            let meter = Meter::of(cluster.pids())?;
            let (seconds, used) = (drain(consumers, records)?, meter.stop()?);
            let row = format!("share group, {count} consumers");
            self.flag_noise(&row, variant, &used);
            self.add(&format!("{row}, records/s"), variant, records as f64 / seconds);
            self.add(&format!("{row}, broker CPU ns per record"), variant, used.cpu / records as f64 * 1e9);
        }
        Ok(())
    }
}

/// Consumers with the assignment that the `simple` assignor settles on.
fn join(cluster: &Cluster, group: &str, count: i32) -> Result<Vec<ShareConsumer>> {
    cluster.connect(1)?.set_group_configs(group, &[("share.auto.offset.reset", "earliest")])?;
    let join = |number: i32| {
        let mut consumer = ShareConsumer::join(cluster.connect(1)?, (group, &number.to_string()), TOPIC)?;
        consumer.read((0..PARTITIONS).filter(|index| index % count == number % PARTITIONS));
        consumer.request.max_wait_ms = 50;
        Ok(consumer)
    };
    (0..count).map(join).collect()
}

/// Returns the seconds until all `records` are accepted.
fn drain(consumers: Vec<ShareConsumer>, records: i64) -> Result<f64> {
    let (accepted, has_failed, begin) = (AtomicI64::new(0), AtomicBool::new(false), Instant::now());
    let run = |mut consumer: ShareConsumer| {
        let (mut held, mut last_progress) = (Vec::new(), Duration::ZERO);
        while accepted.load(Ordering::Relaxed) < records && !has_failed.load(Ordering::Relaxed) {
            let next = consumer.fetch(&held, ACCEPT).inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
            ensure!(begin.elapsed() < TIMEOUT, "the group did not finish");
            if !held.is_empty() {
                accepted.fetch_add(held.iter().map(|range| range.last - range.first + 1).sum(), Ordering::Relaxed);
                last_progress = begin.elapsed();
            }
            held = next;
        }
        Ok(last_progress.as_secs_f64())
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(consumers.into_iter().map(|consumer| scope.spawn(|| run(consumer))));
        threads.into_iter().try_fold(0.0, |latest: f64, thread| {
            Ok(latest.max(thread.join().map_err(|_| anyhow!("a consumer panicked"))??))
        })
    })
}
