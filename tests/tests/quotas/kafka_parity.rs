//! Millrace and Apache Kafka send the same responses to clients that exceed a quota.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use millrace_tests::harness::{Peer, proc};

use super::{BATCH_BYTES, GREEDY, QUOTA_EXCEEDED, TIMEOUT, assert_throttled, connect, create, read, set, start, write};

fn exceed_quotas(peer: Peer) -> anyhow::Result<()> {
    const BYTES_PER_SECOND: f64 = 50.0;
    const MUTATIONS_PER_SECOND: f64 = 0.002;
    const PARTITIONS: i32 = 24;
    let broker = start(peer)?;
    let quotas = format!(
        "producer_byte_rate={BYTES_PER_SECOND},consumer_byte_rate={BYTES_PER_SECOND},\
         controller_mutation_rate={MUTATIONS_PER_SECOND}"
    );
    set(&broker, "--entity-type clients --entity-name greedy", &quotas)?;
    // Kafka applies a quota after it has responded. Until then, this client's batches go to the log unthrottled.
    let mut muted = connect(&broker, GREEDY)?;
    let throttle_ms = proc::wait_for("the quota", TIMEOUT, || Ok(Some(write(&mut muted)?).filter(|ms| *ms > 0)))?;
    assert_throttled("produce", throttle_ms, BATCH_BYTES as f64, BYTES_PER_SECOND);

    // Only the throttled connection is muted.
    let metadata = MetadataRequest::default().with_topics(Some(Vec::new()));
    connect(&broker, GREEDY)?.request(9, &metadata)?;
    muted.stream().set_read_timeout(Some(Duration::from_millis(500)))?;
    assert!(muted.request(9, &metadata).is_err(), "the broker read from a throttled connection");

    // Kafka withholds the response that exceeds the quota, and Millrace the next one. `read` checks that it is empty.
    let mut consumer = connect(&broker, GREEDY)?;
    let throttle_ms =
        proc::wait_for("a throttled fetch", TIMEOUT, || Ok(Some(read(&mut consumer)?.1).filter(|ms| *ms > 0)))?;
    assert_throttled("fetch", throttle_ms, BATCH_BYTES as f64, BYTES_PER_SECOND);

    // The request that exhausts the quota succeeds, and the next one is rejected (KIP-599).
    let mut admin = connect(&broker, GREEDY)?;
    assert_eq!(create(&mut admin, 7, "first", PARTITIONS)?, (0, 0));
    let (error, throttle_ms) = create(&mut admin, 7, "second", 1)?;
    assert_eq!(error, QUOTA_EXCEEDED);
    assert_throttled("CreateTopics", throttle_ms, PARTITIONS.into(), MUTATIONS_PER_SECOND);
    // Versions before 6 lack that error, so they are only throttled.
    let (error, throttle_ms) = create(&mut connect(&broker, GREEDY)?, 5, "second", 6)?;
    assert_eq!(error, 0);
    assert_throttled("CreateTopics v5", throttle_ms, (PARTITIONS + 6).into(), MUTATIONS_PER_SECOND);
    assert_eq!(create(&mut connect(&broker, "other")?, 7, "third", PARTITIONS)?, (0, 0));
    broker.kill9()
}

#[test]
fn millrace_throttles_by_the_excess_over_the_rate() -> anyhow::Result<()> {
    exceed_quotas(Peer::Millrace)
}

mod full {
    use super::*;

    #[test]
    fn kafka_throttles_by_the_excess_over_the_rate() -> anyhow::Result<()> {
        exceed_quotas(Peer::Kafka)
    }
}
