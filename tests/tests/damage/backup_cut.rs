//! A backup is one consistent cut across directories and brokers.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, NewTopic};
use millrace_tests::raw::calls::{PRODUCE_VERSION, produce_body, produce_response};
use millrace_tests::raw::{Conn, ProducePart, key, sample_batch};
use millrace_wire::extensions::backup_action::{ADD_METADATA, BEGIN, PAUSE, PREPARE, RESUME, SNAPSHOT};
use millrace_wire::extensions::{BACKUP_PAUSE_MS_MAX, BackupRequest};

use super::backup_load::{Load, check_offsets, check_transactions, coordinator, create_topics, log_dirs};
use super::{TIMEOUT, UNHEALTHY, millrace, plan, scratch, succeed};

/// Each node has two directories.
fn start(nodes: i32) -> Result<Cluster> {
    let plan = plan(nodes)?
        .set("transaction.state.log.num.partitions", "3")
        .set("auto.leader.rebalance.enable", "false")
        .set("log.cleaner.backoff.ms", "200")
        .set("log.initial.task.delay.ms", "0")
        .set("log.retention.check.interval.ms", "50");
    let mut cluster = plan.prepare()?;
    for id in cluster.ids() {
        let dirs = ["a", "b"].map(|name| scratch(&cluster, id, name).display().to_string());
        cluster.spec_mut(id)?.settings.push(("log.dirs".to_owned(), dirs.join(",")));
        cluster.spawn(id)?;
    }

    cluster.wait_formed(TIMEOUT)?;
    create_topics(&mut cluster)?;
    Ok(cluster)
}

fn back_up(cluster: &Cluster, name: &str) -> Result<String> {
    let backup = scratch(cluster, 1, name).display().to_string();
    succeed(cluster, &["backup", "create", &backup])?;
    Ok(backup)
}

fn restore(cluster: &mut Cluster, backup: &str) -> Result<()> {
    for id in cluster.ids() {
        if cluster.pid(id).is_some() {
            cluster.kill9(id)?;
        }
    }
    for id in cluster.ids() {
        let dirs = log_dirs(cluster, id);
        dirs.iter().try_for_each(fs::remove_dir_all)?;
        succeed(cluster, &["backup", "restore", backup, &dirs[0], &dirs[1], &format!("--node={id}")])?;
        cluster.spawn(id)?;
    }

    cluster.wait_formed(TIMEOUT)?;
    let topics = ["t", "plain", "__consumer_offsets", "__transaction_state"];
    topics.iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))
}

fn restores_cuts(cluster: &mut Cluster, moves_replicas: bool) -> Result<()> {
    let backups = Load::during(cluster, moves_replicas, |load| {
        let take = |name| Ok((load.acknowledged()?, back_up(cluster, name)?));
        ["first", "second"].into_iter().map(take).collect::<Result<Vec<_>>>()
    })?;

    for (acknowledged, backup) in backups {
        restore(cluster, &backup)?;
        check_transactions(cluster, acknowledged)?;
        check_offsets(cluster)?;
    }
    Ok(())
}

#[test]
fn transactions_are_whole_on_one_node() -> Result<()> {
    restores_cuts(&mut start(1)?, false)
}

#[test]
fn transactions_are_whole_on_three_nodes() -> Result<()> {
    restores_cuts(&mut start(3)?, false)
}

#[test]
fn transactions_are_whole_while_replicas_and_leaders_move() -> Result<()> {
    restores_cuts(&mut start(3)?, true)
}

#[test]
fn a_broker_that_was_down_copies_its_replicas_after_the_restore() -> Result<()> {
    let mut cluster = start(3)?;
    cluster.kill9(1)?;
    // This one begins before the broker is fenced.
    back_up(&cluster, "early")?;

    cluster.wait("the group coordinator", TIMEOUT, |cluster| Ok(coordinator(cluster, "plain").ok()))?;
    restores_cuts(&mut cluster, false)
}

#[test]
fn a_backup_without_the_only_complete_replica_is_reported() -> Result<()> {
    let mut cluster = start(3)?;
    let assignment = vec![vec![3]];
    cluster.create(&NewTopic { name: "alone", partitions: -1, replicas: -1, assignment, configs: Vec::new() })?;
    cluster.kill9(3)?;

    let [backup, target] = ["backup", "target"].map(|name| scratch(&cluster, 1, name).display().to_string());
    let (code, _, why) = millrace(&cluster, &["backup", "create", &backup])?;
    assert!(code == UNHEALTHY && why.contains("1 partition(s), including alone-0"), "{code} {why}");

    let (code, _, why) = millrace(&cluster, &["backup", "restore", &backup, &target, "--node=3"])?;
    assert!(code == 0 && why.contains("alone-0"), "{code} {why}");
    Ok(())
}

