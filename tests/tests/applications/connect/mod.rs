//! Distributed Kafka Connect: a file source with exactly-once support, and a file sink that reads its topic.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use millrace_tests::harness::{Dir, connect_jars, free_port, http_get, proc, require};
use serde_json::{Value, json};

use super::TIMEOUT;
use super::pipeline::{Input, OUTPUT, Pipeline, start_cluster};
use super::process::{Java, run};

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

/// Only the first worker gets the connectors' configurations. Later ones read them from the config topic.
fn source_is_exactly_once_and_sink_resumes(nodes: i32) -> Result<()> {
    let jars = connect_jars()?;
    let (mut cluster, dir, port) = (start_cluster(nodes)?, Dir::temp()?, free_port()?);
    cluster.create_topic(OUTPUT, 1, -1, &[])?;
    let addresses = format!("bootstrap.servers={}\nlisteners=http://127.0.0.1:{port}", cluster.bootstrap());
    fs::write(dir.path().join("worker.properties"), addresses + WORKER)?;
    let (java, sink_file) = (Java::new(&jars, dir.path()), dir.path().join("sink.txt"));
    let input = Input::Lines(File::create(dir.path().join("source.txt"))?);
    let mut pipeline = Pipeline::new(cluster, dir, input, |n| vec![(String::new(), n.to_string())]);
    // After a full batch, the connector holds the lines that it has already read until the file grows.
    let source = json!({
        "connector.class": "FileStreamSource", "file": "source.txt", "topic": OUTPUT,
        "exactly.once.support": "required", "transaction.boundary": "interval", "batch.size": i32::MAX,
    });
    let sink = json!({"connector.class": "FileStreamSink", "file": "sink.txt", "topics": OUTPUT});
    let start = || java.start("org.apache.kafka.connect.cli.ConnectDistributed", &["worker.properties"]);
    let mut worker = pipeline.run_with_kills(|round| {
        let worker = start()?;
        if round == 0 {
            create_connector(port, "source", &source)?;
            create_connector(port, "sink", &sink)?;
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
    let mut worker = start()?;
    pipeline.catch_up(&mut worker)?;
    let added = fed..pipeline.fed;
    let after =
        pipeline.wait("the sink", &mut worker, |_| Ok(Some(sunk()?).filter(|l| l.ends_with(&[added.end - 1]))))?;
    ensure!(after[before.len()..].iter().copied().eq(added), "the sink resumed at {}", after[before.len()]);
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
