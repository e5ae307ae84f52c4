//! Records that the bucket has lost stay on all disks until they are uploaded again.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::tiering::EARLIEST_LOCAL;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer};

use super::fixture::{
    COPIED, EVICTED, TIMEOUT, TOPIC, check, configure, delete_records, files, files_with, label, single_node, start,
    start_with, wait_logged, write,
};

#[test]
fn a_sweep_finds_a_missing_chunk_and_the_leader_uploads_it_again() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    // A backlog is uploaded in chunks, which no refresh reads.
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    write(&cluster, TOPIC, 0..15_000)?;
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.bytes=14000000"])?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    let text = label(9_000);
    files_with(bucket.path(), &text).iter().try_for_each(fs::remove_file)?;
    wait_logged(&mut cluster, "the bucket lacks the object")?;

    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..15_000)
}

#[test]
fn an_eviction_finds_the_chunks_that_were_lost_since_the_last_sweep() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1);
    let (bucket, mut cluster) = start_with(plan, &[("remote.log.erasure.deadline.ms", "86400000")])?;
    cluster.create_topic(TOPIC, 1, 2, &[])?;
    write(&cluster, TOPIC, 0..24_000)?;
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true"])?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    // No chunk has more than 9,000 records.
    let [missing, truncated, zeroed] =
        [0, 9_500, 19_000].map(|number| files_with(bucket.path(), &label(number)).remove(0));
    fs::remove_file(missing)?;
    fs::File::options().write(true).open(truncated)?.set_len(1_000)?;
    fs::write(&zeroed, vec![0; zeroed.metadata()?.len() as usize])?;

    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    assert!(!files_with(bucket.path(), &label(0)).is_empty());
    check(&cluster, TOPIC, 0..24_000)
}

#[test]
fn a_reassignment_finds_a_chunk_that_was_lost_since_the_last_sweep() -> Result<()> {
    // With the limit, the leader has evicted records, so the new replica cannot copy its log.
    for (limit, evicted) in [("local.retention.bytes=-2", 0), ("local.retention.bytes=14000000", 1)] {
        let plan = Plan::split(Peer::Millrace, 2, 1);
        let (bucket, mut cluster) = start_with(plan, &[("remote.log.erasure.deadline.ms", "86400000")])?;
        cluster.create_topic(TOPIC, 1, 1, &[])?;
        write(&cluster, TOPIC, 0..15_000)?;
        configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", limit])?;
        cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;
        cluster.wait("the eviction", TIMEOUT, |cluster| {
            Ok((cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset >= evicted).then_some(()))
        })?;

        files_with(bucket.path(), &label(9_000)).iter().try_for_each(fs::remove_file)?;
        let target = 3 - cluster.leader(TOPIC, 0)?;
        assert_eq!(cluster.connect(1)?.reassign(TOPIC, 0, Some(&[target]))?, 0);
        cluster.wait("the reassignment and the repair", TIMEOUT, |cluster| {
            let is_moved = cluster.leaders(TOPIC)?[0].replicas == [target];
            Ok((is_moved && !files_with(bucket.path(), &label(9_000)).is_empty()).then_some(()))
        })?;
        check(&cluster, TOPIC, 0..15_000)?;
    }
    Ok(())
}

#[test]
fn a_follower_keeps_the_records_of_a_lost_manifest_across_its_restart() -> Result<()> {
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create_topic(TOPIC, 1, 2, &EVICTED)?;
    cluster.create_topic("clock", 1, 2, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    for id in [1, 2] {
        cluster
            .wait("an eviction", TIMEOUT, |cluster| Ok((cluster.connect(id)?.log_bytes(TOPIC)? == 0).then_some(())))?;
    }
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=-2"])?;
    write(&cluster, TOPIC, 100..200)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    cluster.stop(2)?;
    cluster.stop(1)?;
    fs::remove_dir_all(bucket.path().join("data"))?;
    cluster.start_node(1)?;
    wait_logged(&mut cluster, "failed to upload to the bucket: the bucket lacks the object")?;
    cluster.start_node(2)?;
    cluster.wait_in_sync("clock", TIMEOUT)?;

    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    for number in 0..2 {
        write(&cluster, "clock", number..number + 1)?;
        cluster
            .wait("an eviction", TIMEOUT, |cluster| Ok((cluster.connect(2)?.log_bytes("clock")? == 0).then_some(())))?;
    }
    assert!(cluster.connect(2)?.log_bytes(TOPIC)? > 100_000);

    lead(&mut cluster, TOPIC, 2)?;
    delete_records(&cluster, TOPIC, 100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 100..200)
}

#[test]
fn an_emptied_bucket_is_noticed_before_the_next_sweep() -> Result<()> {
    let (bucket, mut cluster) = start_with(single_node(), &[("remote.log.erasure.deadline.ms", "86400000")])?;
    cluster.create_topic(TOPIC, 1, 1, &COPIED)?;
    write(&cluster, TOPIC, 0..50)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    fs::rename(bucket.path().join("data"), bucket.path().join("lost"))?;
    wait_logged(&mut cluster, "the damage begins at offset 0 and ends before 50")?;
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..50)
}

#[test]
fn truncated_objects_are_uploaded_again() -> Result<()> {
    let (bucket, mut cluster) = start_with(single_node(), &[("remote.log.erasure.deadline.ms", "86400000")])?;
    cluster.create_topic(TOPIC, 1, 1, &COPIED)?;
    write(&cluster, TOPIC, 0..50)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    for path in files(&bucket.path().join("data")) {
        fs::write(path, "")?;
    }
    wait_logged(&mut cluster, "the damage begins at offset 0 and ends before 50")?;
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..50)
}

/// Only the stopped broker 2 has the first records, because broker 1 has evicted them and the bucket has lost them.
fn with_last_copy_on_follower() -> Result<(Dir, Cluster)> {
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create_topic(TOPIC, 1, 2, &[])?;
    lead(&mut cluster, TOPIC, 1)?;
    write(&cluster, TOPIC, 0..10_000)?;
    cluster.stop(2)?;
    write(&cluster, TOPIC, 10_000..10_100)?;
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    files_with(bucket.path(), &label(0)).iter().try_for_each(fs::remove_file)?;
    wait_logged(&mut cluster, "the damage begins at offset 0")?;
    Ok((bucket, cluster))
}

#[test]
fn neither_a_catch_up_nor_a_reassignment_discards_the_last_copy() -> Result<()> {
    let (_bucket, mut cluster) = with_last_copy_on_follower()?;
    assert_eq!(cluster.connect(1)?.reassign(TOPIC, 0, Some(&[1]))?, 0);
    assert_eq!(cluster.connect(1)?.reassigning()?.len(), 1);

    cluster.start_node(2)?;
    wait_logged(&mut cluster, "may have the last copy of offsets 0 to")?;
    assert!(cluster.connect(2)?.log_bytes(TOPIC)? > 10_000_000);

    delete_records(&cluster, TOPIC, 10_100)?;
    cluster.wait("the reassignment", TIMEOUT, |cluster| Ok((cluster.leaders(TOPIC)?[0].replicas == [1]).then_some(())))
}
