//! Reads whole topics with kcat, which has every codec and message format.

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::require;
use serde_json::Value;

use super::TIMEOUT;

#[derive(Clone, Copy, Debug)]
pub enum Isolation {
    Committed,
    Uncommitted,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub partition: i64,
    pub offset: i64,
    /// The type, `create` or `logappend`, and the time. Message format 0 has none.
    pub timestamp: Option<(String, i64)>,
    pub key: Option<String>,
    pub value: Option<String>,
    /// Names and values alternate.
    pub headers: Value,
}

impl Record {
    fn parse(line: &str) -> Result<Record> {
        let json: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let text = |field: &str| json[field].as_str().map(str::to_owned);
        Ok(Record {
            partition: json["partition"].as_i64().context("no partition")?,
            offset: json["offset"].as_i64().context("no offset")?,
            timestamp: text("tstype").zip(json["ts"].as_i64().filter(|ms| *ms > 0)),
            key: text("key"),
            value: text("payload"),
            headers: json["headers"].clone(),
        })
    }

    /// The number that the value holds. Panics on any other value.
    pub fn number(&self) -> i64 {
        self.value.as_ref().unwrap().parse().unwrap()
    }
}

/// A kcat command for a topic, which is ended if it hangs.
pub fn kcat(cluster: &Cluster, topic: &str) -> std::process::Command {
    require::program("kcat");
    let mut command = require::command("timeout");
    command.arg(TIMEOUT.as_secs().to_string()).args(["kcat", "-q", "-b", &cluster.bootstrap(), "-t", topic]);
    // Cargo's library path points to the tests' own librdkafka.
    command.env_remove("LD_LIBRARY_PATH");
    command
}

/// All records of a topic, by partition and then in the order of delivery.
pub fn read(cluster: &Cluster, topic: &str, isolation: Isolation) -> Result<Vec<Record>> {
    let level = match isolation {
        Isolation::Committed => "isolation.level=read_committed",
        Isolation::Uncommitted => "isolation.level=read_uncommitted",
    };
    let mut kcat = kcat(cluster, topic);
    kcat.args(["-C", "-e", "-J", "-X", level, "-X", "check.crcs=true", "-X", "fetch.wait.max.ms=10"]);
    let output = kcat.output()?;
    ensure!(output.status.success(), "kcat, {topic}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr));

    let mut records = String::from_utf8(output.stdout)?.lines().map(Record::parse).collect::<Result<Vec<_>>>()?;
    records.sort_by_key(|record| record.partition);
    Ok(records)
}

pub fn numbers(records: &[Record]) -> Vec<i64> {
    records.iter().map(Record::number).collect()
}
