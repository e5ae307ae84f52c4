//! Runs Kafka's ProducerPerformance and ConsumerPerformance.

use anyhow::Context;

use super::Options;
use crate::harness::perf_tool;

/// In a pinned run, the tool uses the client's core.
fn wrapper(options: &Options) -> &'static [&'static str] {
    if options.pinned { &["taskset", "-c", "1"] } else { &[] }
}

/// As measured by the tool.
pub struct ProducerSummary {
    /// An MB is 10⁶ bytes.
    pub mb_per_second: f64,
    pub p99_ms: f64,
}

pub fn producer_performance(
    options: &Options,
    (addr, topic): (&str, &str),
    records: u64,
    flags: &[&str],
) -> anyhow::Result<ProducerSummary> {
    let args = [
        "--bootstrap-server",
        addr,
        "--topic",
        topic,
        "--num-records",
        &records.to_string(),
        "--record-size",
        "1024",
        "--throughput",
        "-1",
        "--command-property",
        "acks=all",
        "linger.ms=5",
        "batch.size=131072",
    ];
    let text = perf_tool(wrapper(options), "org.apache.kafka.tools.ProducerPerformance", &[flags, &args].concat())?;
    let last = text.lines().rfind(|l| l.contains("records/sec")).context("no summary of ProducerPerformance")?;
    Ok(ProducerSummary { mb_per_second: figure(last, "records/sec")? * 1024.0 / 1e6, p99_ms: figure(last, "ms 99th")? })
}

/// The number before `unit` in ProducerPerformance's summary.
fn figure(summary: &str, unit: &str) -> anyhow::Result<f64> {
    let (before, _) = summary.split_once(unit).with_context(|| format!("no {unit} in: {summary}"))?;
    Ok(before.split_whitespace().next_back().unwrap_or_default().parse()?)
}

/// Returns MB (10⁶ bytes) per second as measured by the tool.
pub fn consumer_performance(options: &Options, addr: &str, topic: &str, records: u64) -> anyhow::Result<f64> {
    let args =
        ["--bootstrap-server", addr, "--topic", topic, "--num-records", &records.to_string(), "--timeout", "60000"];
    let text = perf_tool(wrapper(options), "org.apache.kafka.tools.ConsumerPerformance", &args)?;
    let last = text.lines().rfind(|l| !l.trim().is_empty()).context("no summary of ConsumerPerformance")?;
    let mib: f64 = last.split(',').nth(3).context("no rate")?.trim().parse()?;
    Ok(mib * 1024.0 * 1024.0 / 1e6)
}
