//! Replicas with different histories: older copies, earlier assignments, unclean elections and repairs.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::damage::replace_dir;
use millrace_tests::raw::{FetchPart, ProducePart, sample_batch};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::ledger::wait_ingested;
use super::{TIMEOUT, UNHEALTHY, flip, millrace, scratch, split_plan, succeed};
use crate::compaction::read_committed;

pub const TOPIC: &str = "t";
const BACKOFF: &str = "log.cleaner.backoff.ms";
const NEVER: &str = "3600000";

pub fn plan() -> Plan {
    split_plan().set(BACKOFF, "50").set("transaction.state.log.num.partitions", "1")
}

pub fn start(plan: &Plan, replicas: &[i32], policy: &str, min_isr: &str) -> Result<Cluster> {
    let mut cluster = Cluster::start(plan)?;
    let configs = vec![
        ("cleanup.policy", policy),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
        ("min.insync.replicas", min_isr),
    ];
    let assignment = vec![replicas.to_vec()];
    cluster.create(&NewTopic { name: TOPIC, partitions: -1, replicas: -1, assignment, configs })?;
    Ok(cluster)
}

pub fn send(producer: &BaseProducer, records: &[(&str, Option<&str>)]) -> Result<()> {
    for (key, value) in records {
        let record = BaseRecord { payload: *value, ..BaseRecord::to(TOPIC).partition(0).key(*key) };
        producer.send(record).map_err(|(error, _)| error)?;
    }
    Ok(producer.flush(TIMEOUT)?)
}

/// Writes one batch.
pub fn put(cluster: &Cluster, records: &[(&str, Option<&str>)]) -> Result<()> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("linger.ms", "60000");
    send(&config.set("batch.num.messages", records.len().to_string()).create()?, records)
}

/// Waits until the leader has exactly these keys, in this order.
pub fn wait_for_keys(cluster: &mut Cluster, keys: &[&str]) -> Result<()> {
    cluster.wait(&format!("the keys {keys:?}"), TIMEOUT, |cluster| {
        Ok(read_committed(cluster, TOPIC, 0)?.iter().map(|(key, _)| key).eq(keys).then_some(()))
    })
}

/// Makes each replica the leader in turn, and compares its latest values.
pub fn expect_everywhere(cluster: &mut Cluster, expected: &[(&str, &str)]) -> Result<()> {
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    for replica in cluster.leaders(TOPIC)?.remove(0).replicas {
        lead(cluster, TOPIC, replica)?;
        cluster.wait("the high watermark", TIMEOUT, |cluster| {
            Ok((cluster.connect(replica)?.list_offset(TOPIC, 0, -1)?.0 == 0).then_some(()))
        })?;

        let latest: BTreeMap<_, _> = read_committed(cluster, TOPIC, 0)?.into_iter().collect();
        let table: Vec<_> = latest.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))).collect();
        ensure!(table == expected, "broker {replica} has {table:?}\n{}", cluster.logs());
    }
    Ok(())
}

pub fn wait_for_isr(cluster: &mut Cluster, replicas: &[i32]) -> Result<()> {
    cluster.wait(&format!("the ISR {replicas:?}"), TIMEOUT, |cluster| {
        let mut isr = cluster.leaders(TOPIC)?.remove(0).isr;
        isr.sort_unstable();
        Ok((isr == replicas).then_some(()))
    })
}

fn enable_cleaner(cluster: &mut Cluster, id: i32) -> Result<()> {
    *cluster.spec_mut(id)? = cluster.spec(id).clone().set(BACKOFF, "50");
    cluster.restart(id)
}

