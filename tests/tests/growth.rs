//! Memory and stored bytes follow the live state, not its history.

use std::time::Duration;

use anyhow::{Context, Result};
use millrace_tests::bench::growth::{OFFSETS_TOPIC, commit_all, produce_round};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Peer, free_port, proc};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_quiet_broker_compacts_committed_offsets_by_default() -> Result<()> {
    const TOPIC: (&str, i32) = ("t", 500);
    const ROUNDS: i64 = 30;
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    cluster.create_topic(TOPIC.0, TOPIC.1, 1, &[])?;
    let mut conn = cluster.connect_long_timeout(1)?;
    commit_all(&mut conn, "g", TOPIC, 1)?;
    let live = conn.log_bytes(OFFSETS_TOPIC)?;
    (2..=ROUNDS).try_for_each(|offset| commit_all(&mut conn, "g", TOPIC, offset))?;
    let is_compacted = |bytes| bytes < 2 * live + (256 << 10);
    assert!(!is_compacted(live * ROUNDS as u64));
    cluster.wait("compaction", TIMEOUT, |_| Ok(is_compacted(conn.log_bytes(OFFSETS_TOPIC)?).then_some(())))?;
    cluster.kill9(1)?;
    cluster.start_node(1)?;
    let mut conn = cluster.connect_long_timeout(1)?;
    proc::wait_for("the offset", TIMEOUT, || Ok((conn.committed("g", TOPIC.0, 499)? == (0, ROUNDS)).then_some(())))
}

mod full {
    use super::*;

    const TOPIC: (&str, i32) = ("t", 100);
    const OUT_OF_ORDER_SEQUENCE: i16 = 45;

    fn allocated_bytes(port: u16) -> Result<f64> {
        let page = millrace_tests::harness::metrics(port)?;
        let line = page.lines().find_map(|line| line.strip_prefix("millrace_memory_allocated_bytes "));
        Ok(line.context("no such metric")?.parse()?)
    }

    #[test]
    fn evicted_producers_free_their_memory_and_stay_idempotent() -> Result<()> {
        const ROUNDS: i64 = 5000;
        let http = free_port()?;
        let plan = Plan::split(Peer::Millrace, 2, 1).set("memory.limit", "67108864").set("min.insync.replicas", "1");
        let leader = 1;
        let mut cluster = Cluster::start(&plan.set_on(leader, "http.listeners", &format!("127.0.0.1:{http}")))?;
        let replicas = cluster.brokers();
        let assignment = vec![replicas.clone(); TOPIC.1 as usize];
        cluster.create(&NewTopic { name: TOPIC.0, partitions: -1, replicas: -1, assignment, configs: Vec::new() })?;
        cluster.wait_in_sync(TOPIC.0, TIMEOUT)?;
        let (mut conn, before) = (cluster.connect_long_timeout(leader)?, allocated_bytes(http)?);
        for round in 0..ROUNDS {
            assert!(produce_round(&mut conn, TOPIC, round, 0)?.iter().all(|result| result.error == 0));
        }
        // Their state alone would take 100 MB. The tail and RocksDB's caches have filled up too.
        proc::wait_for("eviction", TIMEOUT, || Ok((allocated_bytes(http)? - before < 64e6).then_some(())))?;
        let check = |cluster: &mut Cluster, id: i32| {
            cluster.wait("the leader", TIMEOUT, |cluster| {
                let results = cluster.connect(id).and_then(|mut conn| produce_round(&mut conn, TOPIC, 0, 0));
                Ok(results.is_ok_and(|results| results.iter().all(|result| result.error == 0)).then_some(()))
            })?;
            let mut conn = cluster.connect_long_timeout(id)?;
            for round in (0..ROUNDS).step_by(97) {
                let retried = produce_round(&mut conn, TOPIC, round, 0)?;
                assert!(retried.iter().all(|result| (result.error, result.base_offset) == (0, round)));
                let skipped = produce_round(&mut conn, TOPIC, round + 1, 2)?;
                assert!(skipped.iter().all(|result| result.error == OUT_OF_ORDER_SEQUENCE));
            }
            anyhow::Ok(())
        };
        check(&mut cluster, leader)?;
        cluster.kill9(leader)?;
        check(&mut cluster, replicas[1])?;
        cluster.kill9(replicas[1])?;
        cluster.start_node(leader)?;
        cluster.start_node(replicas[1])?;
        cluster.wait_in_sync(TOPIC.0, TIMEOUT)?;
        cluster.on_any_broker(|conn| conn.elect_preferred())?;
        check(&mut cluster, leader)
    }
}
