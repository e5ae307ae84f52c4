//! What clients over their quota see, side by side with Apache Kafka: what they are told, and when they are heard again.

use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use millrace_tests::bench::load::ready_batch;
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::{Broker, Peer, Spec};
use millrace_tests::raw::Conn;

use crate::quotas::{GREEDY, MIB, TOPIC, connect, create, name, near, read, set, together};

/// MiB a second, for writers and readers.
const RATE: f64 = 2.0;
const BATCH: usize = 1 << 19;
const ROUNDS: u32 = 12;
/// Kafka counts in samples of this length, and its rate jumps by up to a quarter when one of them ends (`Rate.windowSize`).
/// Within the first one it is exact, so that each client is measured in there.
const WINDOW: Duration = Duration::from_secs(40);
/// Bytes of one answer to the reader: one more or less makes no difference.
const FETCH: i32 = 1 << 16;

/// What was measured on one broker.
#[derive(Debug)]
struct Seen {
    /// MiB a second.
    written: f64,
    read: f64,
    /// Waits that a writer was told, and how long its connection was not heard after each: the sums.
    told: Duration,
    waited: Duration,
    /// Longest time until another connection of the same client was answered meanwhile.
    other: Duration,
    /// Error and wait for topics within the quota, and for one beyond it.
    topics: [(i16, i32); 2],
}

/// Milliseconds that the writer has to wait.
fn write_one(conn: &mut Conn, batch: &[u8]) -> anyhow::Result<Duration> {
    let part = PartitionProduceData::default().with_records(Some(batch.to_vec().into()));
    let topic = TopicProduceData::default().with_name(name(TOPIC)).with_partition_data(vec![part]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let answer = conn.request(9, &request)?;
    let error = answer.responses[0].partition_responses[0].error_code;
    anyhow::ensure!(error == 0, "produce: error {error}");
    Ok(Duration::from_millis(u64::try_from(answer.throttle_time_ms)?))
}

/// How long it takes until a request without any work is answered.
fn ask(conn: &mut Conn) -> anyhow::Result<Duration> {
    let begin = Instant::now();
    conn.request(9, &MetadataRequest::default().with_topics(Some(Vec::new())))?;
    Ok(begin.elapsed())
}

fn look_at(peer: Peer) -> anyhow::Result<Seen> {
    let spec = Spec::new(peer)?.set("quota.window.num", "2");
    let broker = Broker::start(&spec.set("quota.window.size.seconds", &WINDOW.as_secs().to_string()))?;
    Conn::open(broker.port())?.create_and_wait(TOPIC, 1, &[])?;
    let rate = (RATE * MIB) as u64;
    set(&broker, "--entity-type clients --entity-name greedy", &format!("producer_byte_rate={rate}"))?;
    set(&broker, "--entity-type clients --entity-name reader", &format!("consumer_byte_rate={rate}"))?;
    set(&broker, "--entity-type clients --entity-name admin", "controller_mutation_rate=2")?;

    // Before the large batches are there, which a reader gets whole.
    write_one(&mut connect(&broker, "filler")?, &ready_batch(FETCH as usize, 1 << 10))?;
    let mut reader = connect(&broker, "reader")?;
    // Newcomers have something saved up.
    wait_for("a reader over its quota", WINDOW, || {
        Ok(read(&mut reader, Duration::from_millis(100), FETCH)?.1.then_some(()))
    })?;
    let (read, starved) = read(&mut reader, Duration::from_secs(8), FETCH)?;
    anyhow::ensure!(starved, "a consumer over its quota gets nothing");

    let (mut greedy, mut other) = (connect(&broker, GREEDY)?, connect(&broker, GREEDY)?);
    let batch = ready_batch(BATCH, 1 << 10);
    wait_for("a writer over its quota", WINDOW, || Ok((!write_one(&mut greedy, &batch)?.is_zero()).then_some(())))?;
    ask(&mut greedy)?;
    let (mut told, mut waited, mut longest) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
    let begin = Instant::now();
    for _ in 0..ROUNDS {
        told += write_one(&mut greedy, &batch)?;
        let answered = Instant::now();
        longest = longest.max(ask(&mut other)?);
        ask(&mut greedy)?;
        waited += answered.elapsed();
    }
    let written = f64::from(ROUNDS) * batch.len() as f64 / MIB / begin.elapsed().as_secs_f64();

    let mut admin = connect(&broker, "admin")?;
    let topics = [create(&mut admin, 7, "first", 24)?, create(&mut admin, 7, "second", 1)?];
    broker.kill9()?;
    Ok(Seen { written, read, told, waited, other: longest, topics })
}

#[test]
fn clients_are_told_and_held_as_by_kafka() -> anyhow::Result<()> {
    let _together = together();
    let (ours, kafkas) = std::thread::scope(|scope| {
        let ours = scope.spawn(|| look_at(Peer::Millrace));
        let kafkas = look_at(Peer::Kafka);
        anyhow::Ok((ours.join().unwrap()?, kafkas?))
    })?;
    eprintln!("Millrace: {ours:?}\nKafka: {kafkas:?}");
    near("MiB/s written", ours.written, kafkas.written, 0.15);
    near("MiB/s read", ours.read, kafkas.read, 0.25);
    near("waits told, s", ours.told.as_secs_f64(), kafkas.told.as_secs_f64(), 0.25);
    for seen in [&ours, &kafkas] {
        // The answer comes at once, and the connection is not heard before the time is over.
        near("waited, of what was told", seen.waited.as_secs_f64(), seen.told.as_secs_f64(), 0.1);
        assert!(seen.other < seen.told / ROUNDS / 2, "another connection waited too: {seen:?}");
        let [(within, none), (beyond, wait)] = seen.topics;
        assert_eq!((within, none, beyond), (0, 0, crate::quotas::QUOTA_EXCEEDED), "{seen:?}");
        assert!((100..=1_000).contains(&wait), "{seen:?}");
    }
    Ok(())
}
