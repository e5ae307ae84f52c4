//! A `message.max.bytes` that is meant for producers does not limit the coordinators.

use std::time::Duration;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use crate::transactions;

const TIMEOUT: Duration = Duration::from_secs(60);
const LIMIT_BYTES: usize = 200;

fn start(nodes: i32) -> Result<Cluster> {
    let plan = Plan::combined(Peer::Millrace, nodes)
        .set("message.max.bytes", &LIMIT_BYTES.to_string())
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("t", 2, nodes as i16, &[])?;
    Ok(cluster)
}

fn consumer(cluster: &Cluster, protocol: &str) -> Result<BaseConsumer> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", protocol).set("group.protocol", protocol);
    Ok(config.set("enable.auto.commit", "false").create()?)
}

#[test]
fn members_join_and_their_large_commits_survive_a_coordinator_crash() -> Result<()> {
    const PROTOCOLS: [&str; 2] = ["classic", "consumer"];
    let mut cluster = start(3)?;
    let mut offsets = TopicPartitionList::new();
    for (partition, metadata) in [(0, "small".to_owned()), (1, "m".repeat(20 * LIMIT_BYTES))] {
        let mut entry = offsets.add_partition("t", partition);
        entry.set_offset(Offset::Offset(7))?;
        entry.set_metadata(metadata);
    }

    for protocol in PROTOCOLS {
        let member = consumer(&cluster, protocol)?;
        member.subscribe(&["t"])?;
        cluster.wait("an assignment", TIMEOUT, |_| {
            drop(member.poll(Duration::from_millis(10)));
            Ok((member.assignment()?.count() == 2).then_some(()))
        })?;
        member.commit(&offsets, CommitMode::Sync)?;
    }

    let coordinator = cluster.on_any_broker(|conn| conn.coordinator("classic"))?;
    cluster.kill9(coordinator)?;
    for protocol in PROTOCOLS {
        let mut wanted = TopicPartitionList::new();
        wanted.add_partition_range("t", 0, 1);
        assert_eq!(consumer(&cluster, protocol)?.committed_offsets(wanted, TIMEOUT)?, offsets, "{protocol}");
    }
    Ok(())
}

#[test]
fn a_long_transactional_id_commits_while_a_large_record_is_refused() -> Result<()> {
    let mut cluster = start(1)?;
    let transactional = transactions::producer(&cluster, &"i".repeat(2 * LIMIT_BYTES), "60000")?;
    transactions::commit(&transactional, "a")?;
    transactions::expect(&mut cluster, &["a"])?;

    let refused = transactions::commit(&transactional, &"k".repeat(LIMIT_BYTES)).unwrap_err().to_string();
    assert!(refused.contains("Message size too large"), "{refused}");
    Ok(())
}
