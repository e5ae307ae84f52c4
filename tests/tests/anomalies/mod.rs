//! The anomalies that Jepsen found in other brokers, provoked with single requests in both transaction versions.
//! `tests/src/checker/README.md` maps findings to tests. `PEER=kafka` validates the tests.

mod client;

use std::time::Duration;

use anyhow::Result;
use kafka_protocol::ResponseError::{
    InvalidProducerEpoch, InvalidTxnState, ProducerFenced, TransactionAbortable, UnstableOffsetCommit,
};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::wait::wait_for;

use client::{Producer, TIMEOUT, TOPIC, Version, fetch, group_offset, read, stable_offset};

const COMMIT: bool = true;
const ABORT: bool = false;
const MIB: i32 = 1 << 20;

fn start(nodes: i32) -> Result<Cluster> {
    let plan = Plan::combined(Peer::from_env(), nodes).set("offsets.topic.num.partitions", "1");
    let mut cluster = Cluster::start(&plan.set("transaction.state.log.num.partitions", "1"))?;
    cluster.create_topic(TOPIC, 2, nodes as i16, &[])?;
    Ok(cluster)
}

fn in_both_versions(nodes: i32, test: impl Fn(&mut Cluster, Version) -> Result<()>) -> Result<()> {
    [Version::One, Version::Two].into_iter().try_for_each(|version| test(&mut start(nodes)?, version))
}

fn crash(cluster: &mut Cluster) -> Result<()> {
    let id = cluster.ids()[0];
    cluster.kill9(id)?;
    cluster.start_node(id)
}

/// Waits until the partition is stable up to `end`, and reads it.
fn values_at(cluster: &Cluster, partition: i32, end: i64) -> Result<Vec<String>> {
    wait_for("the last stable offset", TIMEOUT, || Ok((stable_offset(cluster, partition)? >= end).then_some(())))?;
    read(cluster, (partition, 0), MIB)
}

fn stable_group_offset(cluster: &Cluster) -> Result<i64> {
    wait_for("a stable group offset", TIMEOUT, || Ok(group_offset(cluster, true)?.ok()))
}

#[test]
fn a_new_leader_knows_duplicates_and_open_and_aborted_transactions() -> Result<()> {
    in_both_versions(3, |cluster, version| {
        let mut producer = Producer::init(cluster, "a", version)?;
        producer.write(cluster, 0, "aborted")?;
        producer.end(cluster, ABORT)??;
        let mut retry = producer;
        assert_eq!(producer.write(cluster, 0, "open")?, 2);
        cluster.kill9(cluster.leader(TOPIC, 0)?)?;
        assert_eq!(retry.produce(cluster, 0, "open")?, Ok(2));
        assert_eq!((stable_offset(cluster, 0)?, read(cluster, (0, 0), MIB)?), (2, vec![]));
        producer.end(cluster, COMMIT)??;
        assert_eq!(values_at(cluster, 0, 4)?, ["open"]);
        Ok(())
    })
}

#[test]
fn open_transactions_cannot_read_each_other() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let (mut a, mut b) = (Producer::init(cluster, "a", version)?, Producer::init(cluster, "b", version)?);
        a.write(cluster, 0, "a0")?;
        b.write(cluster, 1, "b1")?;
        a.write(cluster, 1, "a1")?;
        b.write(cluster, 0, "b0")?;
        assert!(read(cluster, (0, 0), MIB)?.is_empty() && read(cluster, (1, 0), MIB)?.is_empty());
        a.end(cluster, COMMIT)??;
        assert_eq!(values_at(cluster, 0, 1)?, ["a0"]);
        assert!(read(cluster, (1, 0), MIB)?.is_empty());
        b.end(cluster, COMMIT)??;
        assert_eq!(values_at(cluster, 1, 4)?, ["b1", "a1"]);
        Ok(())
    })
}

#[test]
fn every_fetch_offset_and_size_returns_exactly_the_committed_records() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let (mut long, mut short) = (Producer::init(cluster, "a", version)?, Producer::init(cluster, "b", version)?);
        let mut committed = Vec::new();
        for long_outcome in [ABORT, COMMIT] {
            for short_outcome in [COMMIT, ABORT, ABORT, COMMIT] {
                for (producer, outcome) in [(&mut long, long_outcome), (&mut short, short_outcome)] {
                    let value = format!("{outcome} {}", committed.len());
                    let offset = producer.write(cluster, 0, &value)?;
                    committed.extend(outcome.then_some((offset, value)));
                }
                short.end(cluster, short_outcome)??;
            }
            long.end(cluster, long_outcome)??;
        }
        let end = 2 * (4 * 3 + 1);
        values_at(cluster, 0, end)?;
        crash(cluster)?;
        for (from, max_bytes) in (0..end).flat_map(|from| [(from, 1), (from, MIB)]) {
            let expected: Vec<_> = committed.iter().filter(|(at, _)| *at >= from).map(|(_, value)| &**value).collect();
            assert_eq!(read(cluster, (0, from), max_bytes)?, expected, "from {from} in {max_bytes} bytes");
        }
        Ok(())
    })
}

