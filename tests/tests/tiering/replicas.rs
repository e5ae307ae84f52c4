//! Replicas that start from the bucket, or are repaired by it.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::tiering::{EARLIEST_LOCAL, LATEST, LATEST_TIERED};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Dir, Peer};
use millrace_tests::raw::{Batch, ProducePart, producer_fields};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use super::fixture::{
    COPIED, EVICTED, TIMEOUT, TOPIC, check, client, configure, confirm, files_with, label, millrace, read_from, set_on,
    single_node, start, start_with, value, wait_logged, write,
};
use crate::transactions::producer;

/// The base offset of the record `number`, which has the sequence number 0.
fn produce_idempotent(cluster: &Cluster, broker: i32, producer_id: i64, number: i64) -> Result<i64> {
    let mut batch =
        Batch::of_values([value(number).as_bytes()], std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64).encode();
    producer_fields(&mut batch, producer_id, 0, 0);
    let result = cluster.connect(broker)?.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
    assert_eq!(result.error, 0);
    Ok(result.base_offset)
}

#[test]
fn an_emptied_broker_copies_no_history_and_knows_its_producers() -> Result<()> {
    let (_bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create_topic(TOPIC, 1, 2, &COPIED)?;
    lead(&mut cluster, TOPIC, 1)?;
    let (producer_id, _) = cluster.on_any_broker(|conn| conn.init_producer_id())?;
    assert_eq!(produce_idempotent(&cluster, 1, producer_id, 0)?, 0);
    write(&cluster, TOPIC, 1..5_000)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    cluster.stop(2)?;
    fs::remove_dir_all(cluster.spec(2).data_dir())?;
    cluster.start_node(2)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 0);
    cluster.stop(1)?;

    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 5_000);
    assert_eq!(produce_idempotent(&cluster, 2, producer_id, 0)?, 0, "a duplicate");
    write(&cluster, TOPIC, 5_000..5_100)?;
    check(&cluster, TOPIC, 0..5_100)?;

    cluster.start_node(1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

#[test]
fn an_unclean_election_loses_nothing_that_was_uploaded() -> Result<()> {
    let (_bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create_topic(TOPIC, 1, 2, &[COPIED[0], ("unclean.leader.election.enable", "true")])?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.stop(2)?;
    write(&cluster, TOPIC, 100..3_000)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    cluster.kill9(1)?;
    cluster.start_node(2)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST)?.offset, 3_000);
    write(&cluster, TOPIC, 3_000..3_100)?;
    check(&cluster, TOPIC, 0..3_100)?;

    cluster.start_node(1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    cluster.stop(2)?;
    check(&cluster, TOPIC, 0..3_100)
}

fn begin(producer: &BaseProducer, value: &str) -> Result<()> {
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), _>::to(TOPIC).payload(value)).map_err(|(error, _)| error)?;
    Ok(producer.flush(TIMEOUT)?)
}

