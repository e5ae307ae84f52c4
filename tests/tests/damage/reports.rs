//! How the log, the metrics, `/readyz` and `millrace doctor` report damage.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::failover::lead;
use millrace_tests::damage::replace_dir;
use millrace_tests::raw::{ProducePart, sample_batch};

use super::ledger::{LARGE_RECORDS, Ledger, TOPIC, label, read};
use super::{TIMEOUT, UNHEALTHY, data, flip, millrace, page, plan, scratch, split_plan, succeed};

fn wait_for_metric(cluster: &mut Cluster, id: i32, has: impl Fn(&str) -> bool) -> Result<String> {
    cluster.wait("a metric", TIMEOUT, |cluster| {
        let (_, metrics) = page(cluster, id, "/metrics")?;
        Ok(metrics.lines().find(|line| has(line)).map(str::to_owned))
    })
}

fn wait_for_repair(cluster: &mut Cluster, id: i32) -> Result<()> {
    let repaired = |line: &str| line.starts_with("millrace_storage_repaired_batches_total") && !line.ends_with(" 0");
    wait_for_metric(cluster, id, repaired).map(drop)
}

#[test]
fn the_scrubber_finds_damage_in_unread_data_and_every_report_shows_it() -> Result<()> {
    let (mut cluster, ledger) = Ledger::start(&plan(1)?)?;
    cluster.kill9(1)?;
    let (file, intact) = flip(&cluster.spec(1).data_dir().join("store/db"), "sst", label(1, 4).as_bytes())?;
    cluster.start_node(1)?;
    let metric = wait_for_metric(&mut cluster, 1, |line| line.starts_with("millrace_storage_fault{"))?;
    let ((status, ready), (code, doctor, _)) = (page(&cluster, 1, "/readyz")?, millrace(&cluster, &["doctor"])?);
    assert_eq!((status, code), (503, UNHEALTHY), "{ready}\n{doctor}");
    let name = file.file_name().unwrap().display().to_string();
    for report in [&metric, &ready, &doctor, &cluster.log_text(1)] {
        assert!([&name, "orders-1", "4-4"].iter().all(|part| report.contains(part)), "{report}");
        assert!(*report == metric || report.contains("millrace storage repair"), "{report}");
    }
    let (code, _, why) = millrace(&cluster, &["backup", "create", scratch(&cluster, 1, "backup").to_str().unwrap()])?;
    assert!(code == UNHEALTHY && why.contains("orders-1"), "{why}");
    assert!(read(&cluster, 1, 1).is_err() && ledger.is_served_by(&cluster, 1, 0)?);

    fs::write(file, intact)?;
    ledger.wait_served(&mut cluster)?;
    cluster.wait("readiness", TIMEOUT, |cluster| Ok((page(cluster, 1, "/readyz")?.0 == 200).then_some(())))
}

#[test]
fn a_failed_read_moves_the_leadership_and_repairs_the_replica() -> Result<()> {
    let (mut cluster, ledger) = Ledger::start(&plan(3)?.set("log.scrub.bytes.per.second", "0"))?;
    let leader = cluster.leader(TOPIC, 0)?;
    // After a restart the records are no longer in memory.
    cluster.restart(leader)?;
    lead(&mut cluster, TOPIC, leader)?;
    let epoch = cluster.leaders(TOPIC)?[0].leader_epoch;
    flip(&cluster.spec(leader).data_dir().join("store/db"), "sst", label(0, 4).as_bytes())?;
    ledger.wait_served(&mut cluster)?;
    wait_for_repair(&mut cluster, leader)?;
    assert!(cluster.leaders(TOPIC)?[0].leader_epoch > epoch, "{}", cluster.logs());
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    cluster.stop(leader)?;
    succeed(&cluster, &["storage", "verify", &data(&cluster, leader)]).map(drop)
}

