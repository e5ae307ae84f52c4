//! The bucket has lost the pages that list a partition's objects.

use std::fs;
use std::process::Command;

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::tiering::LATEST_TIERED;
use millrace_tests::harness::{Dir, program};

use super::fixture::{
    COPIED, EVICTED, TIMEOUT, TOPIC, check, configure, delete_records, files, label, single_node, start, wait_erased,
    write,
};

/// Deletes all data objects while the broker is down, so that no cache has their pages.
fn lose_objects(cluster: &mut Cluster, bucket: &Dir) -> Result<()> {
    cluster.kill9(1)?;
    fs::remove_dir_all(bucket.path().join("data"))?;
    cluster.start_node(1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

/// The highest generation that has a data object.
fn newest_generation(bucket: &Dir) -> Option<u32> {
    let folders = files(&bucket.path().join("data"))
        .into_iter()
        .filter_map(|path| path.parent()?.file_name()?.to_str().map(str::to_owned));
    folders.filter_map(|name| u32::from_str_radix(name.split_once('-')?.1, 16).ok()).max()
}

#[test]
fn a_leader_that_has_all_records_uploads_them_again() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &COPIED)?;
    write(&cluster, TOPIC, 0..10_000)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    lose_objects(&mut cluster, &bucket)?;
    write(&cluster, TOPIC, 10_000..10_100)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..10_100)
}

#[test]
fn later_records_are_erased_meanwhile_and_a_trim_resumes_the_uploads() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    cluster.create_topic("other", 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    lose_objects(&mut cluster, &bucket)?;
    write(&cluster, TOPIC, 100..200)?;
    write(&cluster, "other", 0..1)?;
    cluster.wait_evicted("other", 0, TIMEOUT)?;

    // A lost page may reference objects of the generation after its own.
    let lost = newest_generation(&bucket).unwrap();
    cluster.wait("later generations", TIMEOUT, |_| Ok((newest_generation(&bucket) > Some(lost + 1)).then_some(())))?;
    write(&cluster, "other", 1..2)?;
    cluster.wait_evicted("other", 0, TIMEOUT)?;
    delete_records(&cluster, "other", 2)?;
    wait_erased(&mut cluster, &bucket, &label(1))?;

    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset, 99);
    delete_records(&cluster, TOPIC, 100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 100..200)
}

#[test]
fn the_leader_keeps_the_only_copy_of_its_records() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    cluster.create_topic("clock", 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=-2"])?;
    write(&cluster, TOPIC, 100..200)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    lose_objects(&mut cluster, &bucket)?;
    write(&cluster, TOPIC, 200..300)?;
    for number in 0..3 {
        write(&cluster, "clock", number..number + 1)?;
        cluster.wait_evicted("clock", 0, TIMEOUT)?;
        configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    }

    delete_records(&cluster, TOPIC, 100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 100..300)
}

#[test]
fn a_trim_ends_the_failure_of_retention_before_its_next_check() -> Result<()> {
    let (bucket, mut cluster) = start(single_node().set_on(1, "log.retention.check.interval.ms", "10000"))?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED[..2])?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    lose_objects(&mut cluster, &bucket)?;
    cluster.wait("the failure", TIMEOUT, |cluster| {
        Ok(cluster.log_text(1).contains("failed to apply retention").then_some(()))
    })?;

    delete_records(&cluster, TOPIC, 100)?;
    write(&cluster, TOPIC, 100..200)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    let arguments = ["--bootstrap-server", &cluster.bootstrap(), "topic", "describe", TOPIC];
    let described = String::from_utf8(Command::new(program("millrace")).args(arguments).output()?.stdout)?;
    assert!(described.contains(TOPIC) && !described.contains("failed to"), "{described}");
    Ok(())
}
