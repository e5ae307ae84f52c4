//! Benchmarks of partitions and topics that share data files.

use anyhow::Result;

use super::load::{self, Load, PARTITIONS, Route};
use super::scenarios::{Bench, Row, TOPIC};
use super::{Transfer, Variant, device_bytes, drop_caches};
use crate::harness::Broker;
use crate::raw::{Conn, FetchPart};

/// Row names for the command line.
pub const ROWS: [Row; 3] = [
    ("one-of-64", |bench, variant| bench.one_partition(variant, &Layout { partitions: 64, kib: 16, per_request: 16 })),
    ("one-of-1000", |bench, variant| {
        bench.one_partition(variant, &Layout { partitions: 1_000, kib: 1, per_request: 250 })
    }),
    ("mixed-retention", Bench::mixed_retention),
];

struct Layout {
    partitions: i32,
    /// The size of a batch.
    kib: usize,
    /// Partitions per request.
    per_request: usize,
}

impl Bench {
    /// Writes to all partitions in turn, and reads one of them from the disk.
    fn one_partition(&mut self, variant: Variant, layout: &Layout) -> Result<()> {
        let Layout { partitions, kib, per_request } = *layout;
        let broker = Broker::start(&self.options.spec(variant)?)?;
        Conn::open(broker.port())?.create_and_wait(TOPIC, partitions, variant.topic_configs())?;

        let routes = &Route::to_one(&broker, partitions);
        let total = self.options.bytes(2.0);
        load::produce(&Load { routes, topic: TOPIC, batch: kib << 10, per_request, total, stop: None }, &self.options)?;

        let broker = self.restart_cold(broker, partitions)?;
        // The first fetch also loads the broker's code from the device.
        let other = FetchPart { topic: TOPIC, partition: partitions / 2, offset: 0, max_bytes: 1 << 20 };
        Conn::open(broker.port())?.fetch(&other, 0)?;
        drop_caches()?;

        let dir = broker.spec.data_dir();
        let before = device_bytes(&dir, Transfer::Read)?;
        let done = load::consume(&(&broker).into(), TOPIC, 1, &self.options)?;
        let read = device_bytes(&dir, Transfer::Read)? - before;

        let row = format!("one partition of {partitions} from disk, {kib} KiB");
        self.add(&format!("{row}, MB/s"), variant, done.bytes as f64 / 1e6 / done.wall.as_secs_f64());
        self.add(&format!("{row}, device bytes per byte"), variant, read as f64 / done.bytes as f64);
        broker.kill9()
    }

    /// Writes 128 KiB batches to two topics at once, with retentions of one and seven days.
    fn mixed_retention(&mut self, variant: Variant) -> Result<()> {
        const TOPICS: [(&str, &str); 2] = [("day", "86400000"), ("week", "604800000")];
        let broker = Broker::start(&self.options.spec(variant)?)?;
        for (topic, retention) in TOPICS {
            let configs = [variant.topic_configs(), &[("retention.ms", retention)]].concat();
            Conn::open(broker.port())?.create_and_wait(topic, PARTITIONS, &configs)?;
        }

        let routes = &Route::to_one(&broker, PARTITIONS)[..2];
        let options = &self.options;
        let produce = |gigabytes| -> Result<u64> {
            let total = options.bytes(gigabytes);
            let load = |topic| Load { routes, topic, batch: 128 << 10, per_request: 1, total, stop: None };
            std::thread::scope(|scope| {
                let producers = TOPICS.map(|(topic, _)| scope.spawn(move || load::produce(&load(topic), options)));
                let joined =
                    producers.map(|producer| producer.join().unwrap_or_else(|_| anyhow::bail!("a producer panicked")));
                joined.into_iter().map(|done| Ok(done?.values)).sum()
            })
        };

        produce(0.25)?;
        let dir = broker.spec.data_dir();
        let before = device_bytes(&dir, Transfer::Written)?;
        let values = produce(1.0)?;
        let written = device_bytes(&dir, Transfer::Written)? - before;

        self.add("device bytes per byte produced, mixed retention", variant, written as f64 / values as f64);
        broker.kill9()
    }
}
