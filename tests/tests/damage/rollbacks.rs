//! Clients that keep running while their cluster goes back in time.

use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::damage::replace_dir;
use millrace_tests::harness::Peer;
use millrace_tests::harness::proc::wait_for;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use super::{TIMEOUT, data, plan, scratch, small, succeed};
use crate::compaction::read_committed;
use crate::link_kafka::writer::Writer;

const TOPIC: &str = "t";
/// The first rollback skips at least this many leader epochs.
pub const SKIPPED_EPOCHS: i32 = 10_000;
/// A restore allows for two elections per second since the one before it.
const ELECTIONS_OF_A_HISTORY: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Method {
    Backup,
    CopiedDirectories,
    /// Leaves the unchanged files in place.
    Rsync,
}

fn rsync(from: &Path, to: &Path) -> Result<()> {
    let status =
        Command::new("rsync").args(["--archive", "--checksum", "--delete"]).arg(from.join("")).arg(to).status()?;
    ensure!(status.success(), "rsync: {status}");
    Ok(())
}

fn save(cluster: &mut Cluster, method: Method) -> Result<()> {
    if let Method::Backup = method {
        succeed(cluster, &["backup", "create", scratch(cluster, 1, "saved").to_str().unwrap()])?;
    }
    restart_all(cluster, |cluster, id| match method {
        Method::Backup => Ok(()),
        Method::Rsync => rsync(&cluster.spec(id).data_dir(), &scratch(cluster, id, "saved")),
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
        Method::Rsync => rsync(&scratch(cluster, id, "saved"), &cluster.spec(id).data_dir()),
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

/// The second restore is of a state whose epochs have only just followed the clock. The third is of the first state again.
fn a_repeated_rollback_is_undone(method: Method) -> Result<()> {
    let mut cluster = Cluster::start(&plan(1)?)?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 0..1)?;
    save(&mut cluster, method)?;
    restore(&mut cluster, method)?;

    let saved = scratch(&cluster, 1, "saved");
    let first = scratch(&cluster, 1, "first");
    std::fs::rename(&saved, &first)?;
    save(&mut cluster, method)?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "100");
    config.set("group.id", "group").set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TOPIC, 0, Offset::Offset(1))?;
    consumer.assign(&assignment)?;

    restore(&mut cluster, method)?;
    let restored = Instant::now();
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 10..15)?;
    expect_next(&mut cluster, &consumer, 10..15)?;
    let abandoned_epoch = cluster.leaders(TOPIC)?[0].leader_epoch;
    cluster.wait("the clock", TIMEOUT, |_| Ok((restored.elapsed() >= ELECTIONS_OF_A_HISTORY).then_some(())))?;

    replace_dir(&first, &saved)?;
    restore(&mut cluster, method)?;
    assert!(cluster.leaders(TOPIC)?[0].leader_epoch > abandoned_epoch);
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 20..30)?;
    expect_next(&mut cluster, &consumer, 20..30)
}

#[test]
fn an_older_backup_is_restored_after_a_backup_of_the_restored_cluster() -> Result<()> {
    a_repeated_rollback_is_undone(Method::Backup)
}

#[test]
fn an_older_copy_is_put_back_after_a_copy_of_the_restored_cluster() -> Result<()> {
    a_repeated_rollback_is_undone(Method::CopiedDirectories)
}

#[test]
fn a_copy_is_put_back_onto_the_existing_files() -> Result<()> {
    clients_lose_nothing(1, Method::Rsync, 1)
}

#[test]
fn the_copied_directories_of_a_cluster_are_put_back() -> Result<()> {
    clients_lose_nothing(3, Method::CopiedDirectories, 1)
}

/// The one that stayed down is no copy, and its log is at least as recent as theirs.
#[test]
fn the_copies_of_a_majority_are_put_back() -> Result<()> {
    let mut cluster = Cluster::start(&plan(3)?)?;
    cluster.create_topic(TOPIC, 1, 3, &[])?;
    let stopped = cluster.active_controller()?;
    let copied = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != stopped));
    for id in &copied {
        cluster.kill9(*id)?;
    }
    cluster.stop(stopped)?;

    for id in &copied {
        replace_dir(&cluster.spec(*id).data_dir(), &scratch(&cluster, *id, "saved"))?;
        replace_dir(&scratch(&cluster, *id, "saved"), &cluster.spec(*id).data_dir())?;
    }
    for id in cluster.ids() {
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert!(cluster.leaders(TOPIC)?[0].leader_epoch >= SKIPPED_EPOCHS);
    Ok(())
}

