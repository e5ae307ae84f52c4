//! Runs Kafka's ProducerPerformance and ConsumerPerformance.

use anyhow::Context;

use super::Options;
use crate::harness::perf_tool;

/// In a pinned run, the tool uses the client's core.
fn wrapper(options: &Options) -> &'static [&'static str] {
    if options.pinned { &["taskset", "-c", "1"] } else { &[] }
}

/// Returns MB (10⁶ bytes) per second as measured by the tool.
pub fn producer_performance(
    options: &Options,
    (addr, topic): (&str, &str),
    records: u64,
    flags: &[&str],
) -> anyhow::Result<f64> {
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
    let per_second = last.split(',').find(|part| part.contains("records/sec")).context("no rate")?;
    let rate: f64 = per_second.trim().split(' ').next().context("no rate")?.parse()?;
    Ok(rate * 1024.0 / 1e6)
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
