//! Runs the files of `scripts/` on a node with a fixed clock, and compares a release's responses with the current ones.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Clock;
use millrace_tests::harness::{free_port, repo_root};

use super::data::same;
use super::node::Node;
use super::steps::{RECORDED_AT_MS, Steps};

/// By the broker's clock, the data is always opened this long after its recording began. Nothing has expired by then.
pub const AGE_SECONDS: i64 = 300;
const VIDEO_KEYS: &str = "key-1=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n";
const SETTINGS: &[(&str, &str)] = &[
    ("group.consumer.max.session.timeout.ms", "3600000"),
    ("group.consumer.session.timeout.ms", "3600000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.max.session.timeout.ms", "3600000"),
    ("group.streams.session.timeout.ms", "3600000"),
    ("log.cleaner.backoff.ms", "100"),
    ("memory.limit", "67108864"),
    ("offsets.topic.num.partitions", "2"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
];

pub fn prepare(age_seconds: i64) -> Result<Steps> {
    let mut node = Node::new(SETTINGS)?;
    let clock = Clock::new(node.dir())?;
    clock.set(RECORDED_AT_MS / 1000 + age_seconds - UNIX_EPOCH.elapsed()?.as_secs() as i64)?;
    node.spec.env.extend(clock.env());

    let keys = node.dir().join("video.keys");
    fs::write(&keys, VIDEO_KEYS)?;
    fs::set_permissions(&keys, Permissions::from_mode(0o600))?;
    let aws_port = free_port()?;
    // Without SASL and an authorizer, the AWS listener needs no access keys.
    let secured = ["listeners", "sasl.enabled.mechanisms", "authorizer.class.name", "super.users"];
    node.spec.settings.retain(|(key, _)| !secured.contains(&key.as_str()));
    node.spec = node
        .spec
        .set("aws.listeners", &format!("127.0.0.1:{aws_port}"))
        .set("aws.video.keys.location", &keys.to_string_lossy());
    Ok(Steps { node, aws_port, last: Default::default() })
}

/// Returns a row with each step and its response.
pub fn run_script(steps: &mut Steps, name: &str) -> Result<String> {
    let script = fs::read_to_string(repo_root().join(format!("tests/tests/compat/scripts/{name}.txt")))?;
    let lines = script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Ok(format!("{line}\t{}\n", steps.run(line)?))).collect()
}

/// Repeats the steps of a recording. Each response must be the recorded one.
pub fn replay(steps: &mut Steps, recording: &Path) -> Result<()> {
    for row in fs::read_to_string(recording)?.lines() {
        let (line, recorded) = row.split_once('\t').context("a row has no tab")?;
        let current = steps.run(line)?;
        ensure!(same(&serde_json::from_str(recorded)?, &current), "{line}\nrecorded: {recorded}\ncurrent:  {current}");
    }
    Ok(())
}