#[test]
fn replicas_that_are_all_damaged_in_different_places_repair_each_other() -> Result<()> {
    let (mut cluster, ledger) = Ledger::start(&plan(3)?)?;
    (1..=3).try_for_each(|id| cluster.kill9(id))?;
    for id in 1..=3 {
        flip(&cluster.spec(id).data_dir().join("store/db"), "sst", label(0, 2 * id as usize).as_bytes())?;
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    (1..=3).try_for_each(|id| wait_for_repair(&mut cluster, id))?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    ledger.wait_served(&mut cluster)
}

/// Damages broker 1's replica while the directories of the `offline` brokers fail to open. They include broker 3, which
/// has the only eligible replica, so the partition has no leader.
fn a_repair_waits_for_intact_replicas(offline: &[i32]) -> Result<()> {
    const NO_COPY: &str = "No other replica has these records";

    let (mut cluster, ledger) = Ledger::start(&split_plan().set("min.insync.replicas", "1"))?;
    for id in 1..=2 {
        cluster.stop(id)?;
        cluster.wait("a smaller ISR", TIMEOUT, |cluster| {
            Ok(cluster.leaders(TOPIC)?.iter().all(|view| !view.isr.contains(&id)).then_some(()))
        })?;
    }
    cluster.stop(3)?;

    let current = cluster.spec(3).data_dir().join("store/db/CURRENT");
    let intact = fs::read(&current)?;
    for id in offline.iter().copied() {
        let dirs = format!("{},{}", data(&cluster, id), scratch(&cluster, id, "second").display());
        *cluster.spec_mut(id)? = cluster.spec(id).clone().set("log.dirs", &dirs);
        fs::remove_file(cluster.spec(id).data_dir().join("store/db/CURRENT"))?;
    }
    cluster.start_node(3)?;
    cluster.start_node(2)?;

    flip(&cluster.spec(1).data_dir().join("store/db"), "sst", label(0, 4).as_bytes())?;
    cluster.spec_mut(1)?.env.push(("KAFKA_LOG4J_LOGGERS".into(), "millrace_broker::run=DEBUG".into()));
    cluster.start_node(1)?;
    let log = cluster.wait("the outcome of a repair attempt", TIMEOUT, |cluster| {
        let log = cluster.log_text(1);
        Ok((log.contains(NO_COPY) || log.matches("failed to fetch copies").count() > 2).then_some(log))
    })?;
    assert!(!log.contains(NO_COPY), "{log}");

    cluster.stop(3)?;
    fs::write(current, intact)?;
    cluster.start_node(3)?;
    cluster.wait("the repair", TIMEOUT, |cluster| {
        Ok(cluster.log_text(1).contains("repaired damaged records").then_some(()))
    })?;
    ledger.wait_served(&mut cluster)
}

#[test]
fn a_replica_without_a_leader_is_not_reported_as_lacking_the_records() -> Result<()> {
    a_repair_waits_for_intact_replicas(&[3])
}

#[test]
fn a_replica_in_an_offline_directory_is_not_reported_as_lacking_the_records() -> Result<()> {
    a_repair_waits_for_intact_replicas(&[2, 3])
}

#[test]
fn a_single_node_refuses_to_start_until_the_file_is_restored() -> Result<()> {
    let (mut cluster, ledger) = Ledger::start(&plan(1)?)?;
    let (data, small) = (cluster.spec(1).data_dir(), label(0, LARGE_RECORDS + 2));
    let cases: [(&str, &str, &[u8], &str); 3] = [
        ("store/journal", "seg", small.as_bytes(), "orders-0, orders-1, orders-2"),
        ("store/db", "log", &[0x12, 0, 0, 0, 0, 0, 0, 0], "millrace storage repair"),
        ("__cluster_metadata", "log", TOPIC.as_bytes(), "metadata log cannot be read"),
    ];
    for (dir, extension, text, message) in cases {
        cluster.kill9(1)?;
        let (file, intact) = flip(&data.join(dir), extension, text)?;
        for _ in 0..2 {
            let log = cluster.start_failing(1, TIMEOUT)?;
            assert!(log.contains(dir) && log.contains(message), "{log}");
        }
        fs::write(file, intact)?;
        cluster.start_node(1)?;
        ledger.wait_served(&mut cluster)?;
    }
    Ok(())
}

#[test]
fn logs_that_older_metadata_does_not_know_are_kept_until_the_operator_deletes_them() -> Result<()> {
    let (mut cluster, _) = Ledger::start(&plan(1)?)?;
    let (dir, earlier) = (data(&cluster, 1), scratch(&cluster, 1, "earlier"));
    let metadata = cluster.spec(1).data_dir().join("__cluster_metadata");
    cluster.stop(1)?;
    replace_dir(&metadata, &earlier)?;
    cluster.start_node(1)?;
    cluster.create_topic("later", 1, 1, &[])?;
    let part = ProducePart { topic: "later", partition: 0, batch: &sample_batch(100, 100) };
    assert_eq!(cluster.connect_long_timeout(1)?.produce(&part, -1)?.error, 0);
    cluster.stop(1)?;
    replace_dir(&earlier, &metadata)?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains("--accept-stale"));

    succeed(&cluster, &["storage", "repair", &dir, "--accept-stale", "--yes"])?;
    cluster.start_node(1)?;
    wait_for_metric(&mut cluster, 1, |line| line.contains("kind=\"unknown_log\""))?;
    assert!(millrace(&cluster, &["doctor"])?.1.contains("--delete-unknown"));
    cluster.stop(1)?;
    for remaining in [true, false] {
        let report = succeed(&cluster, &["storage", "verify", &dir, "-o", "json"])?;
        assert_eq!(report.replace(' ', "").contains("\"unknown\":true"), remaining, "{report}");
        succeed(&cluster, &["storage", "repair", &dir, "--delete-unknown", "--yes"])?;
    }
    cluster.start_node(1)?;
    assert!(!millrace(&cluster, &["doctor"])?.1.contains("--delete-unknown"));
    Ok(())
}