/// Broker 2 is stopped, and lacks the markers of two uploaded transactions. Also returns the producers of the aborted
/// transaction and of an open one.
fn without_markers() -> Result<(Dir, Cluster, [BaseProducer; 2])> {
    let plan = Plan::split(Peer::Millrace, 3, 1).set("transaction.state.log.num.partitions", "1");
    let (bucket, mut cluster) = start(plan)?;
    let configs = vec![COPIED[0], ("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    cluster.create(&NewTopic { name: TOPIC, partitions: -1, replicas: -1, assignment: vec![vec![1, 2]], configs })?;

    // The open transaction keeps the other two's markers out of the bucket.
    let [aborting, committing, open] = ["a", "c", "o"].map(|id| producer(&cluster, id, "600000").unwrap());
    begin(&aborting, "aborted")?;
    begin(&committing, "committed")?;
    begin(&open, "open")?;
    cluster.stop(2)?;
    aborting.abort_transaction(TIMEOUT)?;
    committing.commit_transaction(TIMEOUT)?;
    cluster.wait("the upload", TIMEOUT, |cluster| {
        Ok((cluster.query_offset(TOPIC, 0, LATEST_TIERED)?.offset == 1).then_some(()))
    })?;
    Ok((bucket, cluster, [aborting, open]))
}

fn turn_off(cluster: &Cluster) -> Result<()> {
    configure(cluster, &["set", "topic", TOPIC, "remote.log.delete.on.disable=true", "remote.storage.enable=false"])
}

#[test]
fn an_unclean_leader_ends_the_uploaded_transactions_whose_markers_it_lacks() -> Result<()> {
    let (_bucket, cluster, producers) = without_markers()?;
    check_markers_after_election(cluster, producers)
}

#[test]
fn an_unclean_leader_gets_its_markers_while_tiering_is_turned_off() -> Result<()> {
    let (_bucket, cluster, producers) = without_markers()?;
    turn_off(&cluster)?;
    check_markers_after_election(cluster, producers)
}

#[test]
fn a_leader_that_lacks_only_markers_keeps_its_log_if_tiering_is_turned_off_without_the_bucket() -> Result<()> {
    let (bucket, mut cluster, _producers) = without_markers()?;
    // The last tiered topic would have to stay, because the bucket has the transaction state.
    cluster.create_topic("other", 1, 1, &COPIED)?;
    cluster.kill9(1)?;
    fs::remove_dir_all(bucket.path())?;
    cluster.start_node(2)?;
    turn_off(&cluster)?;

    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST)?.offset, 3);
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 0);
    let records = read_from(&cluster, TOPIC, Offset::Beginning, "read_uncommitted")?;
    assert!(records.iter().map(|record| &record.value).eq(["aborted", "committed", "open"]));
    Ok(())
}

fn check_markers_after_election(mut cluster: Cluster, [aborting, open]: [BaseProducer; 2]) -> Result<()> {
    cluster.kill9(1)?;
    cluster.start_node(2)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, LATEST)?.offset, 5, "three records and two markers");
    open.commit_transaction(TIMEOUT)?;
    begin(&aborting, "later")?;
    aborting.commit_transaction(TIMEOUT)?;

    cluster.wait("the committed records", TIMEOUT, |cluster| {
        let records = read_from(cluster, TOPIC, Offset::Beginning, "read_committed")?;
        Ok(records.iter().map(|record| &record.value).eq(["committed", "open", "later"]).then_some(()))
    })
}

fn wait_in_bucket(cluster: &mut Cluster, bucket: &Dir, text: &str) -> Result<()> {
    cluster.wait("the upload", TIMEOUT, |_| Ok(files_with(&bucket.path().join("data"), text).pop().map(drop)))
}

/// The bucket loses `folder`, and then the coordinator's only replica that has the second transaction is lost.
fn gives_up_the_lost_transaction_state(folder: &str) -> Result<()> {
    const STATE: &str = "__transaction_state";

    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("transaction.state.log.num.partitions", "1")
        .set("transaction.state.log.replication.factor", "2")
        .set("transaction.state.log.min.isr", "1");
    let (bucket, mut cluster) = start(plan)?;
    let assignment = vec![vec![1]];
    cluster.create(&NewTopic { name: "other", partitions: -1, replicas: -1, assignment, configs: COPIED.to_vec() })?;
    drop(producer(&cluster, "first", "600000")?);
    cluster.wait_in_sync(STATE, TIMEOUT)?;

    cluster.stop(2)?;
    drop(producer(&cluster, "second", "600000")?);
    wait_in_bucket(&mut cluster, &bucket, "second")?;
    cluster.stop(1)?;
    fs::remove_dir_all(bucket.path().join(folder))?;
    cluster.start_node(2)?;
    confirm(&cluster, &["leader", "elect", STATE, "--unclean"])?;

    let refusal = cluster.wait("the loss", TIMEOUT, |cluster| Ok(confirm(cluster, &["backup", "take-over"]).err()))?;
    assert!(refusal.to_string().contains("--accept-loss"), "{refusal}");
    let report = confirm(&cluster, &["backup", "take-over", "--accept-loss"])?;
    assert!(report.contains("__transaction_state-0 between offsets 0 and"), "{report}");

    cluster.create_topic(TOPIC, 1, 1, &[("min.insync.replicas", "1")])?;
    let successor = producer(&cluster, "third", "600000")?;
    begin(&successor, "later")?;
    successor.commit_transaction(TIMEOUT)?;
    wait_in_bucket(&mut cluster, &bucket, "third")?;

    cluster.start_node(1)?;
    cluster.wait_in_sync(STATE, TIMEOUT)
}

