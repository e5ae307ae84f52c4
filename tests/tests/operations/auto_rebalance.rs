//! With `auto.rebalance.enable`, the cluster fills a new broker and relieves a filling disk.

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, sample_batch};
use serde_json::Value;

use super::even_leaders::{start_without_broker_4, wait_for_leaders};
use super::{TIMEOUT, TOPIC, millrace};

const MIB: u64 = 1 << 20;

fn json(cluster: &Cluster, line: &str) -> anyhow::Result<Value> {
    let args: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    Ok(serde_json::from_str(&millrace(cluster, &args)?)?)
}

/// Waits until `operation list` has exactly these states, and returns the last operation.
fn wait_for_operations(cluster: &mut Cluster, states: &[&str]) -> anyhow::Result<Value> {
    let mut operations = Value::Null;
    let waited = cluster.wait(&format!("the operations {states:?}"), TIMEOUT, |cluster| {
        operations = json(cluster, "operation list")?;
        let found = operations.as_array().into_iter().flatten().map(|operation| &operation["state"]);
        Ok(found.eq(states).then(|| operations[states.len() - 1].clone()))
    });
    waited.map_err(|error| error.context(format!("the operations are {operations}")))
}

/// Writes `batches` times 512 KiB to each partition.
fn fill(cluster: &Cluster, batches: usize) -> anyhow::Result<()> {
    let batch = sample_batch(512 << 10, 1024);
    for view in cluster.leaders(TOPIC)? {
        let mut conn = cluster.connect_long_timeout(view.leader)?;
        for _ in 0..batches {
            assert_eq!(conn.produce(&ProducePart { topic: TOPIC, partition: view.index, batch: &batch }, -1)?.error, 0);
        }
    }
    Ok(())
}

#[test]
fn a_new_broker_is_filled_by_a_throttled_operation_that_can_be_cancelled() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3)
        .set("auto.rebalance.delay.ms", "1000")
        .set("auto.rebalance.disk.percent", "100")
        .set("auto.rebalance.throttled.rate", "1000");
    let mut cluster = start_without_broker_4(plan)?;
    cluster.create_topic(TOPIC, 12, 2, &[])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    fill(&cluster, 6)?;

    json(&cluster, "config set cluster auto.rebalance.enable=true")?;
    cluster.start_node(4)?;
    assert_eq!(wait_for_operations(&mut cluster, &["running"])?["requester"], "auto.rebalance.enable");
    cluster.wait("the throttle", TIMEOUT, |cluster| {
        let rate = json(cluster, "config get broker 4 follower.replication.throttled.rate");
        Ok(rate.is_ok_and(|rate| rate[0]["value"] == "1000").then_some(()))
    })?;

    json(&cluster, "operation cancel 1")?;
    let cancelled = wait_for_operations(&mut cluster, &["cancelled"])?;

    // The backoff is in the metadata, so a controller failover does not end it.
    let controller = cluster.active_controller()?;
    cluster.kill9(controller)?;
    cluster.start_node(controller)?;
    cluster.wait_controller_reachable(TIMEOUT)?;
    json(&cluster, "config set cluster auto.rebalance.backoff.ms=5000 auto.rebalance.throttled.rate=100MB")?;
    let done = wait_for_operations(&mut cluster, &["cancelled", "done"])?;
    assert!(done["created_ms"].as_i64() >= cancelled["ended_ms"].as_i64().map(|ms| ms + 5000), "{cancelled} {done}");

    wait_for_leaders(&mut cluster, [3, 3, 3, 3])?;
    assert_eq!(cluster.leaders(TOPIC)?.iter().filter(|view| view.replicas.contains(&4)).count(), 6);
    Ok(())
}

#[test]
fn replicas_leave_a_filling_disk() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 2)
        .set("auto.rebalance.delay.ms", "1000")
        .set("log.dir.max.bytes", &(2048 * MIB).to_string())
        .set_on(2, "log.dir.max.bytes", &(512 * MIB).to_string());
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 4, 1, &[])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    fill(&cluster, 1)?;

    // Another program's file. Its blocks are reserved, not written.
    let foreign = std::fs::File::create(cluster.spec(2).data_dir().join("foreign"))?;
    rustix::fs::fallocate(&foreign, rustix::fs::FallocateFlags::empty(), 0, 200 * MIB)?;
    json(&cluster, "config set cluster auto.rebalance.enable=true auto.rebalance.disk.percent=35")?;

    wait_for_operations(&mut cluster, &["done"])?;
    cluster.wait("all replicas on broker 1", TIMEOUT, |cluster| {
        Ok(cluster.leaders(TOPIC)?.iter().all(|view| view.replicas == [1]).then_some(()))
    })
}
