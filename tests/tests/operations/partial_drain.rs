//! A drain moves what it can copy, and names the rest.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::{attempt, create_on, run, wait_for_output, write_backlog};

#[test]
fn an_offline_partition_stops_no_other() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 4, 1))?;
    for (topic, replicas) in [("a", &[4][..]), ("events", &[4, 1]), ("orders", &[3, 2]), ("z", &[3])] {
        create_on(&mut cluster, topic, replicas)?;
    }
    cluster.kill9(3)?;
    cluster.kill9(4)?;
    wait_for_output(&mut cluster, "cluster status", "2 offline")?;

    run(&cluster, "broker drain 4 --no-wait")?;
    run(&cluster, "broker drain 3 --no-wait")?;
    wait_for_output(
        &mut cluster,
        "operation describe 2",
        "z-0; start the brokers that `millrace doctor` names, or delete",
    )?;
    wait_for_output(&mut cluster, "operation describe 1", "a-0; start the brokers")?;
    for topic in ["events", "orders"] {
        let isr = &cluster.connect(1)?.partitions(topic)?[0].isr;
        assert!(isr.contains(&1) && isr.contains(&2), "{topic}: {isr:?}");
    }
    assert!(run(&cluster, "rebalance plan")?.contains("`millrace broker drain 4` moves them"));

    cluster.start_node(3)?;
    wait_for_output(&mut cluster, "operation describe 2 -o json", r#""state": "done""#)?;
    assert_ne!(cluster.leader("z", 0)?, 3);

    run(&cluster, "topic delete a --yes")?;
    wait_for_output(&mut cluster, "operation describe 1 -o json", r#""state": "done""#).map(drop)
}

#[test]
fn a_partition_without_a_target_stops_no_other() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, "everywhere", &[1, 2, 3])?;
    create_on(&mut cluster, "orders", &[1, 3])?;
    cluster.kill9(3)?;
    wait_for_output(&mut cluster, "cluster status", "2 under-replicated")?;

    let (code, output) = attempt(&cluster, 1, "broker drain 3")?;
    assert!(code == 1 && output.contains("everywhere-0"), "{output}");
    assert!(cluster.connect(1)?.partitions("orders")?[0].isr.contains(&2), "{output}");
    Ok(())
}

#[test]
fn a_drain_waits_for_no_operation_that_waits_for_its_broker() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, "events", &[1])?;
    create_on(&mut cluster, "orders", &[1, 3])?;
    run(&cluster, "reassign start events 0 --replicas 3 --paused")?;
    cluster.kill9(3)?;
    wait_for_output(&mut cluster, "cluster status", "1 under-replicated")?;

    run(&cluster, "operation resume 1")?;
    run(&cluster, "configuration create c -c num.partitions=2")?;
    run(&cluster, "configuration apply c --no-wait")?;
    run(&cluster, "broker drain 3 --no-wait")?;
    wait_for_output(&mut cluster, "operation describe 3 -o json", r#""state": "done""#)?;
    assert!(attempt(&cluster, 1, "operation describe 1")?.1.contains("broker 3 is down and has a drain"));
    Ok(())
}

#[test]
fn an_offline_partition_stops_no_rebalance() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, "a", &[3])?;
    create_on(&mut cluster, "orders", &[1, 3])?;
    cluster.kill9(3)?;
    wait_for_output(&mut cluster, "cluster status", "1 offline")?;

    run(&cluster, "broker remove 3 --yes")?;
    run(&cluster, "rebalance apply --at-once 1 --no-wait")?;
    wait_for_output(&mut cluster, "operation describe 1", "a-0; start the brokers")?;
    assert!(cluster.connect(1)?.partitions("orders")?[0].isr.contains(&2));
    Ok(())
}

#[test]
fn a_replica_that_cannot_catch_up_stops_no_drain() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 3, 1))?;
    create_on(&mut cluster, "slow", &[1, 2])?;
    create_on(&mut cluster, "orders", &[1, 3])?;
    run(&cluster, "config set topic slow follower.replication.throttled.replicas=* min.insync.replicas=1")?;
    run(&cluster, "config set cluster follower.replication.throttled.rate=100")?;
    cluster.stop(2)?;
    write_backlog(&cluster, "slow")?;
    cluster.start_node(2)?;
    cluster.kill9(3)?;
    wait_for_output(&mut cluster, "cluster status", "2 under-replicated")?;

    run(&cluster, "broker drain 3 --no-wait")?;
    wait_for_output(&mut cluster, "operation describe 1 -o json", r#""state": "done""#)?;
    assert!(cluster.connect(1)?.partitions("orders")?[0].isr.contains(&2));
    Ok(())
}
