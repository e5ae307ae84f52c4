//! Turning tiered storage on and off.

use anyhow::Result;
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::tiering::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED};

use super::fixture::{COPIED, EVICTED, TIMEOUT, TOPIC, check, configure, files_with, label, single_node, start, write};

const INVALID_CONFIG: i16 = 40;

fn set(cluster: &Cluster, name: &'static str, value: &'static str) -> Result<()> {
    set_topic_config(&mut cluster.connect(1)?, TOPIC, name, value)
}

#[test]
fn a_cluster_without_a_bucket_refuses_tiered_topics() -> Result<()> {
    let cluster = Cluster::start(&single_node())?;
    assert_eq!(cluster.connect(1)?.create_topic(TOPIC, 1, &COPIED)?, INVALID_CONFIG);
    Ok(())
}

#[test]
fn turning_it_off_and_on_leaves_no_hole() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    cluster.create_topic("clock", 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;

    set(&cluster, "remote.storage.enable", "true")?;
    set(&cluster, "local.retention.ms", "1")?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    // Without uploads, the bucket still serves its records.
    set(&cluster, "local.retention.ms", "-2")?;
    set(&cluster, "remote.log.copy.disable", "true")?;
    write(&cluster, TOPIC, 100..200)?;
    write(&cluster, "clock", 0..1)?;
    cluster.wait_evicted("clock", 0, TIMEOUT)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset, 99);
    check(&cluster, TOPIC, 0..200)?;

    assert!(set(&cluster, "remote.storage.enable", "false").is_err());
    set(&cluster, "remote.log.delete.on.disable", "true")?;
    set(&cluster, "remote.storage.enable", "false")?;
    cluster.wait("the bucket to lose the topic", TIMEOUT, |_| {
        Ok(files_with(bucket.path(), &label(99)).is_empty().then_some(()))
    })?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST)?.offset, 100);
    write(&cluster, TOPIC, 200..300)?;

    set(&cluster, "remote.log.copy.disable", "false")?;
    set(&cluster, "remote.storage.enable", "true")?;
    set(&cluster, "local.retention.ms", "1")?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 300);
    check(&cluster, TOPIC, 100..300)
}

#[test]
fn a_deadline_of_a_few_upload_intervals_stops_the_start() -> Result<()> {
    let (_bucket, mut cluster) = start(single_node())?;
    cluster.stop(1)?;
    *cluster.spec_mut(1)? = cluster.spec(1).clone().set("remote.log.erasure.deadline.ms", "6399");

    let log = cluster.start_failing(1, TIMEOUT)?;
    assert!(log.contains("raise it to 6400"), "{log}");
    Ok(())
}

#[test]
fn uploads_wait_for_their_rate_until_it_is_raised() -> Result<()> {
    const RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    write(&cluster, TOPIC, 0..20_000)?;

    // The first of three objects uses the rate of several minutes.
    configure(&cluster, &["set", "cluster", &format!("{RATE}=20000")])?;
    set(&cluster, "remote.storage.enable", "true")?;
    cluster
        .wait("the first object", TIMEOUT, |_| Ok((!files_with(bucket.path(), &label(0)).is_empty()).then_some(())))?;
    write(&cluster, TOPIC, 20_000..21_000)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset, -1);

    configure(&cluster, &["set", "cluster", &format!("{RATE}=1000000000")])?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)
}

#[test]
fn the_copy_lag_keeps_the_newest_records_out_of_the_bucket() -> Result<()> {
    let (_bucket, mut cluster) = start(single_node())?;
    let lag = [("remote.copy.lag.ms", "3600000"), ("remote.copy.lag.bytes", "1000000")];
    cluster.create_topic(TOPIC, 1, 1, &[COPIED[0], lag[0], lag[1]])?;
    write(&cluster, TOPIC, 0..3_000)?;

    // About 990 records have that size, and a batch has at most 50.
    let uploaded = cluster.wait("the older records", TIMEOUT, |cluster| {
        Ok(Some(cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset).filter(|last| *last >= 1_900))
    })?;
    assert!(uploaded < 2_020, "{uploaded}");

    set(&cluster, "remote.copy.lag.ms", "1")?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)
}
