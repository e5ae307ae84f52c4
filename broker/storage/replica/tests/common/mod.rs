//! A replica manager on in-memory stores.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{DirId, Image, PartitionImage, Record, TopicId};
use millrace_records::BatchBuilder;
use millrace_replica::{
    AppendCx, DirSetup, FetchData, FetchSpec, Isolation, LogDerive, Origin, Partition, ReadError, Reader,
    ReplicaManager, ReplicaOptions,
};
use millrace_store::{LogStore, MemoryDisk, MemoryStore, StoreError};

pub const NODE: i32 = 1;
pub const LONG: Duration = Duration::from_secs(30);

pub struct TestBroker {
    pub disks: Vec<MemoryDisk>,
    pub stores: Vec<MemoryStore>,
    pub manager: Arc<ReplicaManager>,
    pub image: Image,
    pub config: Arc<TopicConfig>,
}

pub fn path(dir: usize) -> String {
    format!("/d{dir}")
}

/// `broken` lists the directories that fail to open.
pub fn start(disks: &[MemoryDisk], broken: &[usize]) -> (Vec<MemoryStore>, Arc<ReplicaManager>) {
    let mut stores = Vec::new();
    let mut dirs = Vec::new();
    for (i, disk) in disks.iter().enumerate() {
        let store: Result<Arc<dyn LogStore>, StoreError> = if broken.contains(&i) {
            Err(StoreError::Refused { path: path(i), what: "broken".into() })
        } else {
            let store = MemoryStore::open_manual(disk, Arc::new(LogDerive)).unwrap();
            stores.push(store.clone());
            Ok(Arc::new(store))
        };
        dirs.push(DirSetup { path: path(i).into(), id: DirId([i as u8 + 9; 16]), store });
    }
    (stores, Arc::new(ReplicaManager::start(ReplicaOptions { node_id: NODE, dirs })))
}

impl TestBroker {
    pub fn new(dirs: usize) -> TestBroker {
        let disks: Vec<MemoryDisk> = (0..dirs).map(|_| MemoryDisk::new()).collect();
        let (stores, manager) = start(&disks, &[]);
        TestBroker { disks, stores, manager, image: Image::default(), config: Arc::default() }
    }

    pub fn create(&mut self, name: &str, id: u8, partitions: i32) {
        self.image.index += 1;
        self.image.apply(&Record::Topic { name: name.into(), id: TopicId([id; 16]) });
        for index in 0..partitions {
            let partition = PartitionImage::new(&[NODE], &[DirId::ZERO]);
            self.image.apply(&Record::Partition { topic: TopicId([id; 16]), index, partition: Box::new(partition) });
        }
        self.apply();
    }

    pub fn delete(&mut self, id: u8) {
        self.image.apply(&Record::RemoveTopic { id: TopicId([id; 16]) });
        self.apply();
    }

    pub fn apply(&self) {
        let config = self.config.clone();
        self.manager.apply(&Arc::new(self.image.clone()), &|_| config.clone());
    }

    pub fn partition(&self, name: &str, index: i32) -> Arc<Partition> {
        self.manager.partition(name, index).unwrap()
    }

    pub fn commit(&self) {
        self.stores.iter().for_each(MemoryStore::commit);
    }

    /// Crashes and restarts the broker.
    pub fn crash(&mut self, broken: &[usize]) {
        self.stores.iter().for_each(MemoryStore::crash);
        (self.stores, self.manager) = start(&self.disks, broken);
        self.apply();
    }
}

pub fn batch(count: i32, timestamp: i64) -> BytesMut {
    produced(count, timestamp, (-1, -1, -1))
}

pub fn produced(count: i32, timestamp: i64, producer: (i64, i16, i32)) -> BytesMut {
    sized_batch(count, timestamp, producer, 100)
}

/// `count` records at `timestamp`. `producer` is the producer id, its epoch and the base sequence.
pub fn sized_batch(count: i32, timestamp: i64, producer: (i64, i16, i32), value_len: usize) -> BytesMut {
    let mut builder = BatchBuilder::new().producer(producer.0, producer.1, producer.2);
    let value = vec![1; value_len];
    (0..count).for_each(|_| builder.append(timestamp, None, Some(&value)));
    builder.finish()
}

pub fn cx(acks: i16) -> AppendCx {
    AppendCx { acks, origin: Origin::Client, api_version: 9, now_ms: 1_000_000, after_gap: false, leader_epoch: None }
}

pub fn append(partition: &Partition, count: i32) -> i64 {
    partition.append_as_leader(batch(count, 1000), cx(-1)).unwrap().appended.last_offset
}

pub fn spec(offset: i64) -> FetchSpec<'static> {
    FetchSpec {
        reader: Reader::Consumer,
        offset,
        max_bytes: 1 << 20,
        at_least_one: true,
        isolation: Isolation::ReadUncommitted,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
    }
}

pub async fn read(partition: &Partition, offset: i64) -> Result<FetchData, ReadError> {
    partition.read(spec(offset)).await
}