fn snapshot(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.pause(id)?;
    replace_dir(&cluster.spec(id).data_dir(), &scratch(cluster, id, "snapshot"))?;
    cluster.resume(id)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

fn start_from_snapshot(cluster: &mut Cluster, id: i32) -> Result<()> {
    replace_dir(&scratch(cluster, id, "snapshot"), &cluster.spec(id).data_dir())?;
    cluster.start_node(id)
}

/// Broker 1 stops last, and its snapshot lacks the `writes` to the key `b`. No follower has checkpointed its high watermark.
fn crash_one_by_one(min_isr: &str, writes: u32) -> Result<Cluster> {
    let plan = plan().set("replica.high.watermark.checkpoint.interval.ms", NEVER);
    let mut cluster = start(&plan, &[1, 2, 3], "delete", min_isr)?;
    put(&cluster, &[("a", Some("1"))])?;
    snapshot(&mut cluster, 1)?;
    for value in 1..=writes {
        put(&cluster, &[("b", Some(&value.to_string()))])?;
    }

    cluster.kill9(3)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    cluster.kill9(2)?;
    wait_for_isr(&mut cluster, &[1])?;
    cluster.kill9(1)?;
    Ok(cluster)
}

#[test]
fn a_restored_snapshot_loses_the_election_to_a_replica_outside_the_elr() -> Result<()> {
    let mut cluster = crash_one_by_one("1", 1)?;
    cluster.start_node(2)?;
    cluster.start_node(3)?;
    start_from_snapshot(&mut cluster, 1)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1")])
}

#[test]
fn a_restored_snapshot_yields_to_a_replica_that_missed_the_election() -> Result<()> {
    let mut cluster = crash_one_by_one("2", 1)?;
    start_from_snapshot(&mut cluster, 1)?;
    wait_for_isr(&mut cluster, &[1])?;

    cluster.start_node(3)?;
    wait_for_isr(&mut cluster, &[1, 3])?;
    cluster.start_node(2)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1")])
}

#[test]
fn a_restored_snapshot_that_leads_alone_yields_to_a_replica_with_committed_records() -> Result<()> {
    let mut cluster = crash_one_by_one("1", 2)?;
    start_from_snapshot(&mut cluster, 1)?;
    wait_for_isr(&mut cluster, &[1])?;

    cluster.start_node(3)?;
    wait_for_isr(&mut cluster, &[1, 3])?;
    cluster.start_node(2)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "2")])
}

#[test]
fn a_restored_snapshot_that_leads_alone_yields_to_the_last_batch() -> Result<()> {
    let mut cluster = crash_one_by_one("1", 1)?;
    start_from_snapshot(&mut cluster, 1)?;
    wait_for_keys_once_led(&mut cluster, &["a"])?;

    cluster.start_node(3)?;
    wait_for_isr(&mut cluster, &[1, 3])?;
    put(&cluster, &[("c", Some("1"))])?;
    cluster.start_node(2)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1"), ("c", "1")])
}

#[test]
fn two_restored_snapshots_yield_to_the_last_batch_after_a_leader_change() -> Result<()> {
    let plan = plan().set("replica.high.watermark.checkpoint.interval.ms", NEVER);
    let mut cluster = start(&plan, &[1, 2, 3], "compact", "2")?;
    put(&cluster, &[("a", Some("1")), ("k", Some("1"))])?;
    [1, 2].into_iter().try_for_each(|id| snapshot(&mut cluster, id))?;
    put(&cluster, &[("k", None), ("b", Some("1"))])?;
    cluster.kill9(3)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    [2, 1].into_iter().try_for_each(|id| cluster.kill9(id))?;

    [1, 2].into_iter().try_for_each(|id| start_from_snapshot(&mut cluster, id))?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    let leader = cluster.leader(TOPIC, 0)?;
    cluster.restart(leader)?;
    wait_for_isr(&mut cluster, &[1, 2])?;

    cluster.start_node(3)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1")])
}

