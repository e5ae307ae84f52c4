//! Uploads, snapshots and erasure continue with a slow link, a wrong clock or one broker's wrong bucket.

use std::fs;
use std::time::UNIX_EPOCH;

use anyhow::Result;
use millrace_tests::cluster::Plan;
use millrace_tests::cluster::failover::lead;
use millrace_tests::harness::{Dir, Peer};
use serde_json::{Value, json};

use super::fixture::{
    COPIED, EVICTED, TIMEOUT, TOPIC, check, configure, confirm, delete_records, files, label, set_on, single_node,
    start, start_with, url, wait_erased, wait_swept, write,
};
use millrace_tests::cluster::tiering::LATEST_TIERED;

#[test]
fn a_backlog_is_committed_in_parts_and_delays_no_other_topic() -> Result<()> {
    let settings =
        [("remote.log.manager.copy.max.bytes.per.second", "2000000"), ("remote.log.erasure.deadline.ms", "86400000")];
    let (_bucket, mut cluster) = start_with(single_node(), &settings)?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    cluster.create_topic("quiet", 1, 1, &COPIED)?;
    write(&cluster, TOPIC, 0..60_000)?;
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true"])?;

    write(&cluster, "quiet", 0..20)?;
    cluster.wait_uploaded("quiet", 0, TIMEOUT)?;
    let uploaded = cluster.wait("a commit", TIMEOUT, |cluster| {
        Ok(Some(cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset).filter(|offset| *offset > 0))
    })?;
    assert!(uploaded < 59_999);
    Ok(())
}

#[test]
fn a_clock_that_was_ahead_does_not_postpone_the_erasure() -> Result<()> {
    let (bucket, mut cluster) = start(single_node().clocks())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    for first in [0, 10] {
        write(&cluster, TOPIC, first..first + 10)?;
    }
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    cluster.set_clock(1, 30 * 86_400)?;
    wait_swept(&mut cluster, &bucket)?;

    cluster.stop(1)?;
    cluster.reset_clocks()?;
    cluster.start_node(1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    delete_records(&cluster, TOPIC, 10)?;
    wait_erased(&mut cluster, &bucket, &label(5))?;
    check(&cluster, TOPIC, 10..20)
}

#[test]
fn snapshots_and_sweeps_continue_while_the_first_broker_cannot_use_the_bucket() -> Result<()> {
    let wrong = Dir::temp()?;
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create_topic(TOPIC, 1, 2, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    set_on(&mut cluster, 1, "rsm.config.url", &url(&wrong))?;
    cluster.restart(1)?;
    wait_swept(&mut cluster, &bucket)?;
    assert!(files(wrong.path()).is_empty());
    check(&cluster, TOPIC, 0..100)
}

#[test]
fn a_broker_that_cannot_upload_does_not_hold_back_the_restore_point() -> Result<()> {
    let wrong = Dir::temp()?;
    let plan = Plan::split(Peer::Millrace, 2, 1);
    let (bucket, mut cluster) = start_with(plan, &[("remote.log.erasure.deadline.ms", "86400000")])?;
    cluster.create_topic(TOPIC, 1, 2, &COPIED)?;
    // `lead` elects the preferred replicas of all topics.
    lead(&mut cluster, TOPIC, 2)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;
    set_on(&mut cluster, 1, "rsm.config.url", &url(&wrong))?;
    cluster.restart(1)?;

    cluster.create_topic("stuck", 1, 2, &COPIED)?;
    lead(&mut cluster, "stuck", 1)?;
    write(&cluster, "stuck", 0..1)?;
    write(&cluster, TOPIC, 100..200)?;
    let restore = ["backup", "restore", &url(&bucket), wrong.path().to_str().unwrap(), "--dry-run", "-o", "json"];
    cluster.wait("a whole snapshot that lacks only that broker's records", TIMEOUT, |cluster| {
        let report = serde_json::from_str::<Value>(&confirm(cluster, &restore)?)?["bucket"].take();
        Ok((report["partial"] == false && report["incomplete_partitions"] == json!(["stuck-0"])).then_some(()))
    })
}

#[test]
fn a_sweep_keeps_the_files_of_other_programs() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    let paths = ["data/reports/issue #12.txt", "snapshots/db#2.img", "data/log#3"].map(|name| bucket.path().join(name));
    for path in &paths {
        fs::create_dir_all(path.parent().unwrap())?;
        fs::File::create(path)?.set_modified(UNIX_EPOCH)?;
    }

    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..1)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    delete_records(&cluster, TOPIC, 1)?;
    wait_erased(&mut cluster, &bucket, &label(0))?;
    assert!(paths.iter().all(|path| path.exists()));
    Ok(())
}

mod full {
    use super::*;

    #[test]
    fn a_backlog_that_takes_several_generations_is_uploaded() -> Result<()> {
        let settings =
            [("remote.log.manager.copy.max.bytes.per.second", "3000000"), ("remote.log.erasure.deadline.ms", "64000")];
        let (_bucket, mut cluster) = start_with(Plan::split(Peer::Millrace, 2, 1), &settings)?;
        cluster.create_topic(TOPIC, 1, 2, &[])?;
        lead(&mut cluster, TOPIC, 2)?;
        write(&cluster, TOPIC, 0..50_000)?;

        configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.ms=1"])?;
        cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
        check(&cluster, TOPIC, 0..50_000)
    }
}
