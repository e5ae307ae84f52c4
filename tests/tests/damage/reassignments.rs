//! Reassignments that meet a stopped broker, leader changes and restarts.

use anyhow::{Result, ensure};
use millrace_tests::cluster::Cluster;

use super::histories::{TOPIC, expect_everywhere, plan, put, start, wait_for_isr, wait_for_keys};
use super::outages::{log_end, wait_for_log_end};
use super::{TIMEOUT, succeed};

fn reassign(cluster: &Cluster, replicas: &[i32]) -> Result<()> {
    let error = cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(replicas)))?;
    ensure!(error == 0, "error {error}");
    Ok(())
}

#[test]
fn a_stopped_replica_does_not_block_the_replacement_of_another() -> Result<()> {
    let mut cluster = start(&plan(), &[2, 3], "delete", "1")?;
    put(&cluster, &[("a", Some("1"))])?;
    cluster.stop(3)?;

    reassign(&cluster, &[1, 3])?;
    wait_for_isr(&mut cluster, &[1])?;
    assert_eq!(cluster.leaders(TOPIC)?[0].replicas, [1, 3]);

    cluster.start_node(3)?;
    expect_everywhere(&mut cluster, &[("a", "1")])
}

#[test]
fn a_new_replica_of_a_compacted_topic_continues_after_a_leader_change_and_a_restart() -> Result<()> {
    const RATE: &str = "follower.replication.throttled.rate";
    let mut cluster = start(&plan().set("replica.fetch.max.bytes", "1"), &[1, 2], "compact", "1")?;
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let value = "v".repeat(100_000);
    for key in keys {
        put(&cluster, &[("deleted", (key != "h").then_some("1")), (key, Some(&value))])?;
    }
    put(&cluster, &[("h", Some(&value))])?;
    wait_for_keys(&mut cluster, &keys)?;

    succeed(&cluster, &["config", "set", "topic", TOPIC, "follower.replication.throttled.replicas=0:3"])?;
    succeed(&cluster, &["config", "set", "broker", "3", &format!("{RATE}=100")])?;
    reassign(&cluster, &[1, 2, 3])?;
    wait_for_log_end(&mut cluster, 3, 1)?;

    cluster.restart(1)?;
    cluster.restart(3)?;
    wait_for_log_end(&mut cluster, 3, 1)?;
    assert!(log_end(&cluster, 3)? < 16, "the throttle has had no effect");
    succeed(&cluster, &["config", "set", "broker", "3", &format!("{RATE}=1000000000")])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;

    assert!(!cluster.log_text(3).contains("copying the partition again"), "{}", cluster.log_text(3));
    expect_everywhere(&mut cluster, &keys.map(|key| (key, value.as_str())))
}