#[test]
fn a_leader_that_was_elected_alone_commits_while_the_others_stay_down() -> Result<()> {
    let mut cluster = crash_one_by_one("1", 1)?;
    cluster.start_node(1)?;
    wait_for_keys_once_led(&mut cluster, &["a", "b"])?;

    put(&cluster, &[("c", Some("1"))])?;
    wait_for_keys(&mut cluster, &["a", "b", "c"])?;
    [2, 3].into_iter().try_for_each(|id| cluster.start_node(id))?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1"), ("c", "1")])
}

#[test]
fn an_elected_replica_deletes_the_records_that_were_trimmed_while_it_was_down() -> Result<()> {
    for (offset, table) in [("1", &[("b", "1"), ("c", "1")][..]), ("2", &[("c", "1")])] {
        let mut cluster = start(&plan(), &[1, 2], "delete", "2")?;
        // Broker 2 leads, and broker 1 stays the preferred replica.
        cluster.restart(1)?;
        wait_for_isr(&mut cluster, &[1, 2])?;
        put(&cluster, &[("a", Some("1"))])?;
        put(&cluster, &[("b", Some("1"))])?;
        cluster.stop(1)?;
        wait_for_isr(&mut cluster, &[2])?;
        succeed(&cluster, &["topic", "trim", TOPIC, "--before", offset, "--yes"])?;
        cluster.stop(2)?;

        [2, 1].into_iter().try_for_each(|id| cluster.start_node(id))?;
        wait_for_isr(&mut cluster, &[1, 2])?;
        put(&cluster, &[("c", Some("1"))])?;
        expect_everywhere(&mut cluster, table)?;
    }
    Ok(())
}

#[test]
fn a_replica_that_takes_over_deletes_what_the_snapshot_has_trimmed() -> Result<()> {
    let mut cluster = crash_one_by_one("1", 1)?;
    start_from_snapshot(&mut cluster, 1)?;
    wait_for_keys_once_led(&mut cluster, &["a"])?;
    succeed(&cluster, &["topic", "trim", TOPIC, "--before", "1", "--yes"])?;

    [2, 3].into_iter().try_for_each(|id| cluster.start_node(id))?;
    expect_everywhere(&mut cluster, &[("b", "1")])
}

#[test]
fn a_restored_snapshot_loses_the_election_to_a_replica_whose_records_are_all_deleted() -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "delete", "1")?;
    put(&cluster, &[("a", Some("1"))])?;
    snapshot(&mut cluster, 1)?;
    lead(&mut cluster, TOPIC, 2)?;
    put(&cluster, &[("b", Some("1"))])?;
    succeed(&cluster, &["topic", "trim", TOPIC, "--before", "2", "--yes"])?;
    cluster.stop(2)?;
    wait_for_isr(&mut cluster, &[1])?;
    cluster.kill9(1)?;

    cluster.start_node(2)?;
    start_from_snapshot(&mut cluster, 1)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("c", Some("1"))])?;
    expect_everywhere(&mut cluster, &[("c", "1")])
}

/// Waits until broker 1 leads alone and serves these keys.
fn wait_for_keys_once_led(cluster: &mut Cluster, keys: &[&str]) -> Result<()> {
    wait_for_isr(cluster, &[1])?;
    wait_for_keys(cluster, keys)
}