#[test]
fn a_commit_wakes_a_waiting_consumer_without_further_writes() -> Result<()> {
    const WAIT: Duration = Duration::from_secs(600);
    let cluster = &start(1)?;
    let mut producer = Producer::init(cluster, "a", Version::Two)?;
    producer.write(cluster, 0, "last")?;
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| fetch(cluster, (0, 0), MIB, WAIT));
        producer.end(cluster, COMMIT)??;
        let data = waiting.join().unwrap()?;
        assert_eq!((data.last_stable_offset, data.high_watermark), (2, 2));
        Ok(())
    })
}

#[test]
fn a_retried_end_gets_the_original_outcome_after_a_crash() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let mut producer = Producer::init(cluster, "a", version)?;
        for outcome in [COMMIT, ABORT] {
            producer.write(cluster, 0, &outcome.to_string())?;
            let mut retry = producer;
            producer.end(cluster, outcome)??;
            crash(cluster)?;
            assert_eq!(retry.end(cluster, !outcome)?, Err(InvalidTxnState));
            assert_eq!(retry.end(cluster, outcome)?, Ok(()));
        }
        let last = producer.write(cluster, 0, "next")?;
        producer.end(cluster, COMMIT)??;
        assert_eq!(values_at(cluster, 0, last + 2)?, ["true", "next"]);
        Ok(())
    })
}

/// KAFKA-17754. For version 1, see `transactions::late_requests`.
#[test]
fn a_delayed_end_does_not_reach_the_next_transaction() -> Result<()> {
    let cluster = &start(1)?;
    let mut producer = Producer::init(cluster, "a", Version::Two)?;
    for outcome in [COMMIT, ABORT] {
        producer.write(cluster, 0, &format!("first {outcome}"))?;
        let mut delayed = producer;
        producer.end(cluster, outcome)??;
        producer.write(cluster, 0, &format!("second {}", !outcome))?;
        assert_eq!(delayed.end(cluster, outcome)?, Err(ProducerFenced));
        producer.write(cluster, 1, &format!("second {}", !outcome))?;
        producer.end(cluster, !outcome)??;
    }
    assert_eq!(values_at(cluster, 0, 8)?, ["first true", "second true"]);
    assert_eq!(values_at(cluster, 1, 4)?, ["second true"]);
    Ok(())
}

#[test]
fn a_delayed_write_does_not_begin_a_transaction() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let mut producer = Producer::init(cluster, "a", version)?;
        producer.write(cluster, 0, "aborted")?;
        producer.send_offset(cluster, 1)?;
        let mut delayed = producer;
        producer.end(cluster, ABORT)??;
        values_at(cluster, 0, 2)?;
        stable_group_offset(cluster)?;
        let error = if version == Version::One { TransactionAbortable } else { InvalidProducerEpoch };
        for partition in 0..2 {
            assert_eq!(delayed.produce(cluster, partition, "delayed")?, Err(error));
        }
        assert_eq!(delayed.commit_offset(cluster, 2)?, Err(error));
        assert_eq!(producer.write(cluster, 0, "next")?, 2);
        producer.end(cluster, COMMIT)??;
        assert_eq!((values_at(cluster, 0, 4)?, group_offset(cluster, true)?), (vec!["next".to_owned()], Ok(-1)));
        Ok(())
    })
}

#[test]
fn a_zombie_cannot_touch_its_successors_transaction() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let mut zombie = Producer::init(cluster, "a", version)?;
        zombie.write(cluster, 0, "zombie")?;
        zombie.send_offset(cluster, 1)?;
        let mut successor = Producer::init(cluster, "a", version)?;
        successor.write(cluster, 0, "successor")?;
        successor.send_offset(cluster, 2)?;
        for partition in 0..2 {
            assert_eq!(zombie.produce(cluster, partition, "zombie")?, Err(InvalidProducerEpoch));
        }
        assert_eq!(zombie.commit_offset(cluster, 3)?, Err(InvalidProducerEpoch));
        assert_eq!([zombie.end(cluster, COMMIT)?, zombie.end(cluster, ABORT)?], [Err(ProducerFenced); 2]);
        successor.end(cluster, COMMIT)??;
        assert_eq!((values_at(cluster, 0, 4)?, stable_group_offset(cluster)?), (vec!["successor".to_owned()], 2));
        Ok(())
    })
}

#[test]
fn group_offsets_follow_their_transaction_across_a_crash() -> Result<()> {
    in_both_versions(1, |cluster, version| {
        let mut producer = Producer::init(cluster, "a", version)?;
        for (offset, outcome, before, after) in [(1, COMMIT, -1, 1), (2, ABORT, 1, 1)] {
            producer.send_offset(cluster, offset)?;
            crash(cluster)?;
            assert_eq!(
                [group_offset(cluster, false)?, group_offset(cluster, true)?],
                [Ok(before), Err(UnstableOffsetCommit)]
            );
            producer.end(cluster, outcome)??;
            assert_eq!(stable_group_offset(cluster)?, after);
        }
        Ok(())
    })
}
