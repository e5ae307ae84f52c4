//! `acks=all` with an ISR below `min.insync.replicas`. A pending write is not acknowledged, later writes are rejected,
//! and both succeed once the replica is back.
//!
//! NOT_ENOUGH_REPLICAS_AFTER_APPEND does not occur. As in Kafka, the high watermark stops while the ISR is too small
//! (KIP-966), so the pending write times out.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::calls::{PRODUCE_VERSION, produce_body, produce_response};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, ProduceResult, key, producer_fields, sample_batch};

use super::{TIMEOUT, TOPIC};

const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;
const REQUEST_TIMED_OUT: i16 = 7;
const NOT_ENOUGH_REPLICAS: i16 = 19;
/// Longer than the broker session timeout, so the follower has left the ISR by then.
const WAIT: Duration = Duration::from_secs(8);

fn produce(conn: &mut Conn, batch: &[u8]) -> anyhow::Result<ProduceResult> {
    let body = produce_body(&ProducePart { topic: TOPIC, partition: 0, batch }, -1, WAIT.as_millis() as i32);
    produce_response(&conn.call(key::PRODUCE, PRODUCE_VERSION, &body)?)
}

fn readable(conn: &mut Conn, offset: i64) -> anyhow::Result<bool> {
    let part = FetchPart { topic: TOPIC, partition: 0, offset, max_bytes: 1 << 20 };
    Ok(!conn.fetch(&part, 100)?.records.is_empty())
}

#[test]
fn nothing_is_acknowledged_without_enough_replicas() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    let assignment = vec![vec![LEADER, FOLLOWER]];
    let configs = vec![("min.insync.replicas", "2")];
    cluster.create(&NewTopic { name: TOPIC, partitions: 0, replicas: 0, assignment, configs })?;
    let mut conn = cluster.connect_long_timeout(LEADER)?;
    let (producer, epoch) = conn.init_producer_id()?;
    let mut batches = [(); 3].map(|()| sample_batch(1000, 100));
    for (batch, sequence) in batches.iter_mut().zip([0, 10, 20]) {
        producer_fields(batch, producer, epoch, sequence);
    }
    let [first, second, third] = &batches;
    let done = produce(&mut conn, first)?;
    assert_eq!((done.error, done.base_offset), (0, 0));

    cluster.pause(FOLLOWER)?;
    assert_eq!(produce(&mut conn, second)?.error, REQUEST_TIMED_OUT);
    cluster.wait("an ISR of only the leader", TIMEOUT, |cluster| {
        let view = cluster.connect(LEADER)?.partitions(TOPIC)?.swap_remove(0);
        Ok((view.isr == [LEADER]).then_some(()))
    })?;
    assert_eq!(produce(&mut conn, third)?.error, NOT_ENOUGH_REPLICAS);
    assert!(!readable(&mut conn, 10)?, "a record that is not committed was served");

    cluster.resume(FOLLOWER)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    // The retry is deduplicated and returns the original offset.
    let again = produce(&mut conn, second)?;
    assert_eq!((again.error, again.base_offset), (0, 10));
    let last = produce(&mut conn, third)?;
    assert_eq!((last.error, last.base_offset), (0, 20));
    assert!(readable(&mut conn, 29)? && !readable(&mut conn, 30)?);
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
