//! `topic describe` and the metrics show how far a restore reaches.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::{free_port, metrics};
use millrace_tests::raw::{ProducePart, sample_batch};
use serde_json::{Value, json};

use super::{Bucket, EVICTED, TIERED, TIMEOUT, append, destroy, run, succeed, wait_for_log};
use crate::compaction::read_committed;
use crate::tiering::fixture::{files_with, label, write};

fn describe(cluster: &Cluster, topic: &str) -> Result<Value> {
    let (_, out, _) = run(&["-b", &cluster.bootstrap(), "topic", "describe", topic, "-o", "json"])?;
    Ok(serde_json::from_str::<Value>(&out)?[0].take())
}

fn wait_for_end(cluster: &mut Cluster, topic: &str) -> Result<u64> {
    cluster.wait("a restorable end", TIMEOUT, |cluster| {
        Ok(describe(cluster, topic)?["partitions"][0]["restorable_end"].as_u64())
    })
}

#[test]
fn a_restore_has_the_records_that_were_shown_as_restorable() -> Result<()> {
    const ENDS: [(&str, u64); 2] = [("current", 2), ("delayed", 1)];
    let bucket = Bucket::new()?;
    let http = free_port()?;
    let plan = bucket.plan(1).set("http.listeners", &format!("127.0.0.1:{http}"));
    let mut old = bucket.start(&plan.set("metrics.level", "PER_TOPIC_PER_PARTITION"))?;

    old.create_topic("local", 1, 1, &[])?;
    for (topic, _) in ENDS {
        old.create_topic(topic, 1, 1, &[TIERED])?;
        append(&mut old, topic)?;
        old.wait_uploaded(topic, 0, TIMEOUT)?;
    }
    succeed(&old, &["topic", "alter", "delayed", "-c", "remote.log.copy.disable=true"])?;
    for topic in ["local", "current", "delayed"] {
        append(&mut old, topic)?;
    }
    old.wait_uploaded("current", 0, TIMEOUT)?;
    bucket.wait_for_whole_snapshot(&mut old)?;

    let page = metrics(http)?;
    assert!(!page.contains("restorable_end_offset{topic=\"local\""));
    assert_eq!(describe(&old, "local")?.get("restorable_ms"), None);
    for (topic, end) in ENDS {
        assert_eq!(wait_for_end(&mut old, topic)?, end);
        assert!(page.contains(&format!("restorable_end_offset{{topic=\"{topic}\",partition=\"0\"}} {end}\n")));
    }

    destroy(&mut old)?;
    let (mut new, _) = bucket.restore(&bucket.plan(1), &[])?;
    for (topic, end) in ENDS {
        append(&mut new, topic)?;
        assert_eq!(read_committed(&new, topic, 0)?.len() as u64, end + 1);
    }
    Ok(())
}

#[test]
fn a_cluster_that_has_lost_the_bucket_shows_nothing_as_restorable() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    old.create_topic("orders", 1, 1, &[TIERED])?;
    assert_eq!(wait_for_end(&mut old, "orders")?, 0);

    assert_eq!(bucket.try_restore(bucket.scratch("new"), &["--yes"])?.0, 0);
    wait_for_log(&mut old, "failed to upload to the bucket: another cluster was restored")?;
    assert_eq!(describe(&old, "orders")?.get("restorable_ms"), None);
    Ok(())
}

#[test]
fn a_partition_with_lost_objects_has_no_restorable_end() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut cluster = bucket.start(&bucket.plan(1))?;
    cluster.create_topic("orders", 1, 1, &[TIERED, EVICTED])?;
    append(&mut cluster, "orders")?;
    cluster.wait_evicted("orders", 0, TIMEOUT)?;
    wait_for_end(&mut cluster, "orders")?;

    fs::rename(bucket.path().join("data"), bucket.path().join("lost"))?;
    wait_for_log(&mut cluster, "the damage begins at offset 0")?;
    assert_eq!(describe(&cluster, "orders")?["partitions"][0].get("restorable_end"), None);
    Ok(())
}

#[test]
fn a_restore_lists_a_truncated_or_missing_chunk_and_a_partition_that_cannot_start_without_it() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    old.create_topic("orders", 1, 1, &[])?;
    // The last batch fills the first round, so all records are in one chunk.
    write(&old, "orders", 0..3_500)?;
    let part = ProducePart { topic: "orders", partition: 0, batch: &sample_batch(900_000, 100_000) };
    assert_eq!(old.connect_long_timeout(1)?.produce(&part, -1)?.error, 0);
    succeed(&old, &["topic", "alter", "orders", "-c", "remote.storage.enable=true"])?;
    old.wait_uploaded("orders", 0, TIMEOUT)?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let chunk = files_with(&bucket.path(), &label(0)).remove(0);
    for size in [Some(chunk.metadata()?.len() - 1), Some(1_000), Some(0), None] {
        match size {
            Some(size) => fs::File::options().write(true).open(&chunk)?.set_len(size)?,
            None => fs::remove_file(&chunk)?,
        }

        let (_, out, _) = bucket.try_restore(bucket.scratch(&format!("new-{size:?}")), &["--yes", "-o", "json"])?;
        let report = serde_json::from_str::<Value>(&out)?["bucket"].take();
        assert!(report["missing_records"].to_string().contains("orders-0 between offsets 0 and 35"), "{report}");
        assert_eq!(report["unreadable_partitions"], json!(["orders-0"]));
    }
    Ok(())
}
