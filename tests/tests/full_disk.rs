//! A disk that is really full: a small tmpfs as data directory. Producers get an error that tells them to try
//! again, consumers still read, and when there is space again everything goes on without a restart.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use millrace_tests::bench::load::{next_offset, ready_batch};
use millrace_tests::cluster::Ramdisk;
use millrace_tests::harness::{Broker, Dir, Peer, Spec, proc};
use millrace_tests::raw::{Conn, FetchPart, ProducePart};

const TOPIC: &str = "full";
const DISK_MIB: u64 = 256;
const FILLER_BYTES: usize = 96 << 20;
const BATCH: usize = 128 << 10;
/// LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS (before and after the
/// append), KAFKA_STORAGE_ERROR: clients try again after these.
const RETRIABLE: [i16; 6] = [5, 6, 7, 19, 20, 56];

/// Reads the partition from its start; returns where it ends and how many batch bytes were read.
fn read_all(port: u16) -> anyhow::Result<(i64, u64)> {
    let mut conn = Conn::open(port)?;
    let (mut offset, mut bytes) = (0, 0);
    loop {
        let got = conn.fetch(&FetchPart { topic: TOPIC, partition: 0, offset, max_bytes: 4 << 20 }, 100)?;
        anyhow::ensure!(got.error == 0, "fetch at {offset}: error {}", got.error);
        let (next, whole) = next_offset(&got.records, offset);
        bytes += whole;
        if next == offset {
            return Ok((offset, bytes));
        }
        offset = next;
    }
}

#[test]
fn producers_wait_consumers_read_and_space_brings_it_back() -> anyhow::Result<()> {
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), DISK_MIB)?;
    let spec = Spec::new(Peer::from_env())?.set("log.dirs", &disk.path().join("data").display().to_string());
    let spec = spec.expect_log("space").expect_log("os error 28").expect_log("full");
    let mut broker = Broker::start(&spec)?;
    let mut conn = Conn::open(broker.port())?;
    conn.create_and_wait(TOPIC, 1, &[])?;
    let filler = disk.path().join("filler");
    fs::write(&filler, vec![1u8; FILLER_BYTES])?;

    let batch = ready_batch(BATCH, 1024);
    let part = ProducePart { topic: TOPIC, partition: 0, batch: &batch };
    let records = (BATCH / 1024) as i64;
    let mut acknowledged = 0;
    let error = loop {
        let result = conn.produce(&part, -1)?;
        if result.error != 0 {
            break result.error;
        }
        assert_eq!(result.base_offset, acknowledged);
        acknowledged += records;
        assert!((acknowledged as u64) << 10 < DISK_MIB << 20, "more fits on the disk than it has");
    };
    assert!(RETRIABLE.contains(&error), "error {error} does not tell a producer to try again");
    assert!(acknowledged > 0, "nothing was accepted before the disk was full");
    assert!(broker.is_running(), "the broker ended\n{}", broker.log_text());

    let (end, bytes) = read_all(broker.port())?;
    assert_eq!(end, acknowledged, "readable up to {end}");
    assert!(bytes > acknowledged as u64 * 1024);

    fs::remove_file(&filler)?;
    let result = proc::wait_for("acceptance after there is space", Duration::from_secs(30), || {
        let result = conn.produce(&part, -1)?;
        std::thread::sleep(Duration::from_millis(20));
        Ok((result.error == 0).then_some(result))
    })
    .map_err(|e| anyhow::anyhow!("{e}\n{}", broker.log_text()))?;
    // What failed may be there or not, but never twice and never in place of something acknowledged.
    assert!(result.base_offset >= acknowledged, "{} was acknowledged twice", result.base_offset);
    let (end, _) = read_all(broker.port())?;
    assert_eq!(end, result.base_offset + records);
    broker.stop()?;

    let broker = Broker::start(&spec)?;
    assert_eq!(read_all(broker.port())?.0, end, "after a restart");
    broker.stop()?;
    drop(disk);
    Ok(())
}

#[test]
fn deleting_a_topic_lets_the_producers_of_another_go_on() -> anyhow::Result<()> {
    const MIB: u64 = 640;
    const GONE: &str = "gone";
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), MIB)?;
    let spec = Spec::new(Peer::from_env())?.set("log.dirs", &disk.path().join("data").display().to_string());
    let broker = Broker::start(&spec.expect_log("space").expect_log("full"))?;
    let mut conn = Conn::open(broker.port())?;
    let batch = ready_batch(BATCH, 1024);
    let produce = |conn: &mut Conn, topic| conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1);
    for topic in [TOPIC, GONE] {
        conn.create_and_wait(topic, 1, &[])?;
    }
    // Both take turns, so that every file holds half of each.
    let mut kept = 0;
    while produce(&mut conn, GONE)?.error == 0 && produce(&mut conn, TOPIC)?.error == 0 {
        kept += BATCH as u64;
    }
    assert!(kept > MIB << 18, "{kept} bytes of each topic were accepted before the disk was full");
    assert_eq!(conn.delete_topic(GONE)?, 0);
    let deleted = Instant::now();
    // A good part of what was deleted can be written again.
    let goal = kept / 2;
    let mut written = 0;
    let mut first = None;
    proc::wait_for("room for what was deleted", Duration::from_secs(30), || {
        while written < goal && produce(&mut conn, TOPIC)?.error == 0 {
            first.get_or_insert_with(|| deleted.elapsed());
            written += BATCH as u64;
        }
        Ok((written >= goal).then_some(()))
    })
    .map_err(|e| anyhow::anyhow!("{e}: {written} of {goal}\n{}", broker.log_text()))?;
    eprintln!("accepted again {first:?} after the deletion, {} MB after {:?}", written >> 20, deleted.elapsed());
    let (_, bytes) = read_all(broker.port())?;
    assert!(bytes >= kept + written, "{bytes} bytes are left of {}", kept + written);
    broker.stop()?;
    Ok(())
}

/// Every file below `dir`, with its contents.
fn contents(dir: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files.append(&mut contents(&path)?);
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}

#[test]
fn a_start_on_a_full_disk_fails_and_changes_nothing() -> anyhow::Result<()> {
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), 128)?;
    let [used, new] = ["used", "new"].map(|name| disk.path().join(name));
    // Two stores leave less free space on this disk than their reserves.
    let spec = |data: &Path| {
        anyhow::Ok(Spec::new(Peer::Millrace)?.set("log.dirs", &data.display().to_string()).expect_log("disk full"))
    };
    Broker::start(&spec(&used)?)?.stop()?;
    let before = contents(&used)?;
    disk.fill()?;
    for data in [&used, &new] {
        let mut broker = Broker::spawn(&spec(data)?)?;
        assert_eq!(broker.wait_exit(Duration::from_secs(60))?.code(), Some(1));
        let log = broker.log_text();
        for text in [&data.display().to_string(), "no space left", "free some space", "log.dirs"] {
            assert!(log.contains(text), "{text:?} is not in {log}");
        }
    }
    assert!(contents(&used)? == before, "the failed start changed the directory");
    disk.free()?;
    [used, new].iter().try_for_each(|data| Broker::start(&spec(data)?)?.stop().map(drop))
}
