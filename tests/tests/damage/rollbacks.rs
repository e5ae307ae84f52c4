//! Clients that keep running while their cluster goes back in time.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::damage::replace_dir;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use super::{TIMEOUT, data, plan, scratch, succeed};
use crate::compaction::read_committed;
use crate::link_kafka::writer::Writer;

const TOPIC: &str = "t";
/// A restore allows for two elections per second since the one before it.
const ELECTIONS_OF_A_HISTORY: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Method {
    Backup,
    CopiedDirectories,
}

fn save(cluster: &mut Cluster, method: Method) -> Result<()> {
    if let Method::Backup = method {
        succeed(cluster, &["backup", "create", scratch(cluster, 1, "saved").to_str().unwrap()])?;
    }
    restart_all(cluster, |cluster, id| match method {
        Method::Backup => Ok(()),
        Method::CopiedDirectories => replace_dir(&cluster.spec(id).data_dir(), &scratch(cluster, id, "saved")),
    })
}

fn restore(cluster: &mut Cluster, method: Method) -> Result<()> {
    restart_all(cluster, |cluster, id| match method {
        Method::Backup => {
            let dir = data(cluster, id);
            std::fs::remove_dir_all(&dir)?;
            succeed(cluster, &["backup", "restore", scratch(cluster, 1, "saved").to_str().unwrap(), &dir]).map(drop)
        }
        Method::CopiedDirectories => replace_dir(&scratch(cluster, id, "saved"), &cluster.spec(id).data_dir()),
    })
}

fn restart_all(cluster: &mut Cluster, meanwhile: impl Fn(&Cluster, i32) -> Result<()>) -> Result<()> {
    for id in cluster.ids() {
        cluster.kill9(id)?;
    }
    for id in cluster.ids() {
        meanwhile(cluster, id)?;
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

/// The consumer fetches only during this call.
fn expect_next(cluster: &mut Cluster, consumer: &BaseConsumer, numbers: Range<i64>) -> Result<()> {
    let mut found: Vec<i64> = Vec::new();
    consumer.resume(&consumer.assignment()?)?;
    cluster.wait("the last record", TIMEOUT, |_| {
        // A restart also yields connection errors.
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(50)) {
            found.push(std::str::from_utf8(message.payload().unwrap())?.parse()?);
        }
        Ok((found.last() == Some(&(numbers.end - 1))).then_some(()))
    })?;

    assert_eq!(found, Vec::from_iter(numbers));
    Ok(consumer.pause(&consumer.assignment()?)?)
}

fn clients_lose_nothing(nodes: i32, method: Method, restores: i64) -> Result<()> {
    let mut cluster = Cluster::start(&plan(nodes)?)?;
    cluster.create_topic(TOPIC, 1, nodes as i16, &[])?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 0..1)?;
    save(&mut cluster, method)?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "100");
    let consumer: BaseConsumer = config.set("group.id", "unused").set("enable.auto.commit", "false").create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TOPIC, 0, Offset::Offset(1))?;
    consumer.assign(&assignment)?;

    let mut old = Writer::idempotent(&cluster)?;
    old.write(TOPIC, 0, 1..3)?;
    expect_next(&mut cluster, &consumer, 1..3)?;

    let mut next_restore = Instant::now();
    for round in 1..=restores {
        cluster.wait("the clock", TIMEOUT, |_| Ok((Instant::now() >= next_restore).then_some(())))?;
        let abandoned_epoch = cluster.leaders(TOPIC)?[0].leader_epoch;
        restore(&mut cluster, method)?;
        next_restore = Instant::now() + ELECTIONS_OF_A_HISTORY;
        assert!(cluster.leaders(TOPIC)?[0].leader_epoch > abandoned_epoch);

        // Both producers send sequence 0.
        let topic = format!("round-{round}");
        cluster.create_topic(&topic, 1, 1, &[])?;
        let new = Writer::idempotent(&cluster)?;
        new.write(&topic, 0, 0..1)?;
        old.write(&topic, 0, 1..2)?;
        assert_eq!(cluster.connect(cluster.leader(&topic, 0)?)?.list_offset(&topic, 0, -1)?, (0, 2));

        let numbers = round * 100..round * 105;
        new.write(TOPIC, 0, numbers.clone())?;
        expect_next(&mut cluster, &consumer, numbers)?;
        old = new;
    }
    Ok(())
}

#[test]
fn one_backup_is_restored_twice() -> Result<()> {
    clients_lose_nothing(1, Method::Backup, 2)
}

#[test]
fn the_copied_directory_of_a_single_node_is_put_back_twice() -> Result<()> {
    clients_lose_nothing(1, Method::CopiedDirectories, 2)
}

#[test]
fn the_copied_directories_of_a_cluster_are_put_back() -> Result<()> {
    clients_lose_nothing(3, Method::CopiedDirectories, 1)
}

#[test]
fn no_transaction_commits_across_a_restore() -> Result<()> {
    let mut cluster = Cluster::start(&plan(1)?.set("transaction.state.log.num.partitions", "1"))?;
    cluster.create_topic(TOPIC, 2, 1, &[])?;
    let open = Writer::transactional(&cluster, "open")?;
    let idle = Writer::transactional(&cluster, "idle")?;
    idle.write(TOPIC, 0, 0..1)?;
    idle.commit()?;
    open.write(TOPIC, 0, 1..2)?;
    save(&mut cluster, Method::Backup)?;

    open.write(TOPIC, 1, 2..3)?;
    idle.write(TOPIC, 0, 3..4)?;
    restore(&mut cluster, Method::Backup)?;
    assert!(open.commit().is_err(), "its second record is lost");
    assert!(idle.commit().is_err(), "its only record is lost");

    for (number, id) in (8..).zip(["open", "idle"]) {
        let successor = Writer::transactional(&cluster, id)?;
        successor.write(TOPIC, 0, number..number + 1)?;
        successor.commit()?;
    }
    cluster.wait("the committed records", TIMEOUT, |cluster| {
        Ok(read_committed(cluster, TOPIC, 0)?.iter().map(|(key, _)| key).eq(["0", "8", "9"]).then_some(()))
    })
}
