//! Controls `java/Workload.java`: Java producers of keyed records, and a consumer that measures end-to-end latency.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::{Meter, Used};
use crate::cluster::Cluster;
use crate::harness::{benchmark_java, repo_root};

#[derive(Clone, Copy)]
pub struct Producers<'a> {
    pub count: usize,
    pub value_bytes: usize,
    /// Each as `key=value`. The consumer gets them too.
    pub settings: &'a [&'a str],
}

#[derive(Clone, Copy)]
pub enum Rate {
    PerSecond(u32),
    Unlimited,
}

#[derive(Clone, Copy, Deserialize)]
pub struct Percentiles {
    pub p50: f64,
    pub p99: f64,
}

/// The result of producing at one rate.
#[derive(Deserialize)]
pub struct Step {
    pub records: u64,
    /// Until the last acknowledgement.
    pub seconds: f64,
    pub ack_ms: Percentiles,
    /// Zero without a consumer.
    pub end_to_end_ms: Percentiles,
    /// Until the consumer had the records of all earlier steps.
    pub backlog_seconds: f64,
}

/// Killed on drop.
pub struct Workload {
    jvm: Child,
    commands: ChildStdin,
    results: BufReader<ChildStdout>,
    brokers: Vec<u32>,
}

impl Workload {
    pub fn start(cluster: &Cluster, topic: &str, producers: Producers<'_>) -> Result<Workload> {
        Workload::through(&cluster.bootstrap(), cluster, topic, producers)
    }

    /// `servers` are the addresses of another listener.
    pub fn through(servers: &str, cluster: &Cluster, topic: &str, producers: Producers<'_>) -> Result<Workload> {
        let mut java = benchmark_java()?;
        java.arg(repo_root().join("tests/src/bench/java/Workload.java"));
        java.args([servers, topic, &producers.count.to_string(), &producers.value_bytes.to_string()]);
        java.args(producers.settings);

        let mut jvm = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start java")?;
        let commands = jvm.stdin.take().context("no standard input")?;
        let results = BufReader::new(jvm.stdout.take().context("no standard output")?);
        Ok(Workload { jvm, commands, results, brokers: cluster.pids() })
    }

    /// Every later step ends only when this consumer has all records.
    pub fn start_consumer(&mut self) -> Result<()> {
        Ok(writeln!(self.commands, "consume")?)
    }

    /// Also returns what the brokers have used meanwhile.
    pub fn produce(&mut self, rate: Rate, length: Duration) -> Result<(Step, Used)> {
        let rate = match rate {
            Rate::PerSecond(records) => records,
            Rate::Unlimited => 0,
        };

        let meter = Meter::with_client(self.brokers.clone(), self.jvm.id())?;
        writeln!(self.commands, "produce {rate} {}", length.as_secs_f64())?;

        // Without a configuration, the clients log their errors to standard output.
        for line in (&mut self.results).lines() {
            let line = line?;
            if line.starts_with('{') {
                return Ok((serde_json::from_str(&line)?, meter.stop()?));
            }
            eprintln!("{line}");
        }
        anyhow::bail!("the Java clients have failed")
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.jvm.kill();
        let _ = self.jvm.wait();
    }
}
