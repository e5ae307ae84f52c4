//! Adds, drains and removes a broker under load.

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC, millrace};

const NEW: i32 = 4;
const PARTITIONS: i32 = 6;

/// The replicas of partition 0 and all brokers that have a replica of the topic.
fn placed(cluster: &Cluster) -> anyhow::Result<(Vec<i32>, Vec<i32>)> {
    let views = cluster.leaders(TOPIC)?;
    let mut all: Vec<i32> = views.iter().flat_map(|view| view.replicas.clone()).collect();
    all.sort_unstable();
    all.dedup();
    Ok((views[0].replicas.clone(), all))
}

#[test]
fn a_broker_joins_is_drained_and_leaves() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3).broker(NEW);
    let mut cluster = plan.prepare()?;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, PARTITIONS, 3, &[])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 200)?;
    cluster.start_node(NEW)?;
    // Move replicas to it, one partition at a time.
    for partition in 0..PARTITIONS {
        let with_new = format!("{NEW},{},{}", 1 + partition % 3, 1 + (partition + 1) % 3);
        millrace(&cluster, &["reassign", "start", TOPIC, &partition.to_string(), "--replicas", &with_new])?;
    }
    assert!(cluster.on_any_broker(|conn| conn.reassigning())?.is_empty(), "the command must wait for the reassignment");
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(placed(&cluster)?, (vec![NEW, 1, 2], vec![1, 2, 3, NEW]));
    producer.wait_for_acks(&mut cluster, 200)?;
    // A reassignment to a stopped broker cannot finish. It is listed and can be cancelled.
    let before = placed(&cluster)?.0;
    cluster.stop(3)?;
    assert_eq!(cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&[4, 1, 3])))?, 0);
    let moving = millrace(&cluster, &["reassign", "status"])?;
    assert!(moving.contains(TOPIC), "{moving}");
    millrace(&cluster, &["reassign", "cancel", TOPIC])?;
    assert!(cluster.on_any_broker(|conn| conn.reassigning())?.is_empty());
    assert_eq!(placed(&cluster)?.0, before);
    cluster.start_node(3)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    // The command returns once the other brokers hold all replicas.
    millrace(&cluster, &["broker", "drain", &NEW.to_string()])?;
    assert_eq!(placed(&cluster)?.1, vec![1, 2, 3]);
    cluster.stop(NEW)?;
    millrace(&cluster, &["broker", "remove", &NEW.to_string(), "--yes"])?;
    let described = millrace(&cluster, &["cluster", "describe"])?;
    assert!(!described.contains(&cluster.addr(NEW).to_string()), "{described}");
    producer.wait_for_acks(&mut cluster, 200)?;
    let count = producer.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
