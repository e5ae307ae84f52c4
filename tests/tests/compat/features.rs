//! A release's transactions, compacted topics, groups, streams and video open whole, from its directory and its backup.
//!
//! `scripts/fill.txt` writes the data. The release then opens each archive itself and runs the other scripts, and
//! later versions must give the same responses.

use std::fs;
use std::path::Path;

use anyhow::Result;
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::tiering::EARLIEST_LOCAL;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, free_port, metrics, proc, repo_root, require};
use millrace_tests::raw::FetchPart;
use millrace_tests::raw::aws::AwsPort;
use millrace_tests::raw::registry::RegistryPort;
use serde_json::json;

use super::node::TIMEOUT;
use super::scripts::{AGE_SECONDS, prepare, replay, run_script};
use super::steps::Steps;
use super::{Lines, archive, check_list, fixtures, recording};
use crate::link_kafka::link::Link;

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
        replay(&mut steps, &file)?;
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
fn the_commands_find_the_upgrade_steps_that_apply() -> Result<()> {
    require::loopback_only();
    let steps = prepare(AGE_SECONDS)?;
    archive::unpack(&repo_root().join("tests/compat/8babb661/features.tar.zst"), steps.node.dir())?;
    let broker = steps.node.start()?;

    steps.node.cli("configuration create old -c log.retention.size=1")?;
    steps.node.cli("configuration create overridden -c log.retention.size=1 -c log.retention.bytes=-1")?;

    let expected = [
        "old:1 sets log.retention.size",
        "below millrace.version 22, readers of streams",
        "Firehose skips",
        "millrace.version is 9",
    ];
    for line in ["millrace cluster upgrade --dry-run", "millrace doctor"] {
        let output = String::from_utf8(steps.node.command(line).output()?.stdout)?;
        assert!(expected.iter().all(|part| output.contains(part)), "{output}");
        assert!(
            ["overridden", "release 0.1.0", "ClusterAction", "bucket", "promotion", "acks=1"]
                .iter()
                .all(|part| !output.contains(part)),
            "{output}"
        );
    }

    let refused = steps.node.command("millrace cluster upgrade millrace.version=999 --dry-run").output()?;
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8(refused.stderr)?.contains("Firehose skips"));

    steps.node.cli("cluster upgrade --yes")?;
    assert_eq!(steps.node.run("millrace cluster upgrade --dry-run")?, "the features already have these levels\n");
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

fn open(recording: &Path) -> Result<(Steps, Broker)> {
    let steps = prepare(AGE_SECONDS)?;
    archive::unpack(&recording.with_extension("tar.zst"), steps.node.dir())?;
    if steps.node.dir().join("backup").exists() {
        steps.node.cli("backup restore backup data")?;
    }
    let broker = steps.node.start()?;
    Ok((steps, broker))
}