#[test]
fn restored_snapshots_keep_what_they_committed_before_a_further_crash() -> Result<()> {
    let plan = plan().set("replica.high.watermark.checkpoint.interval.ms", NEVER);
    let mut cluster = start(&plan, &[1, 2, 3], "delete", "2")?;
    put(&cluster, &[("a", Some("1"))])?;
    [1, 2].into_iter().try_for_each(|id| snapshot(&mut cluster, id))?;
    put(&cluster, &[("b", Some("1"))])?;
    put(&cluster, &[("b", Some("2"))])?;
    [3, 2, 1].into_iter().try_for_each(|id| cluster.kill9(id))?;

    [1, 2].into_iter().try_for_each(|id| start_from_snapshot(&mut cluster, id))?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("x", Some("1"))])?;
    [2, 1].into_iter().try_for_each(|id| cluster.kill9(id))?;

    // Broker 1 leads without knowing that `x` is committed.
    [1, 3].into_iter().try_for_each(|id| cluster.start_node(id))?;
    cluster.wait("the conflict", TIMEOUT, |cluster| {
        Ok(cluster.log_text(3).contains("this follower keeps them").then_some(()))
    })?;
    cluster.start_node(2)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    ensure!(!cluster.log_texts().contains("gives up the leadership"), "{}", cluster.logs());
    wait_for_keys(&mut cluster, &["a", "x"])?;

    cluster.wait("the report", TIMEOUT, |cluster| {
        Ok(millrace(cluster, &["doctor"])?.1.contains("storage dump").then_some(()))
    })?;
    let backup = scratch(&cluster, 1, "backup");
    let (code, _, printed) = millrace(&cluster, &["backup", "create", &backup.to_string_lossy()])?;
    ensure!(code == UNHEALTHY && printed.contains("includes damage"), "exit code {code}: {printed}");
    Ok(())
}

/// Writes `k` at offset 1, and `x` in an open transaction.
fn write_doomed_records(cluster: &Cluster) -> Result<BaseProducer> {
    put(cluster, &[("a", Some("1")), ("k", Some("deleted"))])?;
    let producer = crate::transactions::producer(cluster, "id", "300000")?;
    producer.begin_transaction()?;
    send(&producer, &[("x", Some("aborted"))])?;
    Ok(producer)
}

/// Deletes `k`, aborts `x`, commits `z`, and waits until the leader has removed the tombstone and the abort marker.
fn expire_doomed_records(cluster: &mut Cluster, producer: &BaseProducer) -> Result<()> {
    const Z_OFFSET: i64 = 6;

    // The first batch of a leader epoch keeps its header.
    put(cluster, &[("a", Some("1")), ("k", None)])?;
    producer.abort_transaction(TIMEOUT)?;
    producer.begin_transaction()?;
    send(producer, &[("z", Some("1"))])?;
    producer.commit_transaction(TIMEOUT)?;

    wait_for_keys(cluster, &["a", "z"])?;
    cluster.wait("the abort marker to expire", TIMEOUT, |cluster| {
        let part = FetchPart { topic: TOPIC, partition: 0, offset: Z_OFFSET - 1, max_bytes: 1 };
        let fetched = cluster.connect(cluster.leader(TOPIC, 0)?)?.fetch(&part, 0)?;
        Ok(fetched.records.starts_with(&Z_OFFSET.to_be_bytes()).then_some(()))
    })
}

#[test]
fn a_restored_snapshot_revives_no_deleted_key_or_aborted_record() -> Result<()> {
    let mut cluster = start(&plan(), &[2, 3, 1], "compact", "2")?;
    let producer = write_doomed_records(&cluster)?;
    snapshot(&mut cluster, 1)?;
    expire_doomed_records(&mut cluster, &producer)?;

    cluster.kill9(1)?;
    start_from_snapshot(&mut cluster, 1)?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("z", "1")])
}

#[test]
fn the_log_of_an_earlier_assignment_revives_no_deleted_key_or_aborted_record() -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "compact", "1")?;
    let producer = write_doomed_records(&cluster)?;
    cluster.stop(2)?;
    assert_eq!(cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&[1, 3])))?, 0);
    wait_for_isr(&mut cluster, &[1, 3])?;
    expire_doomed_records(&mut cluster, &producer)?;

    assert_eq!(cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&[1, 3, 2])))?, 0);
    cluster.start_node(2)?;
    wait_for_isr(&mut cluster, &[1, 2, 3])?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("z", "1")])
}

#[test]
fn an_unclean_election_restores_the_value_that_a_lost_record_replaced() -> Result<()> {
    elect_an_uncleaned_replica("cleanup.policy=compact")
}

#[test]
fn an_unclean_election_restores_that_value_also_after_compaction_was_turned_off() -> Result<()> {
    elect_an_uncleaned_replica("cleanup.policy=delete")
}

