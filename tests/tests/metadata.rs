//! A single node with a damaged or missing metadata log reports it and exits without changing its data. If the metadata
//! disk is only full, the node keeps running.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use millrace_tests::cluster::Ramdisk;
use millrace_tests::harness::{Broker, Peer, Spec, proc};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, sample_batch};

const TOPIC: &str = "kept";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the node, writes one record and stops it. Returns the log end offset.
fn write(spec: &Spec) -> anyhow::Result<i64> {
    let broker = Broker::start(spec)?;
    let mut conn = Conn::open(broker.port())?;
    conn.create_and_wait(TOPIC, 1, &[])?;
    let batch = sample_batch(100, 100);
    let done = conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
    anyhow::ensure!(done.error == 0, "error {}", done.error);
    let (_, end) = conn.list_offset(TOPIC, 0, -1)?;
    broker.stop()?;
    Ok(end)
}

/// The single error line of a node that fails to start.
fn startup_error(spec: &Spec) -> anyhow::Result<String> {
    let mut broker = Broker::spawn(spec)?;
    let status = broker.wait_exit(TIMEOUT)?;
    let text = broker.log_text();
    anyhow::ensure!(!status.success() && !text.contains("ready"), "it started:\n{text}");
    let errors: Vec<&str> = text.lines().filter(|line| line.starts_with("millrace-broker: ")).collect();
    anyhow::ensure!(errors.len() == 1, "{text}");
    Ok(errors[0].to_owned())
}

fn end(spec: &Spec) -> anyhow::Result<(i16, i64)> {
    let broker = Broker::start(spec)?;
    let end = Conn::open(broker.port())?.list_offset(TOPIC, 0, -1)?;
    broker.stop()?;
    Ok(end)
}

#[test]
fn a_damaged_metadata_log_stops_the_node_and_loses_no_data() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let written = write(&spec)?;
    let metadata = spec.data_dir().join("__cluster_metadata");
    let files: Vec<PathBuf> =
        fs::read_dir(&metadata)?.map(|entry| entry.map(|e| e.path())).collect::<Result<_, _>>()?;
    for kind in [".log", "MANIFEST"] {
        let file = files.iter().filter(|path| path.display().to_string().contains(kind)).max().unwrap();
        let whole = fs::read(file)?;
        let mut damaged = whole.clone();
        damaged[whole.len() / 2] ^= 1;
        fs::write(file, damaged)?;
        let line = startup_error(&spec)?;
        let path = metadata.display().to_string();
        for word in [&path, "metadata log cannot be read", "restore the directory from a backup"] {
            assert!(line.contains(word), "{word:?} is not in {line:?}");
        }
        fs::write(file, whole)?;
    }
    assert_eq!(end(&spec)?, (0, written));
    Ok(())
}

/// Uses separate directories for `metadata.log.dir` and `log.dirs`.
fn with_dirs(spec: &Spec, metadata: &str, data: &str) -> Spec {
    let path = |name: &str| spec.dir.path().join(name).display().to_string();
    spec.clone().set("metadata.log.dir", &path(metadata)).set("log.dirs", &path(data))
}

/// The cluster id in the node's log.
fn cluster(broker: &Broker) -> String {
    let text = broker.log_text();
    text.split("(cluster ").nth(1).and_then(|rest| rest.split(',').next()).unwrap().to_owned()
}

#[test]
fn new_data_directories_join_the_cluster_of_the_metadata() -> anyhow::Result<()> {
    const EXISTS: i16 = 36;
    let spec = Spec::new(Peer::Millrace)?;
    let first = Broker::start(&with_dirs(&spec, "metadata", "data"))?;
    let id = cluster(&first);
    assert_eq!(Conn::open(first.port())?.create_topic(TOPIC, 1, &[])?, 0);
    first.stop()?;
    for data in ["new", "newer"] {
        let broker = Broker::start(&with_dirs(&spec, "metadata", data).expect_log("the only replica of kept-0"))?;
        assert_eq!(cluster(&broker), id);
        assert_eq!(Conn::open(broker.port())?.create_topic(TOPIC, 1, &[])?, EXISTS);
        broker.stop()?;
        // Earlier versions did not write this file to the metadata directory.
        fs::remove_file(spec.dir.path().join("metadata/millrace.properties"))?;
    }
    Ok(())
}

