//! An idempotent producer has several batches in flight. If one is rejected, later ones must not be appended before it.

use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::{Batch, Conn, ProducePart, producer_fields};

use super::TOPIC;

/// Arbitrary.
const PRODUCER: i64 = 7000;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

/// librdkafka would infer the first batch's success from the second's. Apache Kafka 4.3.1 accepts the second batch.
#[test]
fn batches_after_a_rejected_one_get_its_error() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::from_env())?.set("auto.create.topics.enable", "false");
    let broker = Broker::start(&spec)?;
    let mut conn = Conn::open(spec.port)?;
    let batch = |sequence| {
        let mut batch = Batch::of_values([&b"value"[..]], 0).encode();
        producer_fields(&mut batch, PRODUCER, 0, sequence);
        batch
    };
    let send = |conn: &mut Conn, sequence: i32| {
        let response = conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch(sequence) }, -1)?;
        anyhow::Ok((response.error, response.base_offset))
    };
    // Rejected because the broker does not know the topic yet.
    assert_eq!(send(&mut conn, 0)?, (UNKNOWN_TOPIC_OR_PARTITION, -1));
    Conn::open(spec.port)?.create_and_wait(TOPIC, 1, &[])?;
    assert_eq!(send(&mut conn, 1)?, (UNKNOWN_TOPIC_OR_PARTITION, -1));
    assert_eq!(send(&mut conn, 2)?, (UNKNOWN_TOPIC_OR_PARTITION, -1));
    for sequence in 0..3 {
        assert_eq!(send(&mut conn, sequence)?, (0, i64::from(sequence)));
    }
    broker.stop().map(|_| ())
}