fn elect_an_uncleaned_replica(later_policy: &str) -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "compact", "1")?;
    put(&cluster, &[("j", Some("1"))])?;
    put(&cluster, &[("k", Some("1"))])?;
    cluster.stop(2)?;
    put(&cluster, &[("k", Some("2"))])?;
    wait_for_keys(&mut cluster, &["j", "k"])?;
    succeed(&cluster, &["topic", "alter", TOPIC, "-c", later_policy, "--yes"])?;

    cluster.stop(1)?;
    cluster.start_node(2)?;
    succeed(&cluster, &["leader", "elect", TOPIC, "--unclean", "--yes"])?;
    cluster.start_node(1)?;
    expect_everywhere(&mut cluster, &[("j", "1"), ("k", "1")])
}

/// Moves the records of broker `id` from its journal into data files.
fn fill_journal(cluster: &mut Cluster, id: i32) -> Result<()> {
    let assignment = vec![vec![id]];
    cluster.create(&NewTopic { name: "filler", partitions: -1, replicas: -1, assignment, configs: Vec::new() })?;
    let part = ProducePart { topic: "filler", partition: 0, batch: &sample_batch(500_000, 1000) };
    let mut conn = cluster.connect_long_timeout(id)?;
    for _ in 0..40 {
        assert_eq!(conn.produce(&part, -1)?.error, 0);
    }
    wait_ingested(cluster, id)
}

/// Damages `text` in every data file of the stopped broker `id`.
fn damage(cluster: &Cluster, id: i32, text: &str) -> Result<()> {
    let dir = cluster.spec(id).data_dir().join("store/db");
    flip(&dir, "sst", text.as_bytes())?;
    while flip(&dir, "sst", text.as_bytes()).is_ok() {}
    Ok(())
}

fn damage_and_start(cluster: &mut Cluster, id: i32, text: &str) -> Result<()> {
    damage(cluster, id, text)?;
    cluster.start_node(id)?;
    wait_for_repair(cluster, id)
}

fn wait_for_repair(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.wait("a repair", TIMEOUT, |cluster| {
        let log = cluster.log_text(id);
        Ok((log.contains("replaced the log") || log.contains("repaired damaged records")).then_some(()))
    })
}

#[test]
fn damage_in_a_batch_that_the_other_replicas_removed_is_repaired() -> Result<()> {
    damage_a_removed_batch("superseded")
}

#[test]
fn damage_in_a_large_batch_that_the_other_replicas_removed_is_repaired() -> Result<()> {
    damage_a_removed_batch(&format!("superseded{}", " ".repeat(70_000)))
}

fn damage_a_removed_batch(value: &str) -> Result<()> {
    let mut cluster = start(&plan().set_on(1, BACKOFF, NEVER), &[2, 3, 1], "compact", "2")?;
    for record in [("a", Some("1")), ("b", Some(value)), ("b", Some("2"))] {
        put(&cluster, &[record])?;
    }
    fill_journal(&mut cluster, 1)?;
    cluster.stop(1)?;
    for replica in [3, 2] {
        cluster.wait("each intact replica to lead", TIMEOUT, |cluster| {
            let order = [replica, 5 - replica, 1];
            cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&order)).and(conn.elect_preferred()))?;
            Ok((cluster.leaders(TOPIC)?[0].leader == replica).then_some(()))
        })?;
        wait_for_keys(&mut cluster, &["a", "b"])?;
    }

    damage_and_start(&mut cluster, 1, "superseded")?;
    expect_everywhere(&mut cluster, &[("a", "1"), ("b", "2")])
}

#[test]
fn the_only_in_sync_replica_drops_its_damaged_uncommitted_records() -> Result<()> {
    damage_the_only_in_sync_replica(&["uncommitted"], "truncating records")
}

