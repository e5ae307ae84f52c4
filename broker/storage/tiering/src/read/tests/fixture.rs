//! A leader of evicted partitions, and consumers that fetch from it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use millrace_log::{DirSetup, LogDerive, Origin};
use millrace_metadata::config::{RemoteConfig, Retention, TopicConfig};
use millrace_metadata::tiering::{Generation, RemoteHead};
use millrace_metadata::{DirId, Image, PartitionImage, Record, TopicId};
use millrace_records::BatchBuilder;
use millrace_replica::{
    AppendCx, DelayedFetch, Eviction, FetchSpec, Isolation, Partition, ReplicaManager, ReplicaOptions,
};
use millrace_store::{MemoryDisk, MemoryStore};
use tokio::time::{Instant, sleep, timeout};

use crate::bucket::{Bucket, MemoryBucket, RequestError};
use crate::objects::{Objects, PageCache};
use crate::read::Reader;
use crate::settings::Settings;
use crate::upload::Uploader;

/// All sizes and rates are scaled down by 64.
pub const MIB: usize = 16 << 10;
pub const GET_TIME: Duration = Duration::from_millis(30);
pub const NOW_MS: i64 = 1_000_000;
const BATCHES_PER_MIB: usize = 8;
const TOPIC: TopicId = TopicId([1; 16]);

struct SlowBucket {
    inner: Arc<dyn Bucket>,
    bytes: AtomicUsize,
}

impl Bucket for SlowBucket {
    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        Box::pin(async move {
            sleep(GET_TIME).await;
            let found = self.inner.get_object(name, range).await?;
            // Pages are not scaled down, so only blocks count.
            self.bytes.fetch_add(found.iter().map(Bytes::len).filter(|len| *len > MIB).sum(), Ordering::Relaxed);
            Ok(found)
        })
    }
}

pub struct Leader {
    replicas: Arc<ReplicaManager>,
    pub reader: Reader,
    bucket: Arc<SlowBucket>,
    cache_bytes: usize,
    fetched_bytes: AtomicUsize,
}

impl Leader {
    pub async fn new(memory_mib: usize, partitions: i32, partition_mib: usize) -> Leader {
        let store = MemoryStore::open_manual(&MemoryDisk::new(), Arc::new(LogDerive)).unwrap();
        let dirs = vec![DirSetup { path: "/data".into(), id: DirId([9; 16]), store: Ok(Arc::new(store.clone())) }];
        let replicas = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: 1, dirs }));

        let mut image = Image::default();
        image.apply(&Record::Topic { name: "t".into(), id: TOPIC });
        for index in 0..partitions {
            let partition = Box::new(PartitionImage::new(&[1], &[DirId::ZERO]));
            let head = Some(Box::new(RemoteHead::empty(1, 0, NOW_MS)));
            image.apply(&Record::Partition { topic: TOPIC, index, partition });
            image.apply(&Record::RemoteHead { topic: TOPIC, index, head });
        }
        publish(&mut image, &replicas);

        for index in 0..partitions {
            fill(&replicas.partition_by_id(&TOPIC, index).unwrap(), partition_mib);
            store.commit();
        }

        let settings = Settings { block_bytes: 2 * MIB, chunk_bytes: 2 * MIB, ..Settings::new(memory_mib * MIB) };
        let objects = Objects { bucket: Arc::new(MemoryBucket::default()), pages: PageCache::new(0) };
        let uploader = Uploader::new(objects.clone(), replicas.clone(), Arc::default(), 1);
        let round = uploader.round(&image, Generation { incarnation: 0, number: 1 }, &settings, NOW_MS).await;
        for update in round.unwrap().updates {
            image.apply(&Record::RemoteHead { topic: TOPIC, index: update.partition, head: update.head.map(Box::new) });
        }
        publish(&mut image, &replicas);
        assert_eq!(replicas.evict(Eviction::Regular, NOW_MS), partitions as usize);

        let bucket = Arc::new(SlowBucket { inner: objects.bucket.clone(), bytes: 0.into() });
        let slow_objects = Objects { bucket: bucket.clone(), pages: PageCache::new(usize::MAX) };
        let cache_bytes = settings.block_cache_bytes;
        let reader = Reader::with_lookups(slow_objects, objects, cache_bytes, Arc::default());
        replicas.set_remote_log(Arc::new(reader.clone()));
        Leader { replicas, reader, bucket, cache_bytes, fetched_bytes: 0.into() }
    }

    pub fn partition(&self, index: i32) -> Arc<Partition> {
        self.replicas.partition_by_id(&TOPIC, index).unwrap()
    }

    /// `max_bytes` is the limit for each partition.
    pub fn consumer(&self, partitions: Range<i32>, max_bytes: usize) -> Consumer<'_> {
        Consumer { leader: self, offsets: partitions.map(|index| (index, 0)).collect(), max_bytes }
    }

    pub fn downloads_per_byte(&self) -> f64 {
        self.bucket.bytes.load(Ordering::Relaxed) as f64 / self.fetched_bytes.load(Ordering::Relaxed) as f64
    }
}

