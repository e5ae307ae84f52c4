//! Drains, undrains and rebalances end with even leaders, without the periodic leader election.

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use serde_json::Value;

use super::{TIMEOUT, TOPIC, millrace};

/// Starts nodes 1 to 3 of a plan that also has broker 4.
pub fn start_without_broker_4(plan: Plan) -> anyhow::Result<Cluster> {
    let mut cluster = plan.set("auto.leader.rebalance.enable", "false").broker(4).prepare()?;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    Ok(cluster)
}

/// Waits until brokers 1 to 4 lead this many partitions.
pub fn wait_for_leaders(cluster: &mut Cluster, expected: [u64; 4]) -> anyhow::Result<()> {
    let mut leaders = Vec::new();
    let waited = cluster.wait(&format!("the leaders {expected:?}"), TIMEOUT, |cluster| {
        let brokers: Vec<Value> = serde_json::from_str(&millrace(cluster, &["broker", "list", "-o", "json"])?)?;
        leaders = brokers.iter().filter_map(|broker| broker["leaders"].as_u64()).collect();
        Ok((leaders == expected).then_some(()))
    });
    waited.map_err(|error| error.context(format!("the leaders are {leaders:?}")))
}

#[test]
fn every_move_of_replicas_ends_with_even_leaders() -> anyhow::Result<()> {
    let mut cluster =
        start_without_broker_4(Plan::combined(Peer::Millrace, 3).set("offsets.topic.num.partitions", "12"))?;
    cluster.create_topic(TOPIC, 12, 3, &[])?;
    millrace(&cluster, &["group", "reset-offsets", "g", "--topic", TOPIC, "--to-earliest", "--yes"])?;
    cluster.start_node(4)?;
    cluster.wait_formed(TIMEOUT)?;

    millrace(&cluster, &["broker", "drain", "3"])?;
    wait_for_leaders(&mut cluster, [8, 8, 0, 8])?;
    millrace(&cluster, &["broker", "undrain", "3"])?;
    wait_for_leaders(&mut cluster, [6, 6, 6, 6])?;

    // After a restart, the assignment is even but broker 4 leads nothing.
    cluster.restart(4)?;
    for topic in [TOPIC, "__consumer_offsets"] {
        cluster.wait_in_sync(topic, TIMEOUT)?;
    }
    millrace(&cluster, &["rebalance", "apply"])?;
    wait_for_leaders(&mut cluster, [6, 6, 6, 6])
}
