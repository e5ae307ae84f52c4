//! Batches from old producers: without offset deltas, and without timestamps.

use std::time::Duration;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, require};
use millrace_tests::raw::{Batch, push_record};

const TIMEOUT: Duration = Duration::from_secs(60);
const NO_TIMESTAMP: i64 = -1;
const EARLIEST: i64 = -2;

#[test]
fn a_batch_that_is_recompressed_gets_consecutive_offsets() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1))?;
    cluster.create_topic("t", 1, 1, &[("compression.type", "zstd")])?;
    let mut batch = Batch { count: 3, ..Batch::of_values([], 1_000) };
    for value in [b"a", b"b", b"c"].iter() {
        push_record(&mut batch.payload, 0, *value);
    }
    cluster.connect(1)?.produce_all("t", &[(0, &batch.encode())], -1)?;
    let mut kcat = require::command("kcat");
    // Cargo's library path points to the tests' own librdkafka.
    kcat.env_remove("LD_LIBRARY_PATH").args(["-b", &cluster.bootstrap(), "-C", "-t", "t", "-e", "-f", "%o=%s "]);
    assert_eq!(String::from_utf8(kcat.output()?.stdout)?, "0=a 1=b 2=c ");
    Ok(())
}

#[test]
fn batches_without_timestamps_expire() -> Result<()> {
    let plan = Plan::combined(Peer::from_env(), 1).set("log.retention.check.interval.ms", "100");
    let mut cluster = Cluster::start(&plan.set("log.initial.task.delay.ms", "0"))?;
    cluster.create_topic("t", 1, 1, &[("retention.ms", "1000")])?;
    let (mut conn, batch) = (cluster.connect(1)?, Batch::of_values([&b"ageless"[..]], NO_TIMESTAMP).encode());
    let began = std::time::Instant::now();
    (0..5).try_for_each(|_| conn.produce_all("t", &[(0, &batch)], -1).map(drop))?;
    cluster.wait("retention", TIMEOUT, |_| Ok((conn.list_offset("t", 0, EARLIEST)?.1 == 5).then_some(())))?;
    assert!(began.elapsed() >= Duration::from_secs(1));
    Ok(())
}
