//! An operation leaves the operator's throttles as they were.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::{TIMEOUT, create_on, run, wait_for_output, write_backlog};

fn throttles(cluster: &Cluster) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for role in ["leader", "follower"] {
        found.push(run(cluster, &format!("config get broker 1 {role}.replication.throttled.rate -o json"))?);
        found.push(run(cluster, &format!("config get topic t {role}.replication.throttled.replicas -o json"))?);
    }
    Ok(found)
}

#[test]
fn they_return_after_a_drain_a_rebalance_and_a_cancellation() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 2, 1))?;
    create_on(&mut cluster, "t", &[2])?;
    write_backlog(&cluster, "t")?;

    // One rate equals that of the operations.
    run(
        &cluster,
        "config set broker 1 leader.replication.throttled.rate=25000000 follower.replication.throttled.rate=7",
    )?;
    run(
        &cluster,
        "config set topic t leader.replication.throttled.replicas=* follower.replication.throttled.replicas=0:1",
    )?;
    let before = throttles(&cluster)?;

    for line in ["broker drain 2", "broker undrain 2", "reassign start t 0 --replicas 2", "rebalance cancel"] {
        run(&cluster, line)?;
        assert_eq!(throttles(&cluster)?, before, "{line}");
    }

    for _ in 0..7 {
        write_backlog(&cluster, "t")?;
    }
    run(&cluster, "reassign start t 0 --replicas 1 --throttle 1 --no-wait")?;
    wait_for_output(&mut cluster, "config get broker 1 follower.replication.throttled.rate -o json", r#""1000000""#)?;
    cluster.kill9(101)?;
    cluster.start_node(101)?;
    cluster.wait_controller_reachable(TIMEOUT)?;
    run(&cluster, "rebalance cancel")?;
    assert_eq!(throttles(&cluster)?, before);
    Ok(())
}
