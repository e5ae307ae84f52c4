//! Keyed records at full speed on one node. They spread over all partitions, so their batches are small.

use std::io::Write;
use std::time::Duration;

use anyhow::Result;

use super::load::{self, Load, Route};
use super::scenarios::{Bench, Row, TOPIC};
use super::workload::{Producers, Rate, Workload};
use super::{GB, Meter, RECORD, Transfer, Variant, device_bytes, fill_page_cache};
use crate::harness::Broker;
use crate::raw::{Batch, Codec, Conn, fill, sample_batch};

/// Row names for the command line.
pub const ROWS: [Row; 8] = [
    ("java-defaults", |bench, variant| bench.java(variant, "defaults", DEFAULTS)),
    ("java-50-producers", |bench, variant| bench.java(variant, "50 producers", MANY)),
    ("java-100-bytes", |bench, variant| bench.java(variant, "100 B", Producers { value_bytes: 100, ..DEFAULTS })),
    ("java-lz4", |bench, variant| bench.java(variant, "lz4", LZ4)),
    ("java-zstd", |bench, variant| bench.java(variant, "zstd", ZSTD)),
    ("keyed", |bench, variant| bench.prebuilt(variant, "uncompressed", &sample_batch(BATCH_BYTES, RECORD))),
    ("keyed-lz4", |bench, variant| bench.prebuilt(variant, "lz4", &compressed_batch(Codec::Lz4, lz4_frame)?)),
    ("keyed-zstd", |bench, variant| bench.prebuilt(variant, "zstd", &compressed_batch(Codec::Zstd, zstd_frame)?)),
];

const PARTITIONS: i32 = 100;
/// The values of a prebuilt batch, about as many as Java's default producer sends.
const BATCH_BYTES: usize = 2 * RECORD;

const DEFAULTS: Producers<'static> = Producers { count: 1, value_bytes: RECORD, settings: &[] };
/// Their default buffers would not fit into one heap.
const MANY: Producers<'static> = Producers { count: 50, settings: &["buffer.memory=4194304"], ..DEFAULTS };
const LZ4: Producers<'static> = Producers { settings: &["compression.type=lz4"], ..DEFAULTS };
const ZSTD: Producers<'static> = Producers { settings: &["compression.type=zstd"], ..DEFAULTS };

/// Compression halves its values.
fn compressed_batch(codec: Codec, compress: fn(&[u8]) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
    let mut values = vec![[0; RECORD]; BATCH_BYTES / RECORD];
    for (seed, value) in (1..).zip(&mut values) {
        fill(&mut value[..RECORD / 2], seed);
    }

    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let batch = Batch::of_values(values.iter().map(|value| value.as_slice()), now);
    Ok(Batch { attributes: codec as i16, payload: compress(&batch.payload)?, ..batch }.encode())
}

/// With the options of the Java client.
fn lz4_frame(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut options = lz4::EncoderBuilder::new();
    options.block_size(lz4::BlockSize::Max64KB).block_mode(lz4::BlockMode::Independent);
    options.checksum(lz4::ContentChecksum::NoChecksum).block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum);

    let mut encoder = options.build(Vec::new())?;
    encoder.write_all(bytes)?;
    let (frame, finished) = encoder.finish();
    Ok(finished.map(|()| frame)?)
}

fn zstd_frame(bytes: &[u8]) -> Result<Vec<u8>> {
    Ok(zstd::encode_all(bytes, 3)?)
}

impl Bench {
    fn java(&mut self, variant: Variant, name: &str, producers: Producers<'_>) -> Result<()> {
        const WARM_UP: Duration = Duration::from_secs(40);
        const LENGTH: Duration = Duration::from_secs(20);

        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, variant.topic_configs())?;
        let mut workload = Workload::start(&cluster, TOPIC, producers)?;
        workload.produce(Rate::Unlimited, self.options.time(WARM_UP))?;
        fill_page_cache()?;

        let (step, used) = workload.produce(Rate::Unlimited, self.options.time(LENGTH))?;
        let bytes = step.records as f64 * producers.value_bytes as f64;

        let row = format!("Java producer with keys, {name}");
        self.flag_noise(&row, variant, &used);
        self.add(&format!("{row}, MB/s"), variant, bytes / 1e6 / step.seconds);
        self.add(&format!("{row}, broker CPU s/GB"), variant, used.cpu / (bytes / GB));
        self.add(&format!("{row}, saturated ack p99 ms"), variant, step.ack_ms.p99);
        Ok(())
    }

    /// Each request has one batch for each of 25 partitions.
    fn prebuilt(&mut self, variant: Variant, name: &str, batch: &[u8]) -> Result<()> {
        let broker = Broker::start(&self.options.spec(variant)?)?;
        Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, variant.topic_configs())?;

        let routes = &Route::to_one(&broker, PARTITIONS);
        let per_request = PARTITIONS as usize / load::CONNECTIONS;
        let total = self.options.bytes(1.0);
        let load = Load { routes, topic: TOPIC, batch: BATCH_BYTES, per_request, total, stop: None };
        load::produce_batch(&Load { total: total / 2, ..load }, batch, &self.options)?;
        fill_page_cache()?;

        let dir = broker.spec.data_dir();
        let before = device_bytes(&dir, Transfer::Written)?;
        let meter = Meter::start(&broker)?;
        let done = load::produce_batch(&load, batch, &self.options)?;
        let used = meter.stop()?;
        let written = device_bytes(&dir, Transfer::Written)? - before;

        let row = format!("2 KiB batches to 100 partitions, {name}");
        self.flag_noise(&row, variant, &used);
        self.produced(&row, variant, &done, &used);
        self.add(&format!("{row}, device bytes per byte"), variant, written as f64 / done.values as f64);
        broker.kill9()
    }
}
