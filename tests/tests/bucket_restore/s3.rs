//! A restore from an S3 server.

use std::process::Command;

use anyhow::{Result, ensure};
use millrace_tests::cluster::tiering::{BUCKET, S3Bucket};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, conda_package, program, require};

use super::{EARLIEST_LOCAL, EVICTED, TIERED, TIMEOUT, append, destroy, wait_for_offset};
use crate::compaction::read_committed;

const TOPIC: &str = "orders";

#[test]
fn records_and_offsets_come_back_from_s3() -> Result<()> {
    conda_package("seaweedfs")?;
    require::loopback_only();
    let bucket = S3Bucket::start(Dir::temp()?)?;
    let plan = bucket.configure(Plan::combined(Peer::Millrace, 1)).set("remote.log.manager.task.interval.ms", "200");
    let mut cluster = Cluster::start(&plan.set("offsets.topic.num.partitions", "1"))?;
    cluster.create_topic(TOPIC, 1, 1, &[TIERED, EVICTED])?;
    append(&mut cluster, TOPIC)?;
    cluster.wait("a commit", TIMEOUT, |cluster| {
        let mut conn = cluster.connect_long_timeout(1)?;
        Ok((conn.coordinator("g").is_ok() && conn.commit("g", TOPIC, 1)? == 0).then_some(()))
    })?;

    // The first may have begun before the commit, and the third begins once the second is written.
    let whole_snapshots = || {
        let puts = bucket.proxy.requests().into_iter().filter(|request| request.method == "PUT");
        puts.filter(|put| put.target.contains("/snapshots/") && !put.target.contains("partial")).count()
    };
    let earlier = whole_snapshots();
    cluster.wait("whole snapshots", TIMEOUT, |_| Ok((whole_snapshots() >= earlier + 3).then_some(())))?;
    destroy(&mut cluster)?;

    let restored = Command::new(program("millrace"))
        .env_clear()
        .envs([("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy")])
        .args(["backup", "restore", &format!("s3://{BUCKET}/cluster")])
        .arg(cluster.spec(1).data_dir())
        .args(["--s3-endpoint", &bucket.proxy.url, "--yes"])
        .output()?;
    ensure!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));

    cluster.start_node(1)?;
    assert_eq!(append(&mut cluster, TOPIC)?, 1);
    wait_for_offset(&mut cluster, TOPIC, EARLIEST_LOCAL, 2)?;
    assert_eq!(read_committed(&cluster, TOPIC, 0)?.len(), 2);
    cluster.wait("the committed offset", TIMEOUT, |cluster| {
        Ok((cluster.connect_long_timeout(1)?.committed("g", TOPIC, 0)? == (0, 1)).then_some(()))
    })
}
