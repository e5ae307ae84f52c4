//! Disks, files and buckets that fail.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::{BreakableDisk, Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Batch, FetchPart, ProducePart, fill, push_keyed_record, sample_batch};

use super::scrape::Scrape;
use super::timeline::MINUTE;
use super::{TIMEOUT, Timeline, configure, create_on, monitored, single_node, write};
use crate::damage::flip;
use crate::damage::ledger::wait_ingested;
use crate::metrics::now_ms;

const FREE: &str = "millrace_disk_free_bytes";
const FULL: &str = "millrace_disk_full";
const OFFLINE: [&str; 2] = ["millrace_offline_log_dirs", "millrace_offline_replicas"];
const FAULT: &str = "millrace_storage_fault";
const BUCKET_FAILURES: &str = "millrace_bucket_failures";
const UPLOAD_LAG: &str = "millrace_tiered_upload_lag_seconds";

pub fn a_disk_fills_and_fails(timeline: &mut Timeline) -> Result<()> {
    let home = tempfile::tempdir()?;
    let disk = BreakableDisk::mount(&home.path().join("breakable"), 2048)?;
    let mut cluster = monitored(single_node().ramdisk(2048))?.prepare()?;
    let dirs = format!("{},{}/data", cluster.spec(1).data_dir().display(), disk.path().display());
    configure(&mut cluster, "log.dirs", &dirs)?;
    cluster.start_node(1)?;
    cluster.create_topic("orders", 2, 1, &[])?;

    let free = |it: &Scrape| it.sum_where(FREE, "breakable") / it.sum_where("millrace_disk_bytes", "breakable");
    let mut fillers = Vec::new();
    let mut leave_free = |percent: u64| {
        fillers.push(disk.leave_free(percent)?);
        Scrape::when(&cluster, |scrape| free(scrape) * 100.0 < percent as f64 + 2.0)
    };

    let shrinking = [leave_free(45)?, leave_free(35)?];
    timeline.hold(&shrinking[0], 10).healthy();
    timeline.stretch(&[FREE], &shrinking, 120 * MINUTE, 70).fires(&["DiskFullWithinADay"]).silent(&["DiskFilling"]);
    timeline.hold(&leave_free(12)?, 10).fires(&["DiskFilling"]).silent(&["DiskFull"]);
    leave_free(1)?;
    timeline.hold(&Scrape::with(&cluster, &[FULL])?, 1).fires(&["DiskFull"]);

    drop(fillers);
    timeline.hold(&Scrape::when(&cluster, |scrape| scrape.sum(FULL) == 0.0 && free(scrape) > 0.5)?, 3).healthy();

    // A directory that fails to open.
    let current = disk.path().join("data/store/db/CURRENT");
    cluster.stop(1)?;
    let intact = fs::read(&current)?;
    fs::remove_file(&current)?;
    cluster.start_node(1)?;
    timeline.hold(&Scrape::with(&cluster, &OFFLINE)?, 10).fires(&["OfflineLogDirs", "OfflineReplicas"]);

    fs::write(current, intact)?;
    cluster.restart(1)?;
    for partition in 0..2 {
        cluster.wait("a leader", TIMEOUT, |cluster| {
            Ok((cluster.connect_long_timeout(1)?.list_offset("orders", partition, -1)?.0 == 0).then_some(()))
        })?;
    }
    timeline.hold(&Scrape::without(&cluster, &OFFLINE)?, 1).healthy();

    disk.fail()?;
    let batch = &sample_batch(100, 100);
    for partition in 0..2 {
        // The broker detects the failure on a write, which may get no response.
        let _ = cluster.connect(1)?.produce(&ProducePart { topic: "orders", partition, batch }, -1);
    }
    let failed = Scrape::with(&cluster, &OFFLINE)?;
    timeline.hold(&failed, 10).fires(&["OfflineLogDirs", "OfflineReplicas"]);
    Ok(())
}

fn large_batch(key: &str, seed: u64) -> Vec<u8> {
    let mut value = vec![0; 500_000];
    fill(&mut value, seed);
    let mut payload = Vec::new();
    push_keyed_record(&mut payload, 0, Some(key.as_bytes()), &value);
    Batch { payload, ..Batch::of_values([&b""[..]], now_ms() - 3_600_000) }.encode()
}