/// An empty metadata log has no topics, so the node would delete all its data.
#[test]
fn a_node_with_data_but_no_metadata_refuses_to_start() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let old = with_dirs(&spec, "metadata", "data");
    let written = write(&old)?;
    let line = startup_error(&with_dirs(&spec, "elsewhere", "data"))?;
    assert!(line.contains("elsewhere/__cluster_metadata: there is no metadata"), "{line}");
    assert!(line.contains("set metadata.log.dir to where it was"), "{line}");
    // Moving the metadata log there is allowed.
    let path = |name: &str| spec.dir.path().join(name).join("__cluster_metadata");
    fs::rename(path("metadata"), path("elsewhere"))?;
    assert!(startup_error(&old)?.contains("there is no metadata"));
    assert_eq!(end(&with_dirs(&spec, "elsewhere", "data"))?, (0, written));
    Ok(())
}

/// No other controller could take over, so exiting would only stop the broker in the same process.
#[test]
fn a_full_metadata_disk_blocks_only_metadata_changes() -> anyhow::Result<()> {
    const DISK_MIB: u64 = 64;
    const GROUP: &str = "readers";
    let spec = Spec::new(Peer::Millrace)?;
    let disk = Ramdisk::mount(&spec.dir.path().join("small"), DISK_MIB)?;
    let spec = with_dirs(&spec, "small/metadata", "data")
        .expect_log("waiting for disk space")
        .expect_log("metadata log")
        .expect_log("no space left");
    // Metadata requests must not create topics.
    let spec = spec.set("auto.create.topics.enable", "false");
    // A blocked change also delays heartbeats.
    let long_session =
        spec.clone().set("broker.session.timeout.ms", "600000").set("broker.heartbeat.interval.ms", "500");
    let broker = Broker::start(&long_session)?;
    let mut conn = Conn::open(spec.port)?;
    conn.create_and_wait(TOPIC, 1, &[])?;
    assert_eq!(conn.coordinator(GROUP)?, 0);
    proc::wait_for("the group coordinator", TIMEOUT, || Ok((conn.committed(GROUP, TOPIC, 0)?.0 == 0).then_some(())))?;
    let changes = |name: &'static str, port| std::thread::spawn(move || Conn::open(port)?.create_topic(name, 1, &[]));
    let waits = |times: usize| {
        let waiting = || Ok((broker.log_text().matches("waiting for disk space").count() == times).then_some(()));
        proc::wait_for("a blocked change", TIMEOUT, waiting)
    };

    disk.fill()?;
    let change = changes("later", spec.port);
    waits(1)?;
    let batch = sample_batch(1000, 100);
    for round in 0..10 {
        let done = conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
        assert_eq!((done.error, done.base_offset), (0, round * 10));
        let part = FetchPart { topic: TOPIC, partition: 0, offset: round * 10, max_bytes: 1 << 20 };
        assert!(!conn.fetch(&part, 100)?.records.is_empty());
        assert_eq!(conn.commit(GROUP, TOPIC, round)?, 0);
        assert_eq!(conn.committed(GROUP, TOPIC, 0)?, (0, round));
    }
    assert!(!change.is_finished());
    disk.free()?;
    assert_eq!(change.join().unwrap()?, 0, "the change must complete once there is space");

    // A blocked change does not prevent shutdown.
    disk.fill()?;
    let change = changes("never", spec.port);
    waits(2)?;
    broker.stop()?;
    assert!(!matches!(change.join().unwrap(), Ok(0)), "the blocked change must not succeed");
    disk.free()?;
    let broker = Broker::start(&spec)?;
    let mut conn = Conn::open(spec.port)?;
    assert_eq!((conn.partitions_with_leader("later")?, conn.partitions_with_leader("never")?), (1, 0));
    broker.stop().map(|_| ())
}
