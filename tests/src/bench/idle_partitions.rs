//! The cost of one record for a consumer whose other partitions are idle.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::scenarios::{Bench, Row, TOPIC};
use super::{Meter, Variant};
use crate::harness::Broker;
use crate::raw::{Conn, FetchSession, ProducePart, sample_batch};

/// Row names for the command line.
pub const ROWS: [Row; 1] = [("idle-partitions", Bench::idle_partitions)];

/// Long enough for the consumer's next fetch to be waiting.
const RECORD_INTERVAL: Duration = Duration::from_millis(10);
/// The default of Java's consumer.
const MAX_WAIT_MS: i32 = 500;

impl Bench {
    fn idle_partitions(&mut self, variant: Variant) -> Result<()> {
        let length = Duration::from_secs_f64((30.0 * self.options.scale).max(10.0));
        for partitions in [6, 5_000] {
            let broker = Broker::start(&self.options.spec(variant)?)?;
            let mut producer = Conn::open(broker.port())?;
            producer.create_and_wait(TOPIC, partitions, variant.topic_configs())?;
            let mut session = FetchSession::open(Conn::open(broker.port())?, TOPIC, partitions)?;
            deliver_for(length / 2, &mut producer, &mut session)?;

            let meter = Meter::start(&broker)?;
            let records = deliver_for(length, &mut producer, &mut session)?;
            let used = meter.stop()?;

            let row = format!("one record to a consumer of {partitions} partitions");
            self.flag_noise(&row, variant, &used);
            self.add(&format!("{row}, broker CPU µs"), variant, used.cpu / f64::from(records) * 1e6);
        }
        Ok(())
    }
}

/// Delivers one record at a time, and returns their number.
fn deliver_for(length: Duration, producer: &mut Conn, session: &mut FetchSession) -> Result<u32> {
    let batch = sample_batch(100, 100);
    let end = Instant::now() + length;
    let mut records = 0;

    while Instant::now() < end {
        let target = session.offsets[0] + 1;
        std::thread::scope(|scope| {
            let consumer = scope.spawn(|| -> Result<()> {
                while session.offsets[0] < target {
                    ensure!(Instant::now() < end + length, "the record did not arrive");
                    session.fetch(1, MAX_WAIT_MS)?;
                }
                Ok(())
            });

            std::thread::sleep(RECORD_INTERVAL);
            let error = producer.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?.error;
            ensure!(error == 0, "produce: error {error}");
            consumer.join().map_err(|_| anyhow!("the consumer panicked"))?
        })?;
        records += 1;
    }
    Ok(records)
}