/// Sends one step, as the coordinator of a cut does.
fn step(conn: &mut Conn, action: i8, max_pause_ms: i32) -> Result<()> {
    let response = conn.request(0, &BackupRequest { action, snapshot: 7, max_pause_ms, ..Default::default() })?;
    ensure!(response.error_code == 0, "{:?}", response.error_message);
    Ok(())
}

#[test]
fn an_abandoned_pause_ends_by_itself_and_voids_its_cut() -> Result<()> {
    let cluster = start(1)?;
    let mut conn = cluster.connect_long_timeout(1)?;
    step(&mut conn, PREPARE, 500)?;
    assert!(step(&mut conn, PAUSE, BACKUP_PAUSE_MS_MAX + 1).is_err());

    let started = Instant::now();
    step(&mut conn, PAUSE, 500)?;
    let written = conn.produce(&ProducePart { topic: "plain", partition: 0, batch: &sample_batch(100, 100) }, 1)?;
    assert!(written.error == 0 && started.elapsed() >= Duration::from_millis(500));

    assert!(step(&mut conn, PAUSE, 500).unwrap_err().to_string().contains("out of order"));
    step(&mut conn, SNAPSHOT, 500)?;
    assert!(step(&mut conn, RESUME, 500).unwrap_err().to_string().contains("Commits resumed"));

    let backup = scratch(&cluster, 1, "hasty");
    let (code, _, why) = millrace(&cluster, &["backup", "create", backup.to_str().unwrap(), "--max-pause-ms=1"])?;
    assert!(code == 1 && why.contains("raise --max-pause-ms") && !backup.exists(), "{code} {why}");
    back_up(&cluster, "next").map(drop)
}

#[test]
fn producers_that_fill_the_request_memory_do_not_prolong_the_pause() -> Result<()> {
    let cluster = start(1)?;
    let mut conn = cluster.connect_long_timeout(1)?.named("broker-1000000-transactions");
    step(&mut conn, PREPARE, BACKUP_PAUSE_MS_MAX)?;
    step(&mut conn, PAUSE, BACKUP_PAUSE_MS_MAX)?;

    // 18 MB, in requests below 16 KiB.
    let batch = sample_batch(15_000, 1_000);
    let body = produce_body(&ProducePart { topic: "plain", partition: 0, batch: &batch }, -1, 600_000);
    let mut producers = Vec::new();
    for _ in 0..300 {
        let mut producer = cluster.connect_long_timeout(1)?;
        (0..4).try_for_each(|_| producer.send(key::PRODUCE, PRODUCE_VERSION, &body).map(drop))?;
        producers.push(producer);
    }

    step(&mut conn, SNAPSHOT, BACKUP_PAUSE_MS_MAX)?;
    step(&mut conn, RESUME, BACKUP_PAUSE_MS_MAX)?;
    for mut producer in producers {
        assert_eq!(produce_response(&producer.receive()?.1)?.error, 0);
    }
    Ok(())
}

#[test]
fn the_requests_of_the_previous_cli_get_one_cut() -> Result<()> {
    let cluster = &start(3)?;
    let begin =
        |id| cluster.connect_long_timeout(id)?.request(0, &BackupRequest { action: BEGIN, ..Default::default() });
    let responses = std::thread::scope(|scope| {
        [3, 2, 1].map(|id| scope.spawn(move || begin(id))).map(|thread| thread.join().unwrap().unwrap())
    });

    let snapshot = responses[0].snapshot;
    for response in responses {
        assert_eq!((response.error_code, response.snapshot), (0, snapshot), "{:?}", response.error_message);
        assert!(response.files.iter().any(|file| file.name.starts_with("1/store/db/")));
    }
    let metadata = BackupRequest { action: ADD_METADATA, snapshot, ..Default::default() };
    assert_eq!(cluster.connect_long_timeout(1)?.request(0, &metadata)?.files.len(), 1);
    Ok(())
}

#[test]
fn a_cut_may_outlast_the_request_timeout() -> Result<()> {
    let cluster = start(1)?;
    let mut conn = cluster.connect_long_timeout(1)?;
    step(&mut conn, PREPARE, 6_000)?;
    step(&mut conn, PAUSE, 6_000)?;

    // The next cut waits for this record, which commits when the abandoned pause ends.
    let batch = sample_batch(100, 100);
    let body = produce_body(&ProducePart { topic: "plain", partition: 0, batch: &batch }, -1, 600_000);
    conn.send(key::PRODUCE, PRODUCE_VERSION, &body)?;

    let backup = scratch(&cluster, 1, "slow");
    succeed(&cluster, &["backup", "create", backup.to_str().unwrap(), "--timeout=4", "--max-pause-ms=30000"])?;
    assert!(backup.join("backup.json").exists());
    Ok(())
}
