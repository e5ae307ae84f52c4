//! The incidents of tiered storage, in `topic describe`, `doctor`, the console and the metrics.

use std::fs;

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::{metrics, proc};
use millrace_tests::raw::Conn;
use serde_json::Value;

use super::views::page_text;
use super::{STRAY_PRODUCER, TIMEOUT, write_stray_batch};
use crate::command::tiered::TieredBroker;
use crate::metrics::{now_ms, produce, value};

/// What all four must agree on.
#[derive(Debug, Clone, Copy, Default)]
struct Expected {
    reason: &'static str,
    /// A part of the sentence that explains the reason.
    explanation: &'static str,
    has_pending: bool,
    /// A part of the error, and of its remedy.
    failure: Option<(&'static str, &'static str)>,
}

const EVICTED: Expected = Expected { reason: "empty", explanation: "", has_pending: false, failure: None };

fn wait_until(broker: &TieredBroker, expected: Expected) -> Result<()> {
    let mut difference = None;
    let agree = || Ok(compare(broker, expected).map_err(|error| difference = Some(error)).ok());
    proc::wait_for(expected.reason, TIMEOUT, agree).with_context(|| format!("{expected:?}: {difference:?}"))
}

fn compare(broker: &TieredBroker, expected: Expected) -> Result<()> {
    let partition = described(broker, expected).context("topic describe")?;
    compare_metrics(broker, expected, &partition["tiering"]).context("metrics")?;
    compare_doctor(broker, expected).context("doctor")?;

    let error = expected.failure.map_or("", |(error, _)| error);
    let (_, text, _) = broker.cli().run("topic describe orders");
    for text in [text, page_text(broker.http, "topic?name=orders")?] {
        ensure!(text.contains(expected.explanation) && text.contains(error), "{text}");
        ensure!(text.contains("stay on the disk") == (expected.reason != "empty"), "{text}");
        ensure!(text.contains("failed to") == expected.failure.is_some(), "{text}");
    }
    Ok(())
}

/// The only partition.
fn described(broker: &TieredBroker, expected: Expected) -> Result<Value> {
    let partition = broker.cli().json("topic describe orders")[0]["partitions"][0].clone();
    let tiering = &partition["tiering"];
    let number = |field: &str| tiering[field].as_u64().with_context(|| format!("{field}: {partition}"));

    ensure!(tiering["retained_for"] == expected.reason, "{partition}");
    ensure!(tiering["error"].is_string() == expected.failure.is_some(), "{partition}");
    ensure!(number("remote_bytes")? > 0 && (number("upload_lag_bytes")? > 0) == expected.has_pending, "{partition}");
    ensure!(partition["bytes"] == number("remote_bytes")? + number("upload_lag_bytes")?, "{partition}");
    // The records of an open transaction are not ready for an upload.
    ensure!((number("upload_lag_ms")? > 0) == expected.failure.is_some(), "{partition}");
    Ok(partition)
}

fn compare_metrics(broker: &TieredBroker, expected: Expected, tiering: &Value) -> Result<()> {
    let page = metrics(broker.http)?;
    let local = format!("millrace_tiered_local_bytes{{reason=\"{}\"}}", expected.reason);
    for (series, field) in [
        (local.as_str(), "local_bytes"),
        ("millrace_topic_remote_bytes{topic=\"orders\"}", "remote_bytes"),
        ("millrace_partition_upload_lag_bytes{topic=\"orders\",partition=\"0\"}", "upload_lag_bytes"),
        ("kafka_server_brokertopicmetrics_remotecopylagbytes{topic=\"orders\"}", "upload_lag_bytes"),
    ] {
        ensure!(value(&page, series) == tiering[field].as_f64(), "{series} is {:?}: {tiering}", value(&page, series));
    }

    ensure!(value(&page, "millrace_partition_start_offset{topic=\"orders\",partition=\"0\"}") == Some(0.0));
    for series in ["millrace_bucket_failures{activity=\"upload\"}", "millrace_tiered_upload_lag_seconds"] {
        ensure!(value(&page, series).map(|value| value > 0.0) == Some(expected.failure.is_some()), "{series}");
    }
    Ok(())
}

fn compare_doctor(broker: &TieredBroker, expected: Expected) -> Result<()> {
    let (code, report, _) = broker.cli().run("doctor");
    let (_, status, _) = broker.cli().run("cluster status");
    for text in [report, status, page_text(broker.http, "health")?] {
        let is_as_expected = match expected.failure {
            Some((error, remedy)) => text.contains(error) && text.contains(remedy),
            None => !text.contains("bucket") && !text.contains("upload"),
        };
        ensure!(is_as_expected, "{text}");
    }

    // The open transaction has a finding of its own.
    ensure!(code == if expected.has_pending { 6 } else { 0 }, "exit code {code}");
    Ok(())
}

#[test]
fn tiered_storage_looks_the_same_everywhere() -> Result<()> {
    let broker = TieredBroker::start(&[
        ("metrics.level", "PER_TOPIC_PER_PARTITION"),
        ("metrics.names", "millrace,jmx"),
        ("transaction.partition.verification.enable", "false"),
    ])?;
    let cli = broker.cli();
    let mut conn = Conn::open(broker.process.port())?;
    conn.create_and_wait("orders", 1, &[("remote.storage.enable", "true")])?;

    produce(&mut conn, "orders", 0, 10, now_ms());
    wait_until(&broker, Expected { reason: "no_local_retention", explanation: "set local.retention.ms", ..EVICTED })?;
    cli.json("topic alter orders --config local.retention.ms=1h");
    wait_until(&broker, Expected { reason: "local_retention", explanation: "within local.retention.ms", ..EVICTED })?;
    cli.json("topic alter orders --config local.retention.ms=0");
    wait_until(&broker, EVICTED)?;
    for listing in [cli.run("topic list").1, page_text(broker.http, "topics")?] {
        ensure!(listing.contains(" 181 B (0 B local)"), "{listing}");
    }

    let pending = Expected { has_pending: true, ..EVICTED };
    write_stray_batch(&mut conn, "orders", STRAY_PRODUCER)?;
    wait_until(&broker, Expected { reason: "open_transaction", explanation: "an open transaction", ..pending })?;
    cli.json(&format!("txn abort --producer {STRAY_PRODUCER} --yes"));
    wait_until(&broker, EVICTED)?;

    broker.break_bucket()?;
    produce(&mut conn, "orders", 0, 10, now_ms());
    let failure = Some(("failed to upload to the bucket", "Uploads resume by themselves"));
    wait_until(&broker, Expected { reason: "upload_failing", explanation: "uploads fail", failure, ..pending })?;
    broker.repair_bucket()?;
    wait_until(&broker, EVICTED)?;

    let claim = fs::read_dir(broker.bucket().join("claims"))?.next().context("no claim")??.path();
    broker.while_suspended(|| fs::write(claim, r#"{"cluster_id": "other", "token": 1}"#))?;
    wait_until_failing(&broker)?;
    produce(&mut conn, "orders", 0, 10, now_ms());
    let failure = Some(("belongs to another cluster, with the id other", "its own prefix"));
    wait_until(&broker, Expected { reason: "bucket_not_owned", explanation: "does not belong", failure, ..pending })?;
    broker.process.kill9()
}

/// A round that has verified the claim already would still upload.
fn wait_until_failing(broker: &TieredBroker) -> Result<()> {
    let failures = || Ok(value(&metrics(broker.http)?, "millrace_bucket_failures{activity=\"upload\"}"));
    proc::wait_for("a failed round", TIMEOUT, || failures().map(|count| count.filter(|count| *count > 0.0)))?;
    Ok(())
}
