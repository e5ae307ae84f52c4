//! Damaged data directories: a cluster repairs itself, and a single node refuses to serve a shortened log.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Batch, FetchPart, ProducePart, records};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: i32 = 3;
const RECORDS: i32 = 60;
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug)]
enum Damage {
    JournalBit,
    WalBit,
    MissingStore,
}

fn value(number: i32) -> Vec<u8> {
    format!("record-{number:04}").into_bytes()
}

/// Produces with `acks=all` and commits an offset.
fn fill(nodes: i32) -> Result<Cluster> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, nodes).set("offsets.topic.num.partitions", "3"))?;
    cluster.create_topic(TOPIC, PARTITIONS, nodes as i16, &[("retention.ms", "-1")])?;
    cluster.wait("an acknowledged commit", TIMEOUT, |cluster| {
        let commit = coordinator(cluster).and_then(|id| cluster.connect(id)?.commit(GROUP, TOPIC, 7));
        Ok(commit.ok().filter(|error| *error == 0))
    })?;
    for number in 0..RECORDS {
        let (partition, batch) = (number % PARTITIONS, Batch::of_values([&value(number)[..]], 0).encode());
        let mut conn = cluster.connect_patiently(cluster.leader(TOPIC, partition)?)?;
        assert_eq!(conn.produce(&ProducePart { topic: TOPIC, partition, batch: &batch }, -1)?.error, 0);
    }
    Ok(cluster)
}

fn coordinator(cluster: &Cluster) -> Result<i32> {
    cluster.ask(|conn| conn.coordinator(GROUP))
}

/// The number of records, and the committed offset.
fn contents(cluster: &mut Cluster, asked: i32) -> Result<(usize, i64)> {
    let (_, committed) = cluster.wait("the committed offset", TIMEOUT, |cluster| {
        let found = coordinator(cluster).and_then(|id| cluster.connect(id)?.committed(GROUP, TOPIC, 0));
        Ok(found.ok().filter(|(error, _)| *error == 0))
    })?;
    let count = cluster.wait("every partition", TIMEOUT, |cluster| {
        let count = |partition| {
            let leader = cluster.connect(asked)?.partitions(TOPIC)?[partition as usize].leader;
            let part = FetchPart { topic: TOPIC, partition, offset: 0, max_bytes: 1 << 20 };
            let fetched = cluster.connect(leader)?.fetch(&part, 0)?;
            anyhow::ensure!(fetched.error == 0);
            let values: Vec<_> = records(&fetched.records)?.into_iter().map(|record| record.value).collect();
            assert!(values.iter().zip(0..).all(|(found, n)| *found == value(n * PARTITIONS + partition)));
            Ok(values.len())
        };
        Ok((0..PARTITIONS).map(count).sum::<Result<usize>>().ok())
    })?;
    Ok((count, committed))
}

/// Flips a bit in the first file of `dir` that contains `text`, and returns the file's path and intact contents.
fn flip(dir: &Path, extension: &str, text: &[u8]) -> Result<(PathBuf, Vec<u8>)> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let intact = fs::read(&path)?;
        let found = intact.windows(text.len()).position(|window| window == text);
        if let Some(at) = found.filter(|_| path.extension().is_some_and(|e| e == extension)) {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            fs::write(&path, damaged)?;
            return Ok((path, intact));
        }
    }
    None.with_context(|| format!("no *.{extension} in {} has the text", dir.display()))
}

fn inflict(damage: Damage, data: &Path) -> Result<()> {
    match damage {
        Damage::JournalBit => flip(&data.join("store/journal"), "seg", &value(RECORDS / 2)).map(drop),
        Damage::WalBit => flip(&data.join("store/db"), "log", &[0x12, 0, 0, 0, 0, 0, 0, 0]).map(drop),
        Damage::MissingStore => Ok(fs::remove_dir_all(data.join("store"))?),
    }
}

fn a_cluster_repairs(damage: Damage, end: fn(&mut Cluster, i32) -> Result<()>) -> Result<()> {
    let mut cluster = fill(3)?;
    cluster.wait_in_sync("__consumer_offsets", TIMEOUT)?;
    [3, 2, 1].into_iter().try_for_each(|id| end(&mut cluster, id))?;
    let data = cluster.spec(1).data_dir();
    inflict(damage, &data)?;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_whole(TIMEOUT)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    let log = cluster.log_text(1);
    assert!(log.contains(" ERROR ") && log.contains("fetches them again"), "{log}");
    assert_eq!(data.join("store.damaged-1").is_dir(), !matches!(damage, Damage::MissingStore));

    // The repaired node serves everything once it leads.
    cluster.wait("node 1 to lead a partition", TIMEOUT, |cluster| {
        cluster.ask(|conn| conn.elect_preferred())?;
        Ok(cluster.leaders(TOPIC)?.iter().any(|view| view.leader == 1).then_some(()))
    })?;
    assert_eq!(contents(&mut cluster, 1)?, (RECORDS as usize, 7));
    Ok(())
}

#[test]
fn a_cluster_repairs_a_journal_after_a_clean_stop() -> Result<()> {
    a_cluster_repairs(Damage::JournalBit, |cluster, id| cluster.stop(id).map(drop))
}

#[test]
fn a_cluster_repairs_a_rocksdb_wal_after_a_crash() -> Result<()> {
    a_cluster_repairs(Damage::WalBit, Cluster::kill9)
}

#[test]
fn a_cluster_repairs_a_missing_store_after_a_crash() -> Result<()> {
    a_cluster_repairs(Damage::MissingStore, Cluster::kill9)
}

#[test]
fn a_single_node_refuses_to_start_until_the_file_is_restored() -> Result<()> {
    let mut cluster = fill(1)?;
    let data = cluster.spec(1).data_dir();
    let cases: [(&str, &str, &[u8], &str); 3] = [
        ("store/journal", "seg", &value(RECORDS / 2), "orders-0, orders-1, orders-2"),
        ("store/db", "log", &[0x12, 0, 0, 0, 0, 0, 0, 0], "accept-data-loss"),
        ("__cluster_metadata", "log", TOPIC.as_bytes(), "metadata log cannot be read"),
    ];
    for (dir, extension, text, message) in cases {
        cluster.kill9(1)?;
        let (file, intact) = flip(&data.join(dir), extension, text)?;
        for _ in 0..2 {
            let log = cluster.refused(1, TIMEOUT)?;
            assert!(log.contains(dir) && log.contains(message), "{log}");
        }
        fs::write(file, intact)?;
        cluster.start_node(1)?;
        assert_eq!(contents(&mut cluster, 1)?, (RECORDS as usize, 7), "{dir}");
    }
    Ok(())
}

#[test]
fn a_single_node_starts_without_the_lost_records_once_the_operator_accepts() -> Result<()> {
    let mut cluster = fill(1)?;
    let data = cluster.spec(1).data_dir();
    for (damage, left) in [(Damage::JournalBit, (RECORDS as usize / 2, 7)), (Damage::MissingStore, (0, -1))] {
        cluster.kill9(1)?;
        inflict(damage, &data)?;
        assert!(cluster.refused(1, TIMEOUT)?.contains("accept-data-loss"), "{damage:?}");
        fs::write(data.join("accept-data-loss"), "")?;
        cluster.start_node(1)?;
        assert!(cluster.log_text(1).contains("accepting the loss of data"), "{damage:?}");
        assert!(!data.join("accept-data-loss").exists());
        cluster.restart(1)?;
        assert_eq!(contents(&mut cluster, 1)?, left, "{damage:?}");
    }
    Ok(())
}
