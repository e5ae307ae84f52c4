//! A small tmpfs as the data directory fills up. Producers get a retriable error, consumers can still read, and writes
//! resume without a restart once space is freed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::{Duration, Instant};

use millrace_tests::bench::load::next_offset;
use millrace_tests::cluster::Ramdisk;
use millrace_tests::harness::{Broker, Dir, Peer, Spec, proc, program};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, sample_batch};

const TOPIC: &str = "full";
const DISK_MIB: u64 = 256;
const FILLER_BYTES: usize = 96 << 20;
const BATCH: usize = 128 << 10;
/// LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS (before and after the append)
/// and KAFKA_STORAGE_ERROR.
const RETRIABLE: [i16; 6] = [5, 6, 7, 19, 20, 56];

/// Reads the whole partition. Returns its end offset and the bytes read.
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
fn producers_retry_consumers_read_and_writes_resume_with_free_space() -> anyhow::Result<()> {
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), DISK_MIB)?;
    let spec = Spec::new(Peer::from_env())?.set("log.dirs", &disk.path().join("data").display().to_string());
    let spec = spec.expect_log("space").expect_log("os error 28").expect_log("full");
    let mut broker = Broker::start(&spec)?;
    let mut conn = Conn::open(broker.port())?;
    conn.create_and_wait(TOPIC, 1, &[])?;
    let filler = disk.path().join("filler");
    fs::write(&filler, vec![1u8; FILLER_BYTES])?;

    let batch = sample_batch(BATCH, 1024);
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
        assert!((acknowledged as u64) << 10 < DISK_MIB << 20, "the broker accepted more than the disk's size");
    };
    assert!(RETRIABLE.contains(&error), "error {error} is not retriable");
    assert!(acknowledged > 0, "nothing was accepted before the disk was full");
    assert!(broker.is_running(), "the broker exited\n{}", broker.log_text());

    let (end, bytes) = read_all(broker.port())?;
    assert_eq!(end, acknowledged, "readable up to {end}");
    assert!(bytes > acknowledged as u64 * 1024);

    fs::remove_file(&filler)?;
    let result = proc::wait_for("a write after space was freed", Duration::from_secs(30), || {
        let result = conn.produce(&part, -1)?;
        std::thread::sleep(Duration::from_millis(20));
        Ok((result.error == 0).then_some(result))
    })
    .map_err(|e| anyhow::anyhow!("{e}\n{}", broker.log_text()))?;
    // A failed batch may or may not be in the log, but never twice, and never in place of an acknowledged one.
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
fn deleting_a_topic_frees_space_for_another() -> anyhow::Result<()> {
    const MIB: u64 = 640;
    const GONE: &str = "gone";
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), MIB)?;
    let spec = Spec::new(Peer::from_env())?.set("log.dirs", &disk.path().join("data").display().to_string());
    let broker = Broker::start(&spec.expect_log("space").expect_log("full"))?;
    let mut conn = Conn::open(broker.port())?;
    let batch = sample_batch(BATCH, 1024);
    let produce = |conn: &mut Conn, topic| conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1);
    for topic in [TOPIC, GONE] {
        conn.create_and_wait(topic, 1, &[])?;
    }
    // Alternate the topics, so that every file holds half of each.
    let mut kept = 0;
    while produce(&mut conn, GONE)?.error == 0 && produce(&mut conn, TOPIC)?.error == 0 {
        kept += BATCH as u64;
    }
    assert!(kept > MIB << 18, "{kept} bytes of each topic were accepted before the disk was full");
    assert_eq!(conn.delete_topic(GONE)?, 0);
    let deleted = Instant::now();
    // At least half of the deleted bytes must become writable again.
    let goal = kept / 2;
    let mut written = 0;
    let mut first = None;
    proc::wait_for("the reclaimed space", Duration::from_secs(30), || {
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

#[test]
fn a_sparse_copy_of_a_directory_gets_its_ballast_back() -> anyhow::Result<()> {
    const BALLAST_BYTES: u64 = 32 << 20;
    let spec = Spec::new(Peer::Millrace)?;
    let ballast = spec.data_dir().join("ballast");
    let wait_for_ballast = || {
        proc::wait_for("the ballast", Duration::from_secs(60), || {
            Ok(fs::metadata(&ballast).is_ok_and(|file| file.blocks() * 512 >= BALLAST_BYTES).then_some(()))
        })
    };

    let broker = Broker::start(&spec)?;
    wait_for_ballast()?;
    broker.stop()?;

    fs::File::create(&ballast)?.set_len(BALLAST_BYTES)?;
    let broker = Broker::start(&spec)?;
    wait_for_ballast()?;
    broker.stop().map(drop)
}

#[test]
fn a_full_disk_shows_in_doctor_takes_commits_and_allows_a_restart() -> anyhow::Result<()> {
    let home = Dir::temp()?;
    let disk = Ramdisk::mount(&home.path().join("disk"), 384)?;
    let spec = |name: &str| {
        let spec = Spec::new(Peer::Millrace)?.set("log.dirs", &disk.path().join(name).display().to_string());
        anyhow::Ok(spec.expect_log("space").expect_log("os error 28").expect_log("full"))
    };
    let (used, limit) = (spec("used")?, Duration::from_secs(60));
    let commit = |broker: &Broker, offset| {
        proc::wait_for("a commit", limit, || {
            let mut conn = Conn::open(broker.port())?;
            Ok((conn.coordinator("g").is_ok() && conn.commit("g", TOPIC, offset)? == 0).then_some(()))
        })
    };
    let broker = Broker::start(&used)?;
    let (mut conn, batch) = (Conn::open(broker.port())?, sample_batch(BATCH, 1024));
    conn.create_and_wait(TOPIC, 1, &[])?;
    commit(&broker, 1)?;
    let mut accepted = 0;
    while conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?.error == 0 {
        accepted += (BATCH / 1024) as i64;
    }
    commit(&broker, 2)?;
    proc::wait_for("doctor to report the disk", limit, || {
        let done = Command::new(program("millrace")).args(["--bootstrap-server", &broker.addr(), "doctor"]).output()?;
        let reported = String::from_utf8(done.stdout)?.contains("the disk is full");
        Ok((reported && done.status.code() == Some(6)).then_some(()))
    })?;
    broker.kill9()?;

    // Another program takes the last free byte.
    disk.fill()?;
    let mut new = Broker::spawn(&spec("new")?)?;
    assert_eq!(new.wait_exit(limit)?.code(), Some(1));
    assert!(["no space left", "free some space", "log.dirs"].iter().all(|text| new.log_text().contains(text)));
    let broker = Broker::start(&used)?;
    assert_eq!(read_all(broker.port())?.0, accepted);
    assert_eq!(Conn::open(broker.port())?.delete_topic(TOPIC)?, 0);
    Conn::open(broker.port())?.create_and_wait(TOPIC, 1, &[])?;
    proc::wait_for("space for a record", limit, || {
        let result =
            Conn::open(broker.port())?.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
        Ok((result.error == 0).then_some(()))
    })?;
    broker.stop().map(drop)
}