fn publish(image: &mut Image, replicas: &ReplicaManager) {
    let local_retention = Retention { ms: -2, bytes: 0 };
    let remote = RemoteConfig { is_enabled: true, local_retention, ..RemoteConfig::default() };
    let config = Arc::new(TopicConfig { remote, ..TopicConfig::default() });
    image.index += 1;
    replicas.apply(&Arc::new(image.clone()), &|_| config.clone());
}

fn fill(partition: &Arc<Partition>, mib: usize) {
    for _ in 0..mib * BATCHES_PER_MIB {
        let mut builder = BatchBuilder::new();
        builder.append(NOW_MS, None, Some(&[0; MIB / BATCHES_PER_MIB - 80]));

        let origin = Origin::Coordinator;
        let cx =
            AppendCx { acks: -1, origin, api_version: i16::MAX, now_ms: NOW_MS, after_gap: false, leader_epoch: None };
        partition.append_as_leader(builder.finish(), cx).unwrap();
    }
}

pub struct Consumer<'a> {
    leader: &'a Leader,
    /// The partitions that it has not read to their end.
    pub offsets: Vec<(i32, i64)>,
    max_bytes: usize,
}

impl Consumer<'_> {
    /// Waits for records like a delayed fetch, and returns their size.
    pub async fn fetch(&mut self) -> usize {
        loop {
            let delayed = DelayedFetch::new(1);
            let bytes = self.read(&delayed);
            if bytes > 0 {
                return bytes;
            }
            timeout(Duration::from_secs(600), delayed.woken()).await.unwrap();
        }
    }

    fn read(&mut self, delayed: &Arc<DelayedFetch>) -> usize {
        let mut bytes = 0;
        for (index, offset) in &mut self.offsets {
            let partition = self.leader.partition(*index);
            let spec = FetchSpec {
                reader: millrace_replica::Reader::Consumer,
                offset: *offset,
                max_bytes: self.max_bytes,
                at_least_one: bytes == 0,
                isolation: Isolation::ReadUncommitted,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
            };
            let data = partition.read_blocking(spec).unwrap();
            partition.watch(delayed, data.seen);
            *offset += data.batches.len() as i64;
            bytes += data.bytes;
        }

        assert!(self.leader.reader.cached_bytes() <= self.leader.cache_bytes);
        self.offsets.retain(|(index, offset)| *offset < self.leader.partition(*index).log_end_offset());
        self.leader.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
        bytes
    }

    /// Processes each response before the next fetch. Returns the time for all.
    pub async fn replay(mut self, mib_per_second: f64) -> Duration {
        let start = Instant::now();
        while !self.offsets.is_empty() {
            let mib = self.fetch().await as f64 / MIB as f64;
            sleep(Duration::from_secs_f64(mib / mib_per_second)).await;
        }
        start.elapsed()
    }

    /// Like librdkafka, fetches until 64 MiB are queued, and then checks the queue every second.
    pub async fn replay_with_queue(mut self, mib_per_second: f64) {
        let start = Instant::now();
        let mut mib = 0.0;
        while !self.offsets.is_empty() {
            mib += self.fetch().await as f64 / MIB as f64;
            while mib - start.elapsed().as_secs_f64() * mib_per_second > 64.0 {
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}
