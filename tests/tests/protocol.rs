//! Details of Kafka's behaviour that the conformance run cannot see, because they concern when something happens.

use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeProducersRequest, FetchRequest, TopicName};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Batch, records, sample_batch};

const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_fetch_does_not_wait_for_bytes_that_its_limits_exclude() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1))?;
    cluster.create_topic("t", 1, 1, &[])?;
    let (mut conn, batch) = (cluster.connect(1)?, sample_batch(930, 930));
    (0..10).try_for_each(|_| conn.produce_all("t", &[(0, &batch)], -1).map(drop))?;
    for (partition_limit, request_limit) in [(2_500, i32::MAX), (1 << 20, 2_500)] {
        let partition = FetchPartition::default().with_partition_max_bytes(partition_limit);
        let topic = FetchTopic::default().with_topic(TopicName("t".into())).with_partitions(vec![partition]);
        // A wait would outlast the connection's timeout.
        let request = FetchRequest::default().with_max_wait_ms(i32::MAX).with_min_bytes(2_500);
        let response = conn.request(12, &request.with_max_bytes(request_limit).with_topics(vec![topic]))?;
        assert_eq!(records(response.responses[0].partitions[0].records.as_deref().unwrap())?.len(), 2);
    }
    Ok(())
}

#[test]
fn retention_starts_after_log_initial_task_delay_ms() -> Result<()> {
    let plan = Plan::combined(Peer::from_env(), 1).set("log.retention.check.interval.ms", "100");
    let mut cluster = Cluster::start(&plan.set("log.initial.task.delay.ms", "0"))?;
    cluster.create_topic("t", 1, 1, &[])?;
    let mut conn = cluster.connect(1)?;
    conn.produce_all("t", &[(0, &Batch::of_values([&b"from 1970"[..]], 1).encode())], -1)?;
    cluster.wait("retention before the default delay", TIMEOUT, |_| {
        Ok((conn.list_offset("t", 0, -2)?.1 == 1).then_some(()))
    })
}

#[test]
fn producers_expire_before_log_initial_task_delay_ms() -> Result<()> {
    let plan = Plan::combined(Peer::from_env(), 1)
        .set("log.initial.task.delay.ms", "3600000")
        .set("producer.id.expiration.check.interval.ms", "100")
        .set("producer.id.expiration.ms", "500");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("t", 1, 1, &[])?;
    let mut conn = cluster.connect(1)?;
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let batch = Batch { producer_id: 7, producer_epoch: 0, sequence: 0, ..Batch::of_values([&b"v"[..]], now_ms) };
    assert_eq!(conn.produce_all("t", &[(0, &batch.encode())], -1)?[0].1.error, 0);

    let topic = TopicRequest::default().with_name(TopicName("t".into())).with_partition_indexes(vec![0]);
    let describe = DescribeProducersRequest::default().with_topics(vec![topic]);
    cluster.wait("the producer to expire", TIMEOUT, |_| {
        let partition = conn.request(0, &describe)?.topics.remove(0).partitions.remove(0);
        Ok((partition.error_code == 0 && partition.active_producers.is_empty()).then_some(()))
    })
}
