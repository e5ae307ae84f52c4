//! On the RocksDB store: acknowledged records survive restarts, moves and retention.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::{LONG, NODE, append, cx, produced, read};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::{DirId, Image, PartitionImage, Record, TopicId};
use millrace_records::BatchBuilder;
use millrace_replica::{
    DirSetup, Isolation, LeaderData, LogDerive, OffsetQuery, OffsetSpec, Partition, ReplicaManager, ReplicaOptions,
};
use millrace_store::{FaultyIo, RocksLogStore, StoreOptions, open_log_store};

struct Disk {
    _root: tempfile::TempDir,
    paths: Vec<PathBuf>,
    image: Arc<Image>,
    config: Arc<TopicConfig>,
    options: StoreOptions,
}

struct Running {
    stores: Vec<Arc<RocksLogStore>>,
    manager: Arc<ReplicaManager>,
}

impl Disk {
    fn new(dirs: usize, partitions: i32, config: TopicConfig) -> Disk {
        let root = tempfile::tempdir().unwrap();
        let paths = (0..dirs).map(|i| root.path().join(format!("d{i}"))).collect();
        let mut image = Image::default();
        image.apply(&Record::Topic { name: "t".into(), id: TopicId([1; 16]) });
        for index in 0..partitions {
            let partition = Box::new(PartitionImage::new(&[NODE], &[DirId::ZERO]));
            image.apply(&Record::Partition { topic: TopicId([1; 16]), index, partition });
        }
        Disk { _root: root, paths, image: Arc::new(image), config: Arc::new(config), options: StoreOptions::small() }
    }

    fn start(&self) -> Running {
        let mut stores = Vec::new();
        let mut dirs = Vec::new();
        for (i, path) in self.paths.iter().enumerate() {
            let store = open_log_store(path, self.options.clone(), Arc::new(LogDerive)).unwrap();
            stores.push(store.clone());
            dirs.push(DirSetup { path: path.clone(), id: DirId([i as u8 + 9; 16]), store: Ok(store) });
        }
        let manager = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: NODE, dirs }));
        let config = self.config.clone();
        manager.apply(&self.image, &|_| config.clone());
        Running { stores, manager }
    }
}

impl Running {
    fn partition(&self, index: i32) -> Arc<Partition> {
        self.manager.partition("t", index).unwrap()
    }

    fn stop(self) {
        self.manager.close().unwrap();
    }
}

