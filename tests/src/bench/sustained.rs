//! Producing for longer than the page cache can buffer, with and without deletion by retention.

use anyhow::{Result, ensure};

use super::load::PARTITIONS;
use super::scenarios::{Bench, Row, TOPIC};
use super::{Meter, Variant};
use crate::cluster::tiering::EARLIEST;
use crate::harness::Broker;
use crate::raw::Conn;

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("sustained", Bench::sustained), ("retention", Bench::retention)];

const BATCH: usize = 128 << 10;
/// More than Linux keeps dirty by default, which is a fifth of the memory.
const BEFORE_GB: f64 = 5.0;
const MEASURED_GB: f64 = 3.0;

impl Bench {
    fn sustained(&mut self, variant: Variant) -> Result<()> {
        let broker = self.start_with_topic(variant)?;
        self.produce(&broker, BATCH, BEFORE_GB)?;

        self.continue_producing("produce 128 KiB, sustained", &broker, variant)?;
        broker.kill9()
    }

    /// The files are deleted within seconds, instead of minutes.
    fn retention(&mut self, variant: Variant) -> Result<()> {
        let spec = self.options.spec(variant)?;
        let spec = spec.set("log.initial.task.delay.ms", "0").set("log.retention.check.interval.ms", "1000");
        let broker = Broker::start(&spec)?;
        let mut conn = Conn::open(broker.port())?;

        // Half of the first load stays.
        let retained = (self.options.bytes(BEFORE_GB) / 2 / PARTITIONS as u64).to_string();
        let mut configs = variant.topic_configs().to_vec();
        configs.extend([("retention.bytes", &*retained), ("segment.bytes", "67108864"), ("file.delete.delay.ms", "0")]);
        conn.create_and_wait(TOPIC, PARTITIONS, &configs)?;
        self.produce(&broker, BATCH, BEFORE_GB)?;

        let (_, start_before) = conn.list_offset(TOPIC, 0, EARLIEST)?;
        self.continue_producing("produce 128 KiB while retention deletes", &broker, variant)?;
        let (_, start_after) = conn.list_offset(TOPIC, 0, EARLIEST)?;
        ensure!(start_after > start_before, "retention deleted nothing during the measurement; raise --scale");
        broker.kill9()
    }

    fn continue_producing(&mut self, row: &str, broker: &Broker, variant: Variant) -> Result<()> {
        let meter = Meter::start(broker)?;
        let done = self.produce_on(broker, BATCH, MEASURED_GB)?;
        let used = meter.stop()?;

        self.flag_noise(row, variant, &used);
        self.produced(row, variant, &done, &used);
        Ok(())
    }
}