/// Nothing shows that a moved directory or a snapshot of its volume is older, so the operator says so.
#[test]
fn a_restore_is_undone_as_the_manual_says() -> Result<()> {
    let mut cluster = Cluster::start(&plan(1)?)?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    let writer = Writer::idempotent(&cluster)?;
    save(&mut cluster, Method::Backup)?;
    writer.write(TOPIC, 0, 0..1)?;

    let dir = cluster.spec(1).data_dir();
    let original = scratch(&cluster, 1, "original");
    restart_all(&mut cluster, |cluster, id| {
        std::fs::rename(&dir, &original)?;
        succeed(cluster, &["backup", "restore", scratch(cluster, id, "saved").to_str().unwrap(), &data(cluster, id)])
            .map(drop)
    })?;
    let restored = Instant::now();
    let abandoned_epoch = cluster.leaders(TOPIC)?[0].leader_epoch;
    cluster.wait("the clock", TIMEOUT, |_| Ok((restored.elapsed() >= ELECTIONS_OF_A_HISTORY).then_some(())))?;

    restart_all(&mut cluster, |_, _| {
        std::fs::remove_dir_all(&dir)?;
        std::fs::rename(&original, &dir)?;
        Ok(std::fs::remove_file(dir.join("__cluster_metadata.committed"))?)
    })?;
    assert!(cluster.leaders(TOPIC)?[0].leader_epoch > abandoned_epoch);
    writer.write(TOPIC, 0, 1..2)?;
    assert_eq!(read_committed(&cluster, TOPIC, 0)?.len(), 2);
    Ok(())
}

/// No leader epoch shows that the records below the consumers' position have changed.
#[test]
fn group_members_continue_at_the_restored_offsets_when_the_cluster_goes_forward_again() -> Result<()> {
    let plan = plan(1)?
        .set("group.consumer.min.heartbeat.interval.ms", "200")
        .set("group.consumer.heartbeat.interval.ms", "200");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 0..1)?;

    let mut consumers: Vec<BaseConsumer> = Vec::new();
    for protocol in ["classic", "consumer"] {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "100");
        config.set("group.id", protocol).set("group.protocol", protocol);
        let consumer: BaseConsumer =
            config.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false").create()?;
        consumer.subscribe(&[TOPIC])?;
        wait_for_record(&mut cluster, &consumer, "0")?;
        consumer.commit_consumer_state(CommitMode::Sync)?;
        consumers.push(consumer);
    }

    let saved = scratch(&cluster, 1, "saved");
    let newer = scratch(&cluster, 1, "newer");
    succeed(&cluster, &["backup", "create", saved.to_str().unwrap()])?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 10..20)?;
    succeed(&cluster, &["backup", "create", newer.to_str().unwrap()])?;

    restore(&mut cluster, Method::Backup)?;
    let restored = Instant::now();
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 20..23)?;
    for consumer in &consumers {
        wait_for_record(&mut cluster, consumer, "22")?;
    }
    cluster.wait("the clock", TIMEOUT, |_| Ok((restored.elapsed() >= ELECTIONS_OF_A_HISTORY).then_some(())))?;

    replace_dir(&newer, &saved)?;
    restore(&mut cluster, Method::Backup)?;
    consumers.iter().try_for_each(|consumer| wait_for_record(&mut cluster, consumer, "10"))
}

fn wait_for_record(cluster: &mut Cluster, consumer: &BaseConsumer, value: &str) -> Result<()> {
    cluster.wait(&format!("the record {value}"), TIMEOUT, |_| {
        let message = consumer.poll(Duration::from_millis(50)).and_then(Result::ok);
        Ok(message.filter(|message| message.payload() == Some(value.as_bytes())).map(drop))
    })
}

#[test]
fn no_transaction_commits_across_a_restore() -> Result<()> {
    no_transaction_commits(|_| Ok(()))
}

/// The second restore skips only a few leader epochs.
#[test]
fn no_transaction_commits_across_a_restore_that_follows_another() -> Result<()> {
    no_transaction_commits(|cluster| {
        save(cluster, Method::Backup)?;
        restore(cluster, Method::Backup)?;
        Ok(std::fs::remove_dir_all(scratch(cluster, 1, "saved"))?)
    })
}