#[test]
fn a_takeover_lets_a_coordinator_continue_without_its_lost_records() -> Result<()> {
    gives_up_the_lost_transaction_state("data")
}

#[test]
fn a_takeover_lets_a_coordinator_continue_without_its_lost_bucket() -> Result<()> {
    gives_up_the_lost_transaction_state("")
}

/// A stopped node with 3,000 uploaded records, one of which is damaged on its disk.
fn with_damaged_record() -> Result<(Dir, Cluster)> {
    // A refresh would read the record, and so find the damage early.
    let (bucket, mut cluster) = start_with(single_node(), &[("remote.log.erasure.deadline.ms", "86400000")])?;
    cluster.create_topic(TOPIC, 1, 1, &COPIED)?;
    write(&cluster, TOPIC, 0..3_000)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;

    // A backup returns once the journal's records are in data files.
    let backup = cluster.spec(1).data_dir().with_file_name("backup");
    millrace(&cluster, &["backup", "create", backup.to_str().unwrap()])?;
    cluster.kill9(1)?;
    let files = files_with(&cluster.spec(1).data_dir().join("store/db"), &label(1_000));
    let [file] = &files[..] else { panic!("{files:?}") };
    let mut bytes = fs::read(file)?;
    let text = label(1_000);
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(file, bytes)?;
    Ok((bucket, cluster))
}

#[test]
fn damage_on_the_disk_evicts_nothing_while_the_bucket_is_not_verified() -> Result<()> {
    let (bucket, mut cluster) = with_damaged_record()?;
    fs::remove_dir_all(bucket.path())?;
    cluster.start_node(1)?;
    check_keeps_damaged(&mut cluster)
}

#[test]
fn damage_on_the_disk_evicts_nothing_once_the_bucket_has_lost_the_claim() -> Result<()> {
    let (bucket, mut cluster) = with_damaged_record()?;
    set_on(&mut cluster, 1, "log.scrub.bytes.per.second", "0")?;
    cluster.start_node(1)?;
    cluster.create_topic("evicted", 1, 1, &EVICTED)?;
    write(&cluster, "evicted", 0..1)?;
    cluster.wait_evicted("evicted", 0, TIMEOUT)?;

    fs::remove_dir_all(bucket.path().join("claims"))?;
    wait_logged(&mut cluster, "failed to upload to the bucket: the bucket lacks this cluster's claim")?;
    check_keeps_damaged(&mut cluster)
}

/// Reads the damaged record, and checks that the intact ones before it stay on the disk.
fn check_keeps_damaged(cluster: &mut Cluster) -> Result<()> {
    let consumer: BaseConsumer = client(cluster).set("group.id", "unused").create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TOPIC, 0, Offset::Offset(1_000))?;
    consumer.assign(&assignment)?;

    wait_logged(cluster, "No other replica has these records")?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 0);
    Ok(())
}

#[test]
fn a_single_node_serves_damaged_records_from_the_bucket() -> Result<()> {
    let (_bucket, mut cluster) = with_damaged_record()?;
    cluster.start_node(1)?;
    check(&cluster, TOPIC, 0..3_000)?;
    assert!(cluster.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset > 1_000);
    write(&cluster, TOPIC, 3_000..3_100)
}