#[test]
fn the_only_in_sync_replica_repairs_a_committed_record_beside_them() -> Result<()> {
    damage_the_only_in_sync_replica(&["uncommitted", "acknowledged"], "repaired damaged records")
}

fn damage_the_only_in_sync_replica(values: &[&str], remedy: &str) -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "delete", "2")?;
    put(&cluster, &[("a", Some("acknowledged"))])?;
    cluster.stop(2)?;
    wait_for_isr(&mut cluster, &[1])?;
    let producer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("acks", "1").create()?;
    send(&producer, &[("b", Some("uncommitted"))])?;
    fill_journal(&mut cluster, 1)?;

    cluster.stop(1)?;
    values.iter().try_for_each(|value| damage(&cluster, 1, value))?;
    cluster.start_node(1)?;
    cluster.start_node(2)?;
    let is_resolved = |log: String| log.contains(remedy) || log.contains("replaced the log");
    cluster.wait(remedy, TIMEOUT, |cluster| Ok(is_resolved(cluster.log_text(1)).then_some(())))?;
    expect_everywhere(&mut cluster, &[("a", "acknowledged")])
}

#[test]
fn a_repair_from_an_uncleaned_replica_revives_no_deleted_key() -> Result<()> {
    let mut cluster = start(&plan().set_on(2, BACKOFF, NEVER), &[1, 2], "compact", "1")?;
    // Large enough for a block of its own, so that the tombstone's batch stays intact.
    let value = format!("searchable{}", " ".repeat(70_000));
    put(&cluster, &[("j", Some(&value)), ("k", Some("1"))])?;
    put(&cluster, &[("k", None), ("z", Some("1"))])?;
    cluster.wait("the value to be removed", TIMEOUT, |cluster| {
        Ok((read_committed(cluster, TOPIC, 0)?.len() < 4).then_some(()))
    })?;

    cluster.stop(1)?;
    damage_and_start(&mut cluster, 1, "searchable")?;
    enable_cleaner(&mut cluster, 2)?;
    lead(&mut cluster, TOPIC, 1)?;
    wait_for_keys(&mut cluster, &["j", "z"])?;
    expect_everywhere(&mut cluster, &[("j", &value), ("z", "1")])
}

#[test]
fn damage_in_the_tombstone_of_an_uncleaned_replica_revives_no_deleted_key() -> Result<()> {
    let mut cluster = start(&plan().set_on(1, BACKOFF, NEVER), &[2, 3, 1], "compact", "2")?;
    let padding = " ".repeat(70_000);
    let value = format!("searchable{padding}");
    put(&cluster, &[("k", Some(&padding))])?;
    put(&cluster, &[("k", None), ("j", Some(&value))])?;
    // Each overwrite takes another pass, so the tombstone is past its retention.
    for _ in 0..3 {
        put(&cluster, &[("z", Some("1"))])?;
        cluster.wait("a pass", TIMEOUT, |cluster| Ok((read_committed(cluster, TOPIC, 0)?.len() <= 3).then_some(())))?;
    }
    fill_journal(&mut cluster, 1)?;

    cluster.stop(1)?;
    damage_and_start(&mut cluster, 1, "searchable")?;
    expect_everywhere(&mut cluster, &[("j", &value), ("z", "1")])
}

#[test]
fn a_tombstone_stays_until_the_slowest_replica_has_cleaned() -> Result<()> {
    let mut cluster = start(&plan().set_on(2, BACKOFF, NEVER), &[1, 2], "compact", "1")?;
    put(&cluster, &[("k", Some("1"))])?;
    put(&cluster, &[("k", None), ("z", Some("1"))])?;
    // Each overwrite takes another pass.
    for _ in 0..3 {
        put(&cluster, &[("z", Some("1"))])?;
        wait_for_keys(&mut cluster, &["k", "z"])?;
    }

    enable_cleaner(&mut cluster, 2)?;
    wait_for_keys(&mut cluster, &["z"])
}
