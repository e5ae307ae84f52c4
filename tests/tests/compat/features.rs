//! A release's transactions, compacted topics, groups, streams and video open whole, from its directory and its backup.
//!
//! `scripts/fill.txt` writes the data. The release then opens each archive itself and runs the other scripts, and
//! later versions must give the same responses.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::tiering::EARLIEST_LOCAL;
use millrace_tests::cluster::{Clock, Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, free_port, metrics, proc, repo_root, require};
use millrace_tests::raw::FetchPart;
use millrace_tests::raw::aws::AwsPort;
use millrace_tests::raw::registry::RegistryPort;
use serde_json::json;

use super::data::same;
use super::node::{Node, TIMEOUT};
use super::steps::{RECORDED_AT_MS, Steps};
use super::{Lines, archive, check_list, fixtures, recording};
use crate::link_kafka::link::Link;

/// By the broker's clock, the data is always opened this long after its recording began. Nothing has expired by then.
const AGE_SECONDS: i64 = 300;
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

#[test]
fn the_directory_and_the_backup_open_whole() -> Result<()> {
    require::loopback_only();
    if let Some(file) = recording("features.tsv")? {
        record(&file, &file.with_file_name("backup.tsv"))?;
    }
    let mut metric_names = Lines::new();
    for file in [fixtures("features.tsv")?, fixtures("backup.tsv")?].concat() {
        eprintln!("opening {}", file.display());
        let (mut steps, broker) = open(&file)?;
        for row in fs::read_to_string(&file)?.lines() {
            let (line, recorded) = row.split_once('\t').context("a row has no tab")?;
            let current = steps.run(line)?;
            ensure!(
                same(&serde_json::from_str(recorded)?, &current),
                "{line}\nrecorded: {recorded}\ncurrent:  {current}"
            );
        }
        let page = metrics(steps.node.http_port)?;
        metric_names.extend(page.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(String::from));
        broker.stop()?;
    }
    check_list("feature-metrics.txt", &metric_names)
}

#[test]
fn lease_tables_and_mappings_wait_for_their_level_after_an_upgrade() -> Result<()> {
    require::loopback_only();
    let mut steps = prepare(AGE_SECONDS)?;
    archive::unpack(&repo_root().join("tests/compat/8babb661/features.tar.zst"), steps.node.dir())?;
    steps.node.spec = steps.node.spec.set("aws.lambda.endpoint", "http://127.0.0.1:1").expect_log("mapping fails");
    let broker = steps.node.start()?;
    let mut aws = AwsPort::open(steps.aws_port)?;
    let shards = |aws: &mut AwsPort| aws.call("Kinesis_20131202.ListShards", &json!({"StreamName": "clicks"}));
    let before = shards(&mut aws)?;

    for refused in [aws.create_lease_table("application"), aws.create_mapping("clicks")] {
        assert!(refused.is_err_and(|error| error.to_string().contains("need millrace.version at level 14")));
    }
    assert_eq!(steps.node.connect()?.update_feature("millrace.version", 14)?.0, 0);
    aws.create_lease_table("application")?;
    aws.create_mapping("clicks")?;

    assert_eq!(shards(&mut aws)?, before, "an existing stream keeps its sequence numbers");
    broker.stop().map(drop)
}

