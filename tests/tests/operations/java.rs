//! Kafka's Java producer across leader failovers. The benchmark row `cluster-gap-java` measures how long it waits.

use millrace_tests::cluster::{Cluster, Plan, java_producer};
use millrace_tests::harness::{Peer, kafka_jars};

use super::TOPIC;

#[test]
fn a_java_producer_writes_each_record_once_across_leader_kills() -> anyhow::Result<()> {
    kafka_jars()?;
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    cluster.create_topic(TOPIC, 1, 3, &[])?;
    java_producer::kill_leaders(&mut cluster, TOPIC, 3)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
