//! Distributed Kafka Connect: a file source with exactly-once support, and a file sink that reads its topic.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use millrace_tests::harness::{Dir, connect_jars, free_port, http_get, proc, require};
use serde_json::{Value, json};

use super::TIMEOUT;
use super::pipeline::{Input, OUTPUT, Pipeline, start_cluster};
use super::process::{Java, Process, run};

/// The short session timeouts let a new worker replace a killed one sooner.
const WORKER: &str = "
group.id=connect
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
config.storage.replication.factor=-1
offset.storage.topic=connect-offsets
offset.storage.replication.factor=-1
status.storage.topic=connect-status
status.storage.replication.factor=-1
plugin.discovery=service_load
offset.flush.interval.ms=1000
consumer.isolation.level=read_committed
consumer.session.timeout.ms=6000
session.timeout.ms=6000
";

fn create_connector(port: u16, name: &str, config: &Value) -> Result<()> {
    proc::wait_for("the worker", TIMEOUT, || {
        Ok(matches!(http_get(port, "/health", "*/*"), Ok((200, _))).then_some(()))
    })?;
    let mut curl = require::command("curl");
    curl.args([
        "-sSf",
        "--noproxy",
        "*",
        "-X",
        "PUT",
        "-H",
        "content-type: application/json",
        "-d",
        &config.to_string(),
    ]);
    run(curl.arg(format!("http://127.0.0.1:{port}/connectors/{name}/config")))
}

/// Starts a cluster and writes the worker's configuration. Also returns the port of its REST API.
fn prepare(nodes: i32) -> Result<(Pipeline, Java, u16)> {
    let jars = connect_jars()?;
    let (mut cluster, dir, port) = (start_cluster(nodes)?, Dir::temp()?, free_port()?);
    cluster.create_topic(OUTPUT, 1, -1, &[])?;
    let addresses = format!("bootstrap.servers={}\nlisteners=http://127.0.0.1:{port}", cluster.bootstrap());
    fs::write(dir.path().join("worker.properties"), addresses + WORKER)?;

    let java = Java::new(&jars, dir.path());
    let input = Input::Lines(File::create(dir.path().join("source.txt"))?);
    let pipeline = Pipeline::new(cluster, dir, input, |n| vec![(String::new(), n.to_string())]);
    Ok((pipeline, java, port))
}

fn start_worker(java: &Java) -> Result<Process> {
    java.start("org.apache.kafka.connect.cli.ConnectDistributed", &["worker.properties"])
}

fn create_connectors(port: u16) -> Result<()> {
    // After a full batch, the connector holds the lines that it has already read until the file grows.
    let source = json!({
        "connector.class": "FileStreamSource", "file": "source.txt", "topic": OUTPUT,
        "exactly.once.support": "required", "transaction.boundary": "interval", "batch.size": i32::MAX,
    });
    let sink = json!({"connector.class": "FileStreamSink", "file": "sink.txt", "topics": OUTPUT});
    create_connector(port, "source", &source)?;
    create_connector(port, "sink", &sink)
}

/// Only the first worker gets the connectors' configurations. Later ones read them from the config topic.
fn source_is_exactly_once_and_sink_resumes(nodes: i32) -> Result<()> {
    let (mut pipeline, java, port) = prepare(nodes)?;
    let sink_file = pipeline.dir().join("sink.txt");
    let mut worker = pipeline.run_with_kills(|round| {
        let worker = start_worker(&java)?;
        if round == 0 {
            create_connectors(port)?;
        }
        Ok(worker)
    })?;

    let sunk = || -> Result<Vec<usize>> {
        let text = fs::read_to_string(&sink_file)?;
        Ok(text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.parse().ok()).collect())
    };
    // A sink is at-least-once: after a kill it repeats what it had not committed, but it skips nothing.
    let fed = pipeline.fed;
    pipeline.wait_until_consumed("connect-sink", OUTPUT, &mut worker)?;
    let before = sunk()?;
    ensure!(before.first() == Some(&0) && before.last() == Some(&(fed - 1)), "the sink has {} lines", before.len());
    ensure!(before.is_sorted_by(|a, b| *b <= a + 1), "the sink skipped a record");

    // With everything committed, it repeats nothing.
    drop(worker);
    let mut worker = start_worker(&java)?;
    pipeline.catch_up(&mut worker)?;
    let added = fed..pipeline.fed;
    let after =
        pipeline.wait("the sink", &mut worker, |_| Ok(Some(sunk()?).filter(|l| l.ends_with(&[added.end - 1]))))?;
    ensure!(after[before.len()..].iter().copied().eq(added), "the sink resumed at {}", after[before.len()]);
    Ok(())
}

#[test]
fn a_source_and_a_sink_copy_a_file() -> Result<()> {
    let (mut pipeline, java, port) = prepare(1)?;
    let mut worker = start_worker(&java)?;
    create_connectors(port)?;

    pipeline.catch_up(&mut worker)?;
    pipeline.wait_until_consumed("connect-sink", OUTPUT, &mut worker)?;

    let source = fs::read_to_string(pipeline.dir().join("source.txt"))?;
    let sink = fs::read_to_string(pipeline.dir().join("sink.txt"))?;
    ensure!(sink == source, "the sink differs from the source:\n{sink}");
    Ok(())
}

mod full {
    use super::*;

    #[test]
    fn source_and_sink_records_survive_kills_on_one_node() -> Result<()> {
        source_is_exactly_once_and_sink_resumes(1)
    }

    #[test]
    fn source_and_sink_records_survive_kills_on_three_nodes() -> Result<()> {
        source_is_exactly_once_and_sink_resumes(3)
    }
}