fn no_transaction_commits(prepare: fn(&mut Cluster) -> Result<()>) -> Result<()> {
    let mut cluster = Cluster::start(&plan(1)?.set("transaction.state.log.num.partitions", "1"))?;
    cluster.create_topic(TOPIC, 2, 1, &[])?;
    prepare(&mut cluster)?;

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

#[test]
fn a_running_broker_stops_if_its_controller_goes_back_in_time() -> Result<()> {
    let mut cluster = Cluster::start(&small(Plan::split(Peer::Millrace, 1, 1)))?;
    let dir = cluster.spec(101).data_dir();
    cluster.stop(101)?;
    replace_dir(&dir, &scratch(&cluster, 101, "saved"))?;
    cluster.start_node(101)?;
    for number in 0..10 {
        cluster.create_topic(&format!("lost-{number}"), 1, 1, &[])?;
    }

    cluster.stop(101)?;
    replace_dir(&scratch(&cluster, 101, "saved"), &dir)?;
    cluster.spawn(101)?;
    wait_for("the broker's exit", TIMEOUT, || Ok((cluster.reap()? == [1]).then_some(())))?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains("the cluster's metadata is an older copy"));
    Ok(())
}

#[test]
fn a_broker_from_another_backup_than_its_controller_does_not_start() -> Result<()> {
    let mut cluster = Cluster::start(&small(Plan::split(Peer::Millrace, 1, 1)))?;
    let backup = |cluster: &Cluster, id| scratch(cluster, id, "backup").display().to_string();
    for id in [1, 101] {
        succeed(&cluster, &["backup", "create", &backup(&cluster, id)])?;
    }
    for (id, role) in [(1, "--node=1"), (101, "--controller")] {
        cluster.stop(id)?;
        std::fs::remove_dir_all(data(&cluster, id))?;
        succeed(&cluster, &["backup", "restore", &backup(&cluster, id), &data(&cluster, id), role])?;
    }

    cluster.spawn(101)?;
    for _ in 0..2 {
        assert!(cluster.start_failing(1, TIMEOUT)?.contains("restored from another backup"));
    }
    Ok(())
}

#[test]
fn a_restored_broker_does_not_join_an_empty_cluster_with_its_id() -> Result<()> {
    restore_only_the_broker("topics", &["topic", "create", TOPIC])?;
    restore_only_the_broker("settings", &["config", "set", "cluster", "log.retention.ms=-1", "--yes"])?;
    restore_only_the_broker("quotas", &["quota", "set", "--user", "alice", "producer_byte_rate=1000000"])
}

/// `create` makes the backup's only content, which is of this `kind`.
fn restore_only_the_broker(kind: &str, create: &[&str]) -> Result<()> {
    let plan = small(Plan::split(Peer::Millrace, 1, 1)).env("CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qk");
    let mut cluster = Cluster::start(&plan)?;
    succeed(&cluster, create)?;
    let backup = scratch(&cluster, 1, "backup").display().to_string();
    succeed(&cluster, &["backup", "create", &backup])?;

    for id in [1, 101] {
        cluster.stop(id)?;
        std::fs::remove_dir_all(data(&cluster, id))?;
    }
    succeed(&cluster, &["backup", "restore", &backup, &data(&cluster, 1)])?;

    cluster.spawn(101)?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains(&format!("knows none of the restored {kind}")));

    std::fs::write(cluster.spec(1).data_dir().join("restored-metadata"), "damaged")?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains("restore each from the same backup"));
    Ok(())
}

#[test]
fn a_broker_that_misses_a_rollback_and_its_undoing_mixes_no_histories() -> Result<()> {
    let mut cluster = Cluster::start(&small(Plan::split(Peer::Millrace, 2, 1)))?;
    let dir = cluster.spec(101).data_dir();
    cluster.stop(2)?;
    cluster.stop(101)?;
    replace_dir(&dir, &scratch(&cluster, 101, "older"))?;
    cluster.start_node(101)?;
    cluster.create_topic(TOPIC, 1, 1, &[])?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 0..3)?;

    for (away, back, entries) in [("newer", "older", 10), ("older", "newer", 30)] {
        cluster.pause(1)?;
        cluster.stop(101)?;
        replace_dir(&dir, &scratch(&cluster, 101, away))?;
        replace_dir(&scratch(&cluster, 101, back), &dir)?;
        cluster.spawn(101)?;

        // The controller's index passes that of broker 1.
        std::fs::remove_dir_all(data(&cluster, 2))?;
        cluster.start_node(2)?;
        for number in 0..entries {
            let name = &format!("{back}-{number}");
            cluster.create(&NewTopic {
                name,
                partitions: -1,
                replicas: -1,
                assignment: vec![vec![2]],
                configs: Vec::new(),
            })?;
        }
        cluster.restart(101)?;
        cluster.stop(2)?;

        cluster.resume(1)?;
        cluster.wait("the controller's topics on broker 1", TIMEOUT, |cluster| {
            let listed = succeed(cluster, &["topic", "list", "-o", "json"])?;
            Ok((listed.contains(&format!("{back}-0")) && !listed.contains(away)).then_some(()))
        })?;
    }

    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(read_committed(&cluster, TOPIC, 0)?.len(), 3);
    Ok(())
}