async fn read_all(partition: &Partition) -> Vec<bytes::Bytes> {
    let (mut at, mut out) = (partition.log_start_offset(), Vec::new());
    while at < partition.high_watermark() {
        let data = read(partition, at).await.unwrap();
        let last = data.batches.last().expect("a readable offset yields a batch");
        at = millrace_records::BatchView::new(last).unwrap().last_offset() + 1;
        out.extend(data.batches);
    }
    out
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_keep_batches_producers_and_epochs() {
    let disk = Disk::new(1, 3, TopicConfig::default());
    let mut expected: Vec<Vec<bytes::Bytes>> = vec![Vec::new(); 3];
    let mut sequence = 0;
    for round in 0..4 {
        let running = disk.start();
        for index in 0..3 {
            let p = running.partition(index);
            assert_eq!(read_all(&p).await, expected[index as usize], "round {round}");
            if sequence > 0 {
                let again = p.append_as_leader(produced(10, 1000, (7, 0, sequence - 10)), cx(-1)).unwrap().appended;
                assert_eq!(
                    (again.last_offset + 1, again.bytes),
                    (p.log_end_offset(), 0),
                    "a duplicate after a restart"
                );
            }
        }
        for step in 0..20 {
            for index in 0..3 {
                let p = running.partition(index);
                let accepted = p.append_as_leader(produced(10, 1000, (7, 0, sequence)), cx(-1)).unwrap();
                accepted.ack.within(LONG).await.unwrap();
            }
            sequence += 10;
            if step == 7 || step == 13 {
                running.stores[0].roll().unwrap();
            }
        }
        for (index, expected) in (0..).zip(&mut expected) {
            *expected = read_all(&running.partition(index)).await;
            assert_eq!(expected.len(), (round + 1) * 20);
        }
        running.stop();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_moves_while_it_is_written_to() {
    let disk = Disk::new(2, 1, TopicConfig::default());
    let running = disk.start();
    let p = running.partition(0);
    let target = disk.paths.iter().find(|path| **path != p.dir().1).unwrap().clone();
    let mut sequence = 0;
    let mut write = async |p: &Partition, times: usize| {
        for _ in 0..times {
            let accepted = p.append_as_leader(produced(10, 1000, (7, 0, sequence)), cx(-1)).unwrap();
            accepted.ack.within(LONG).await.unwrap();
            sequence += 10;
        }
    };
    write(&p, 200).await;
    running.stores.iter().for_each(|s| s.roll().unwrap());
    running.manager.move_to_dir("t", 0, target.to_str().unwrap()).await.unwrap();
    while p.dir().1 != target
        || running.manager.describe_dirs().await.iter().any(|d| d.replicas.iter().any(|r| r.is_future))
    {
        write(&p, 5).await;
    }
    write(&p, 20).await;
    let (end, batches) = (p.high_watermark(), read_all(&p).await);
    assert_eq!(
        batches.iter().map(|b| i64::from(millrace_records::BatchView::new(b).unwrap().count())).sum::<i64>(),
        end
    );
    drop(p);
    running.stop();
    let running = disk.start();
    let p = running.partition(0);
    assert_eq!((p.dir().1.clone(), p.high_watermark()), (target, end));
    assert_eq!(read_all(&p).await, batches);
    let again = p.append_as_leader(produced(10, 1000, (7, 0, end as i32 - 10)), cx(-1)).unwrap().appended;
    assert_eq!(again.bytes, 0);
    running.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_start_set_by_retention_survives_a_restart() {
    let config = TopicConfig { retention_ms: 1000, ..TopicConfig::default() };
    let disk = Disk::new(1, 2, config);
    let running = disk.start();
    let (old, young) = (running.partition(0), running.partition(1));
    let last = append(&old, 100);
    old.committed(last, LONG).await.unwrap();
    running.stores[0].roll().unwrap();
    let accepted = young.append_as_leader(produced(100, 900_000, (-1, -1, -1)), cx(-1)).unwrap();
    accepted.ack.within(LONG).await.unwrap();
    assert_eq!(running.manager.apply_retention(900_500), 1);
    assert_eq!((old.log_start_offset(), old.log_end_offset(), old.size_bytes()), (100, 100, 0));
    assert_eq!(young.log_start_offset(), 0);
    drop((old, young));
    running.stop();
    let running = disk.start();
    let p = running.partition(0);
    assert_eq!((p.log_start_offset(), p.high_watermark()), (100, 100));
    assert_eq!(append(&p, 1), 100);
    drop(p);
    running.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_skips_a_marker_on_a_full_disk_keeps_no_open_transaction() {
    let io = FaultyIo::new();
    let faults = io.faults.clone();
    let mut disk = Disk::new(1, 1, TopicConfig::default());
    disk.options.io = Arc::new(io);

    let running = disk.start();
    let mut open = BatchBuilder::new().producer(7, 0, 0).transactional();
    open.append(1000, None, Some(b"open"));
    let cx = millrace_replica::AppendCx { origin: millrace_log::Origin::Coordinator, ..cx(-1) };
    running.partition(0).append_as_leader(open.finish(), cx).unwrap();
    running.stores[0].roll().unwrap();
    running.stop();

    let delta = PartitionDelta { replicas: Some(vec![NODE, 2].into()), leader: Some(2), ..PartitionDelta::default() };
    let change = Record::PartitionChange { topic: TopicId([1; 16]), index: 0, delta: Box::new(delta) };
    Arc::make_mut(&mut disk.image).apply(&change);
    faults.set_full(true);
    let running = disk.start();
    assert!(running.partition(0).truncate_fully_and_start_at(50, 1).is_err());
    faults.set_full(false);
    running.stop();

    let running = disk.start();
    let follower = running.partition(0);
    follower.truncate_fully_and_start_at(50, 1).unwrap();
    follower
        .append_as_follower(LeaderData { records: Default::default(), high_watermark: 50, log_start: 50 }, 1)
        .unwrap();
    assert_eq!(follower.log().last_stable_offset(50), Some(50));
    running.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_race_a_deletion_skip_nothing_and_lookups_succeed() {
    const BATCHES: i64 = 3_000;
    let disk = Disk::new(1, 1, TopicConfig::default());
    let running = disk.start();
    let partition = running.partition(0);
    for _ in 0..=BATCHES {
        append(&partition, 1);
    }
    partition.committed(BATCHES, LONG).await.unwrap();
    running.stores[0].roll().unwrap();

    let trimmed = partition.clone();
    let deletions = std::thread::spawn(move || {
        for start in 1..=BATCHES {
            trimmed.log().set_log_start(start).unwrap();
            std::thread::yield_now();
        }
    });

    let spec = OffsetSpec::Timestamp(0);
    let lookup =
        OffsetQuery { spec, isolation: Isolation::ReadUncommitted, current_leader_epoch: -1, any_replica: false };
    while !deletions.is_finished() {
        let start = partition.log_start_offset();
        if let Some(first) = read(&partition, start).await.ok().and_then(|data| data.batches.into_iter().next()) {
            assert_eq!(millrace_records::BatchView::new(&first).unwrap().base_offset(), start);
        }
        assert!(partition.list_offset(lookup).await.unwrap().is_some());
    }
    deletions.join().unwrap();
    running.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_truncated_on_a_full_disk_follows_a_deletion() {
    let io = FaultyIo::new();
    let faults = io.faults.clone();
    let mut disk = Disk::new(1, 1, TopicConfig::default());
    disk.options.io = Arc::new(io);

    let running = disk.start();
    let follower = running.partition(0);
    for _ in 0..3 {
        append(&follower, 10);
    }
    running.stores[0].roll().unwrap();

    let delta = PartitionDelta { replicas: Some(vec![NODE, 2].into()), leader: Some(2), ..PartitionDelta::default() };
    let change = Record::PartitionChange { topic: TopicId([1; 16]), index: 0, delta: Box::new(delta) };
    Arc::make_mut(&mut disk.image).apply(&change);
    running.manager.apply(&disk.image, &|_| disk.config.clone());
    faults.set_full(true);
    assert!(follower.log().truncate(20).is_err() && follower.log_end_offset() == 20);

    let data = LeaderData { records: produced(1, 1000, (-1, -1, -1)).freeze(), high_watermark: 21, log_start: 10 };
    assert!(follower.append_as_follower(data, 1).is_err());
    assert_eq!(follower.log_start_offset(), 10);

    faults.set_full(false);
    running.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_created_on_a_full_disk_opens_once_there_is_space() {
    let io = FaultyIo::new();
    let faults = io.faults.clone();
    let mut disk = Disk::new(1, 1, TopicConfig::default());
    disk.options.io = Arc::new(io);

    let with_topic = std::mem::take(&mut disk.image);
    let running = disk.start();
    faults.set_full(true);
    running.manager.apply(&with_topic, &|_| disk.config.clone());
    assert!(running.manager.partition("t", 0).is_err() && running.manager.lacks_space());

    faults.set_full(false);
    running.manager.apply(&with_topic, &|_| disk.config.clone());
    assert!(!running.manager.lacks_space());

    // If the store has measured the full disk, it refuses appends until its next measurement.
    let partition = running.partition(0);
    let deadline = Instant::now() + LONG;
    while partition.append_as_leader(produced(1, 1000, (-1, -1, -1)), cx(-1)).is_err() {
        assert!(Instant::now() < deadline, "no space for an append");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(partition.log_end_offset(), 1);
    running.stop();
}
