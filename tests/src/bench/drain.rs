//! Latency of a librdkafka producer while a broker is drained.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context;
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

use super::cluster::{TOPIC, routes};
use super::load::{self, Load, histogram};
use super::scenarios::Bench;
use super::{GB, Transfer, Variant, device_bytes};
use crate::cluster::Cluster;
use crate::harness::{proc, program};

/// Records per second, of 100 bytes each.
const RATE: u32 = 1_000;
const VALUE: [u8; 100] = [b'x'; 100];
const FACTOR: i16 = 2;
const PARTITIONS: i32 = 24;
const LEAVING: i32 = 3;
/// Lets the client find its leaders, and the file system reclaim the files that the preload deleted.
const WARM_UP: Duration = Duration::from_secs(15);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(120);

impl Bench {
    /// Drains one of three brokers while a client produces.
    pub(super) fn cluster_drain(&mut self, variant: Variant) -> anyhow::Result<()> {
        let gigabytes = 2.0 * self.options.scale;
        let baseline = Duration::from_secs_f64((20.0 * self.options.scale).max(3.0));
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        cluster.create_topic(TOPIC, PARTITIONS, FACTOR, variant.topic_configs())?;
        let routes = routes(&cluster)?;
        let total = (gigabytes * GB) as u64;
        let load = Load { routes: &routes, topic: TOPIC, batch: 128 << 10, per_request: 1, total, stop: None };
        load::produce(&load, &self.options)?;
        wait_quiet_disk(&cluster)?;
        let client = BackgroundProducer::start(&cluster)?;
        std::thread::sleep(WARM_UP);
        let begin = Instant::now();
        std::thread::sleep(baseline);
        let drain = Instant::now();
        let done = Command::new(program("millrace"))
            .args(["--timeout", "60", "--bootstrap-server", &cluster.bootstrap()])
            .args(["broker", "drain", &LEAVING.to_string()])
            .output()?;
        let end = Instant::now();
        anyhow::ensure!(done.status.success(), "drain: {}", String::from_utf8_lossy(&done.stderr));
        let acks = client.stop()?;
        let mut quantiles = |what: &str, from: Instant, to: Instant| -> anyhow::Result<()> {
            let mut seen = histogram()?;
            let within = acks.iter().filter(|ack| (from..to).contains(&ack.sent));
            within.for_each(|ack| seen.saturating_record(ack.took.as_micros() as u64));
            let row = |name: &str| format!("RF 2, 1,000 × 100 B per s, ack {name} ms, {what}");
            for (name, q) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
                self.add(&row(name), variant, seen.value_at_quantile(q) as f64 / 1e3);
            }
            Ok(())
        };
        quantiles("before", begin, drain)?;
        quantiles("while a broker is drained", drain, end)?;
        let row = format!("a broker with a third of {:.1} GB is drained, s", gigabytes * f64::from(FACTOR));
        self.add(&row, variant, (end - drain).as_secs_f64());
        Ok(())
    }
}

/// Waits until background writes to the disk have ended.
fn wait_quiet_disk(cluster: &Cluster) -> anyhow::Result<()> {
    const QUIET_BYTES: u64 = 10_000_000;
    const INTERVAL: Duration = Duration::from_secs(2);
    let dir = cluster.spec(LEAVING).data_dir();
    proc::wait_for("a quiet disk", TIMEOUT, || {
        let before = device_bytes(&dir, Transfer::Written)?;
        std::thread::sleep(INTERVAL);
        Ok((device_bytes(&dir, Transfer::Written)? - before < QUIET_BYTES).then_some(()))
    })
}

struct Ack {
    sent: Instant,
    took: Duration,
}

#[derive(Clone, Default)]
struct Acks(Arc<Mutex<Vec<Ack>>>, Arc<Mutex<Vec<String>>>);

impl ClientContext for Acks {}

impl ProducerContext for Acks {
    type DeliveryOpaque = Box<Instant>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<Instant>) {
        match result {
            Ok(_) => self.0.lock().unwrap_or_else(|e| e.into_inner()).push(Ack { sent: *sent, took: sent.elapsed() }),
            Err((error, _)) => self.1.lock().unwrap_or_else(|e| e.into_inner()).push(error.to_string()),
        }
    }
}

/// librdkafka with default settings. Latency counts from a record's scheduled send time.
struct BackgroundProducer {
    stop: Arc<AtomicBool>,
    acks: Acks,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl BackgroundProducer {
    fn start(cluster: &Cluster) -> anyhow::Result<BackgroundProducer> {
        let (stop, acks) = (Arc::new(AtomicBool::new(false)), Acks::default());
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("log_level", "0");
        let producer: ThreadedProducer<Acks> = config.create_with_context(acks.clone())?;
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let (begin, gap) = (Instant::now(), Duration::from_secs(1) / RATE);
            for number in (0..).take_while(|_| !stopped.load(Ordering::Relaxed)) {
                let due = begin + gap * number;
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                let record = BaseRecord::<(), _, _>::with_opaque_to(TOPIC, Box::new(due)).payload(&VALUE);
                producer.send(record).map_err(|(error, _)| error)?;
            }
            producer.flush(FLUSH_TIMEOUT).context("failed to flush the producer")
        });
        Ok(BackgroundProducer { stop, acks, thread })
    }

    fn stop(self) -> anyhow::Result<Vec<Ack>> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the producer panicked"))??;
        let errors = std::mem::take(&mut *self.acks.1.lock().unwrap_or_else(|e| e.into_inner()));
        anyhow::ensure!(errors.is_empty(), "{} records failed: {}", errors.len(), errors[0]);
        Ok(std::mem::take(&mut *self.acks.0.lock().unwrap_or_else(|e| e.into_inner())))
    }
}