pub fn files_are_damaged(timeline: &mut Timeline) -> Result<()> {
    const TOPICS: [&str; 2] = ["replicated", "compacted"];
    const SYMPTOMS: [&str; 2] = ["millrace_storage_repaired_batches_total", "millrace_cleaner_failing_partitions"];

    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("memory.limit", "67108864")
        .set("log.cleaner.enable", "false")
        .set("log.cleaner.backoff.ms", "500");
    let mut cluster = Cluster::start(&monitored(plan)?)?;
    create_on(&mut cluster, "replicated", &[&[1, 2]], &[])?;
    create_on(&mut cluster, "compacted", &[&[1]], &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")])?;
    for number in 1..=13 {
        for topic in TOPICS {
            write(&cluster, topic, &large_batch(&format!("{topic}-key-{number:02}"), number))?;
        }
    }
    wait_ingested(&mut cluster, 1)?;
    timeline.hold(&Scrape::without(&cluster, &SYMPTOMS)?, 5).healthy();

    cluster.wait_in_sync("replicated", TIMEOUT)?;
    cluster.stop(2)?;
    fs::remove_file(cluster.spec(2).data_dir().join("store/db/CURRENT"))?;
    cluster.start_node(2)?;
    timeline.hold(&Scrape::with(&cluster, &[FAULT])?, 1).fires(&["StorageSetAside"]).silent(&["StorageDamaged"]);

    cluster.wait_in_sync("replicated", TIMEOUT)?;
    cluster.stop(1)?;
    for topic in TOPICS {
        flip(&cluster.spec(1).data_dir().join("store/db"), "sst", format!("{topic}-key-02").as_bytes())?;
    }
    configure(&mut cluster, "log.cleaner.enable", "true")?;
    cluster.start_node(1)?;
    let damaged = Scrape::when(&cluster, |scrape| {
        scrape.sum_where(FAULT, "compacted-0") > 0.0 && SYMPTOMS.iter().all(|name| scrape.sum(name) > 0.0)
    })?;
    timeline.hold(&damaged, 20).fires(&["StorageDamaged", "StorageRepaired", "CompactionFailing"]);
    Ok(())
}

pub fn a_bucket_fails_and_uploads_fall_behind(timeline: &mut Timeline) -> Result<()> {
    let home = tempfile::tempdir()?;
    let bucket = home.path().join("bucket");
    let moved = home.path().join("moved");
    let plan = single_node()
        .set("remote.log.storage.system.enable", "true")
        .set("rsm.config.url", &format!("file://{}", bucket.display()))
        .set("remote.log.manager.task.interval.ms", "200");
    let mut cluster = Cluster::start(&monitored(plan)?)?;
    let batch = sample_batch(20_000, 20_000);
    cluster.create_topic("orders", 1, 1, &[("remote.storage.enable", "true"), ("local.retention.ms", "0")])?;
    write(&cluster, "orders", &batch)?;
    cluster.wait_evicted("orders", 0, TIMEOUT)?;
    timeline.hold(&Scrape::without(&cluster, &[BUCKET_FAILURES])?, 5).healthy();

    cluster.pause(1)?;
    fs::rename(&bucket, &moved)?;
    fs::write(&bucket, "")?;
    cluster.resume(1)?;
    write(&cluster, "orders", &batch)?;
    cluster
        .connect_long_timeout(1)?
        .fetch(&FetchPart { topic: "orders", partition: 0, offset: 0, max_bytes: 1 }, 500)?;
    let failing = Scrape::when(&cluster, |scrape| {
        ["upload", "read"].iter().all(|activity| scrape.sum_where(BUCKET_FAILURES, activity) > 0.0)
    })?;
    timeline.hold(&failing, 20).fires(&["UploadsStalled", "BucketFailing"]);

    cluster.kill9(1)?;
    fs::remove_file(&bucket)?;
    fs::rename(&moved, &bucket)?;
    configure(&mut cluster, "remote.log.manager.copy.max.bytes.per.second", "1")?;
    cluster.start_node(1)?;
    Scrape::when(&cluster, |scrape| write(&cluster, "orders", &batch).is_ok() && scrape.sum(UPLOAD_LAG) > 1.0)?;
    Scrape::without(&cluster, &[BUCKET_FAILURES])?;
    let behind = Scrape::aging(&cluster, UPLOAD_LAG)?;
    timeline.hold(&behind[0], 5).healthy();
    timeline.extrapolate(UPLOAD_LAG, &behind, 90).fires(&["UploadsStalled"]).silent(&["BucketFailing"]);
    Ok(())
}
