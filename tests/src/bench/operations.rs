//! What operating a broker costs: CLI commands, scrapes, and clients that do not read their responses.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::load::{PARTITIONS, Route};
use super::report::median;
use super::scenarios::{Bench, Row, TOPIC, WARM_UP_GB};
use super::{Meter, Variant, latency};
use crate::harness::{Broker, Peer, free_port, metrics, proc, program};
use crate::raw::calls::{FETCH_VERSION, fetch_body};
use crate::raw::{Conn, FetchPart, ProducePart, key, sample_batch};

/// Row names for the command line.
pub const ROWS: [Row; 3] = [("cli", Bench::cli), ("scrape", Bench::scrape), ("bystander", Bench::bystander)];

/// Median milliseconds of 20 runs of `millrace`.
fn time_cli(args: &[&str]) -> Result<f64> {
    let run = |_| {
        let start = Instant::now();
        let status = Command::new(program("millrace")).args(args).stdout(Stdio::null()).status()?;
        ensure!(status.success(), "millrace {args:?}: {status}");
        Ok(start.elapsed().as_secs_f64() * 1e3)
    };
    Ok(median(&(0..20).map(run).collect::<Result<Vec<_>>>()?))
}

impl Bench {
    fn cli(&mut self, variant: Variant) -> Result<()> {
        self.add("millrace --version, ms", variant, time_cli(&["--version"])?);
        let broker = Broker::start(&self.options.spec(variant)?)?;
        Conn::open(broker.port())?.create_numbered_topics(10_000, 1)?;
        self.add(
            "millrace topic list, 10,000 topics, ms",
            variant,
            time_cli(&["topic", "list", "-b", &broker.addr()])?,
        );
        broker.kill9()
    }

    /// Kafka has no such endpoint, so its cells stay empty.
    fn scrape(&mut self, variant: Variant) -> Result<()> {
        /// The kernel counts CPU time in steps of 10 ms.
        const SCRAPES: u32 = 100;
        if variant.peer() == Peer::Kafka {
            return Ok(());
        }
        for level in ["DEFAULT", "PER_BROKER", "PER_TOPIC_PER_BROKER", "PER_TOPIC_PER_PARTITION"] {
            let http = free_port()?;
            let spec = self.options.spec(variant)?.set("http.listeners", &format!("127.0.0.1:{http}"));
            let broker = Broker::start(&spec.set("metrics.level", level))?;
            let (mut conn, batch) = (Conn::open(broker.port())?, sample_batch(100, 100));
            for topic in conn.create_numbered_topics(1_000, 10)? {
                let error = conn.produce(&ProducePart { topic: &topic, partition: 0, batch: &batch }, -1)?.error;
                ensure!(error == 0, "produce to {topic}: error {error}");
            }
            proc::wait_for("the metrics page", Duration::from_secs(60), || Ok(metrics(http).ok()))?;
            let meter = Meter::start(&broker)?;
            (0..SCRAPES).try_for_each(|_| metrics(http).map(drop))?;
            let cpu_ms = meter.stop()?.cpu * 1e3 / f64::from(SCRAPES);
            self.add(&format!("scrape of 10,000 partitions at {level}, CPU ms"), variant, cpu_ms);
            broker.kill9()?;
        }
        Ok(())
    }

    /// Produce latency beside 100 consumers that each request 50 MB and read nothing.
    fn bystander(&mut self, variant: Variant) -> Result<()> {
        let broker = self.start_with_topic(variant)?;
        self.produce(&broker, 128 << 10, WARM_UP_GB)?;
        let fetch = fetch_body(&FetchPart { topic: TOPIC, partition: 0, offset: 0, max_bytes: 50_000_000 }, 1000, 1);
        let mut stalled = (0..100).map(|_| Conn::open(broker.port())).collect::<Result<Vec<_>>>()?;
        stalled.iter_mut().try_for_each(|conn| conn.send(key::FETCH, FETCH_VERSION, &fetch).map(drop))?;
        let routes = Route::to_one(&broker, PARTITIONS);
        let acks = latency::open_loop(&routes, TOPIC, 100, Duration::from_secs(5), &self.options)?.acks;
        self.add("acks beside 100 stalled consumers, p95 ms", variant, acks.value_at_quantile(0.95) as f64 / 1e3);
        broker.kill9()
    }
}