#[test]
fn the_registry_waits_for_its_level_after_an_upgrade_and_is_in_backups() -> Result<()> {
    require::loopback_only();
    let mut steps = prepare(AGE_SECONDS)?;
    archive::unpack(&repo_root().join("tests/compat/8babb661/features.tar.zst"), steps.node.dir())?;
    let port = free_port()?;
    steps.node.spec = steps.node.spec.set("schema.registry.listeners", &format!("127.0.0.1:{port}"));
    let broker = steps.node.start()?;
    let mut conn = steps.node.connect()?;
    let mut registry = RegistryPort::open(port)?;

    let refused = registry.register("clicks-value", &json!("int")).unwrap_err().to_string();
    assert!(refused.contains("need millrace.version at level 16"), "{refused}");
    assert!(set_topic_config(&mut conn, "clicks", "confluent.value.schema.validation", "true").is_err());
    assert_eq!(conn.update_feature("millrace.version", 16)?.0, 0);
    assert_eq!(registry.register("clicks-value", &json!("int"))?, 1);

    steps.node.cli("backup create upgraded")?;
    broker.stop()?;
    fs::remove_dir_all(steps.node.dir().join("data"))?;
    steps.node.cli("backup restore upgraded data")?;

    let broker = steps.node.start()?;
    let mut registry = RegistryPort::open(port)?;
    assert_eq!(registry.schema(1)?, r#""int""#);
    assert_eq!(registry.register("clicks-value", &json!("long"))?, 2);
    broker.stop().map(drop)
}

#[test]
fn links_wait_for_their_level_after_an_upgrade_and_copy_old_data() -> Result<()> {
    require::loopback_only();
    let steps = prepare(AGE_SECONDS)?;
    archive::unpack(&repo_root().join("tests/compat/8babb661/features.tar.zst"), steps.node.dir())?;
    let broker = steps.node.start()?;
    let mut other = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    other.create_topic("new", 1, 1, &[])?;

    let create = format!("link create other --source {} --topics new", other.bootstrap());
    let refused = steps.node.cli(&create).unwrap_err().to_string();
    assert!(refused.contains("need millrace.version at level 17"), "{refused}");

    // A source needs no level.
    let link = Link::create(&other, &steps.node.spec.addr(), &["--exclude-topics", "new"])?;
    link.run(&["promote", "--yes", "--topics", "clicks"])?;
    link.run(&["verify"])?;

    assert_eq!(steps.node.connect()?.update_feature("millrace.version", 17)?.0, 0);
    steps.node.cli(&create)?;
    steps.node.cli("link promote other --yes")?;
    broker.stop().map(drop)
}

#[test]
fn topics_of_the_previous_release_can_be_tiered_after_the_upgrade() -> Result<()> {
    require::loopback_only();
    let mut steps = prepare(AGE_SECONDS)?;
    archive::unpack(&repo_root().join("tests/compat/8babb661/features.tar.zst"), steps.node.dir())?;
    let bucket = format!("file://{}", steps.node.dir().join("bucket").display());
    steps.node.spec = (steps.node.spec.set("remote.log.storage.system.enable", "true"))
        .set("rsm.config.url", &bucket)
        .set("remote.log.manager.task.interval.ms", "100");
    let broker = steps.node.start()?;
    let mut conn = steps.node.connect()?;
    let part = FetchPart { topic: "clicks", partition: 0, offset: 0, max_bytes: 1 << 20 };
    let before = conn.fetch(&part, 0)?;
    assert!(!before.records.is_empty());

    assert!(set_topic_config(&mut conn, "clicks", "remote.storage.enable", "true").is_err());
    assert_eq!(conn.update_feature("millrace.version", 15)?.0, 0);
    proc::wait_for("the claim", TIMEOUT, || {
        Ok(set_topic_config(&mut conn, "clicks", "remote.storage.enable", "true").ok())
    })?;
    set_topic_config(&mut conn, "clicks", "local.retention.ms", "1")?;
    proc::wait_for("the eviction", TIMEOUT, || {
        Ok((conn.query_offset("clicks", 0, EARLIEST_LOCAL)?.offset == before.high_watermark).then_some(()))
    })?;

    assert_eq!(conn.fetch(&part, 5_000)?.records, before.records);
    broker.stop().map(drop)
}

fn record(directory: &Path, backup: &Path) -> Result<()> {
    let mut steps = prepare(0)?;
    let broker = steps.node.start()?;
    run_script(&mut steps, "fill")?;
    broker.kill9()?;
    archive::pack(steps.node.dir(), "data", &directory.with_extension("tar.zst"))?;
    archive::pack(steps.node.dir(), "backup", &backup.with_extension("tar.zst"))?;

    let (mut steps, _broker) = open(backup)?;
    fs::write(backup, run_script(&mut steps, "read")?)?;
    let (mut steps, _broker) = open(directory)?;
    Ok(fs::write(directory, run_script(&mut steps, "resume")? + &run_script(&mut steps, "read")?)?)
}

/// Returns a row with each step and its response.
fn run_script(steps: &mut Steps, name: &str) -> Result<String> {
    let script = fs::read_to_string(repo_root().join(format!("tests/tests/compat/scripts/{name}.txt")))?;
    let lines = script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Ok(format!("{line}\t{}\n", steps.run(line)?))).collect()
}

fn open(recording: &Path) -> Result<(Steps, Broker)> {
    let steps = prepare(AGE_SECONDS)?;
    archive::unpack(&recording.with_extension("tar.zst"), steps.node.dir())?;
    if steps.node.dir().join("backup").exists() {
        steps.node.cli("backup restore backup data")?;
    }
    let broker = steps.node.start()?;
    Ok((steps, broker))
}

fn prepare(age_seconds: i64) -> Result<Steps> {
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