/// Writes twice: followers learn with the second write that the first is committed.
fn write_committed(cluster: &mut Cluster, ledger: &mut Ledger) -> Result<()> {
    (0..2).try_for_each(|_| ledger.write_small(cluster))
}

/// A copy from the same run passes every check at startup; only the followers know that it is short.
#[test]
fn followers_keep_committed_records_that_a_stale_leader_lacks() -> Result<()> {
    let (mut cluster, mut ledger) = Ledger::start(&plan(3)?)?;
    let victim = cluster.leader(TOPIC, 0)?;
    let (store, earlier) = (cluster.spec(victim).data_dir().join("store"), scratch(&cluster, victim, "earlier"));
    cluster.pause(victim)?;
    replace_dir(&store, &earlier)?;
    cluster.resume(victim)?;
    write_committed(&mut cluster, &mut ledger)?;
    [TOPIC, "__consumer_offsets"].iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    (1..=3).filter(|id| *id != victim).chain([victim]).try_for_each(|id| cluster.stop(id).map(drop))?;
    replace_dir(&earlier, &store)?;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    [TOPIC, "__consumer_offsets"].iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    ledger.wait_served(&mut cluster)
}

#[test]
fn two_stale_replicas_hand_the_leadership_to_the_intact_one() -> Result<()> {
    const STALE: [i32; 2] = [1, 2];
    let topics = [TOPIC, "__consumer_offsets"];
    let (mut cluster, mut ledger) = Ledger::start(&plan(3)?)?;
    let copies = STALE.map(|id| (id, cluster.spec(id).data_dir().join("store"), scratch(&cluster, id, "earlier")));
    for (id, store, earlier) in &copies {
        cluster.pause(*id)?;
        replace_dir(store, earlier)?;
        cluster.resume(*id)?;
    }
    topics.iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    write_committed(&mut cluster, &mut ledger)?;
    topics.iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    [3, 2, 1].into_iter().try_for_each(|id| cluster.stop(id).map(drop))?;
    copies.iter().try_for_each(|(_, store, earlier)| replace_dir(earlier, store))?;
    STALE.into_iter().try_for_each(|id| cluster.spawn(id))?;
    STALE.into_iter().try_for_each(|id| cluster.wait_up(id))?;
    cluster.wait("an ISR of the two stale replicas", TIMEOUT, |cluster| {
        Ok(cluster.leaders(TOPIC)?.iter().all(|view| view.isr.len() == STALE.len()).then_some(()))
    })?;
    cluster.start_node(3)?;
    topics.iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    ledger.wait_served(&mut cluster)
}
