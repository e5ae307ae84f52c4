//! Replication from a complete leader broker to a follower that has only replicas and fetchers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use millrace_broker::run::start::{Running, start};
use millrace_config::{LiveConfig, Settings};
use millrace_core::Broker;
use millrace_core::replication::{Replication, configure};
use millrace_logging::Loggers;
use millrace_metadata::command::{Heartbeat, NewTopic};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::record::{BrokerRegistration, Endpoint};
use millrace_metadata::{
    Command, DirId, Image, IncarnationId, NodeId, PartitionImage, Record as MetadataRecord, Reply, TopicId,
};
use millrace_records::BatchHeader;
use millrace_records::record::{Record, put_record};
use millrace_replica::{AppendCx, DirSetup, LogDerive, Origin, Partition, ReplicaManager, ReplicaOptions};
use millrace_store::{MemoryDisk, MemoryStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const FOLLOWER: NodeId = 2;
const LONG: Duration = Duration::from_secs(30);
/// A `replica.lag.time.max.ms` that shrinks the ISR quickly. With `LONG`, it does not shrink even on a slow machine.
const SHORT_LAG: Duration = Duration::from_millis(600);
const TOPIC: &str = "t";
const BATCH_BYTES: usize = 500_000;

struct Pair {
    running: Running,
    broker: Arc<Broker>,
    follower: Replication,
    _dir: tempfile::TempDir,
    _following: JoinHandle<()>,
}

async fn pair(partitions: i32, lag: Duration) -> Pair {
    pair_with(partitions, lag, &[]).await
}

async fn pair_with(partitions: i32, lag: Duration, settings: &[&str]) -> Pair {
    let dir = tempfile::tempdir().unwrap();
    let mut overrides = vec![
        format!("log.dirs={}", dir.path().display()),
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        "broker.session.timeout.ms=600000".to_owned(),
        format!("replica.lag.time.max.ms={}", lag.as_millis()),
    ];
    overrides.extend(settings.iter().map(ToString::to_string));
    let settings = Settings::load(None, std::iter::empty(), &overrides).unwrap();
    let live = Arc::new(LiveConfig::new(settings).unwrap());
    let running = start(live, None, Arc::new(Loggers::default())).await.unwrap();
    let broker = running.broker().clone();
    let epoch = join(&broker).await;
    let (follower, following) = start_follower(&broker, epoch);
    let mut topic = NewTopic::new(TOPIC, -1, -1);
    topic.assignments = (0..partitions).map(|index| (index, vec![broker.node_id, FOLLOWER])).collect();
    let command = Command::CreateTopics { topics: vec![topic], validate_only: false };
    let created = broker.submit_and_apply(command).await.unwrap();
    assert!(matches!(&created, Reply::CreateTopics(all) if all[0].is_ok()), "{created:?}");
    Pair { running, broker, follower, _dir: dir, _following: following }
}

/// Registers the follower. The long session timeout makes further heartbeats unnecessary.
async fn join(broker: &Broker) -> i64 {
    let endpoint =
        Endpoint { listener: "PLAINTEXT".to_owned(), host: "127.0.0.1".to_owned(), port: 1, security_protocol: 0 };
    let registration = BrokerRegistration {
        id: FOLLOWER,
        incarnation: IncarnationId::from_random([9; 16]),
        endpoints: vec![endpoint],
        rack: None,
        dirs: vec![DirId([9; 16])],
        features: broker.image().broker(broker.node_id).unwrap().features.clone(),
    };
    let cluster_id = broker.cluster_id.clone();
    let command = Command::RegisterBroker { cluster_id, registration, unclean: false };
    let Reply::RegisterBroker(Ok(registered)) = broker.submit_and_apply(command).await.unwrap() else {
        panic!("not registered");
    };
    let heartbeat = Heartbeat::new(FOLLOWER, registered.epoch, u64::MAX);
    broker.submit_and_apply(Command::BrokerHeartbeat(heartbeat)).await.unwrap();
    assert!(!broker.image().broker(FOLLOWER).unwrap().fenced);
    registered.epoch
}

/// Starts the follower's replicas, which apply the leader's metadata.
fn start_follower(broker: &Broker, epoch: i64) -> (Replication, JoinHandle<()>) {
    let store = MemoryStore::open(&MemoryDisk::new(), Arc::new(LogDerive)).unwrap();
    let dir = DirSetup { path: "/second".into(), id: DirId([9; 16]), store: Ok(Arc::new(store)) };
    let replicas = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: FOLLOWER, dirs: vec![dir] }));
    configure(&replicas, &broker.config.current());
    replicas.registered(epoch);
    let follower = Replication {
        node_id: FOLLOWER,
        replicas: replicas.clone(),
        epoch: watch::channel(epoch).1,
        meters: Arc::default(),
        throttles: Arc::default(),
        suspects: Arc::default(),
        ..Replication::of(broker)
    };
    let mut images = broker.controller.images();
    let following = tokio::spawn(async move {
        loop {
            let image = images.borrow_and_update().clone();
            let replicas = replicas.clone();
            let apply = move || replicas.apply(&image, &|_| Arc::new(TopicConfig::default()));
            tokio::task::spawn_blocking(apply).await.unwrap();
            if images.changed().await.is_err() {
                return;
            }
        }
    });
    (follower, following)
}

impl Pair {
    fn leader(&self, index: i32) -> Arc<Partition> {
        self.broker.replicas.partition(TOPIC, index).unwrap()
    }

    /// Appends, and returns one past the last offset.
    fn produce(&self, index: i32, bytes: usize) -> i64 {
        let mut payload = Vec::new();
        let value = vec![7; bytes];
        put_record(&mut payload, Record { timestamp_delta: 0, offset_delta: 0, key: None, value: Some(&value) }, &[]);
        let batch = BatchHeader::new(1, 1_000).encode(&payload);
        let cx = AppendCx {
            acks: -1,
            origin: Origin::Client,
            api_version: 9,
            now_ms: 1_000,
            after_gap: false,
            leader_epoch: None,
        };
        self.leader(index).append_as_leader(batch, cx).unwrap().appended.last_offset + 1
    }

    async fn committed(&self, index: i32, end: i64) {
        self.leader(index).committed(end - 1, LONG).await.unwrap();
    }

    async fn in_sync(&self, replicas: usize) {
        let mut images = self.broker.images.clone();
        let full = |image: &Arc<Image>| {
            image.topic(TOPIC).is_some_and(|topic| topic.partitions.iter().all(|p| p.isr.len() == replicas))
        };
        tokio::time::timeout(LONG, images.wait_for(full)).await.unwrap().unwrap();
    }

    async fn stop(self) {
        drop((self.follower, self.broker));
        self.running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_acknowledged_when_the_follower_has_them() {
    let pair = pair(3, LONG).await;
    let waiting = pair.produce(0, 1_000);
    let early = pair.leader(0).committed(waiting - 1, Duration::from_millis(50)).await;
    assert!(early.is_err(), "the follower has not fetched it");
    let fetching = tokio::spawn(pair.follower.clone().run());
    pair.committed(0, waiting).await;
    for round in 0..20 {
        let end = pair.produce(round % 3, 5_000);
        pair.committed(round % 3, end).await;
    }
    for index in 0..3 {
        let follower = pair.follower.replicas.partition(TOPIC, index).unwrap();
        assert_eq!(follower.durable_end_offset(), pair.leader(index).log_end_offset());
    }
    assert!(pair.follower.meters.bytes_in() > 100_000);
    assert_eq!(pair.broker.replication.metrics.bytes_out(), pair.follower.meters.bytes_in());
    fetching.abort();
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_follower_leaves_and_rejoins_the_isr() {
    let pair = pair(2, SHORT_LAG).await;
    let fetching = tokio::spawn(pair.follower.clone().run());
    let end = pair.produce(0, 100);
    pair.committed(0, end).await;
    fetching.abort();
    // An aborted task may still fetch until it drops its clone of `follower`.
    let stopped = async {
        while Arc::strong_count(&pair.follower.suspects) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LONG, stopped).await.unwrap();
    let ends = (pair.produce(0, 100), pair.produce(1, 100));
    pair.in_sync(1).await;
    pair.committed(0, ends.0).await;
    pair.committed(1, ends.1).await;
    let fetching = tokio::spawn(pair.follower.clone().run());
    pair.in_sync(2).await;
    let end = pair.produce(0, 100);
    pair.committed(0, end).await;
    fetching.abort();
    pair.stop().await;
}

/// Waits until `count` fetchers have failed to reach their leader, which has no address, and are backing off.
async fn all_tried(replicas: &ReplicaManager, count: usize) {
    let mut tried = BTreeSet::new();
    let tries = async {
        while tried.len() < count {
            let all = replicas.fetchers().all();
            tried.extend(all.iter().filter(|f| f.wake_at().is_some()).map(|f| f.leader()));
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(LONG, tries).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetcher_starts_for_each_leader_in_any_order() {
    let pair = pair(1, LONG).await;
    let store = MemoryStore::open(&MemoryDisk::new(), Arc::new(LogDerive)).unwrap();
    let dir = DirSetup { path: "/third".into(), id: DirId([8; 16]), store: Ok(Arc::new(store)) };
    let replicas = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: FOLLOWER, dirs: vec![dir] }));
    let topic = TopicId([1; 16]);
    let mut image = Image::at(1, 1);
    image.apply(&MetadataRecord::Topic { name: TOPIC.to_owned(), id: topic });
    let images = watch::channel(Arc::new(image.clone()));
    let third = Replication { replicas: replicas.clone(), images: images.1, ..pair.follower.clone() };
    let fetching = tokio::spawn(third.run());
    for (index, leader) in (0..).zip([7, 5, 6]) {
        let partition = PartitionImage::new(&[leader, FOLLOWER], &[DirId::ZERO; 2]);
        image.apply(&MetadataRecord::Partition { topic, index, partition: Box::new(partition) });
        replicas.apply(&Arc::new(image.clone()), &|_| Arc::new(TopicConfig::default()));
        all_tried(&replicas, index as usize + 1).await;
    }
    fetching.abort();
    pair.stop().await;
}

/// Fetches a backlog of 60 MB in four partitions, and returns the size of the leader's largest response.
async fn largest_response(settings: &[&str]) -> usize {
    let pair = pair_with(4, LONG, settings).await;
    for _ in 0..30 {
        for index in 0..4 {
            pair.produce(index, BATCH_BYTES);
        }
    }

    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut image = (*pair.broker.image()).clone();
    let leader_port = redirect(&mut image, pair.broker.node_id, proxy.local_addr().unwrap().port());
    let largest = Arc::new(AtomicUsize::new(0));
    let relaying = tokio::spawn(relay(proxy, leader_port, largest.clone()));

    let images = watch::channel(Arc::new(image));
    let fetching = tokio::spawn(Replication { images: images.1, ..pair.follower.clone() }.run());
    for index in 0..4 {
        pair.committed(index, 30).await;
    }

    fetching.abort();
    relaying.abort();
    pair.stop().await;
    largest.load(Ordering::Relaxed)
}

/// Gives a broker another port, and returns its own.
fn redirect(image: &mut Image, id: NodeId, port: u16) -> u16 {
    let known = image.broker(id).unwrap().clone();
    let registration = BrokerRegistration {
        id,
        incarnation: known.incarnation,
        endpoints: vec![Endpoint { port, ..known.endpoints[0].clone() }],
        rack: None,
        dirs: known.dirs.clone(),
        features: known.features.clone(),
    };
    image.apply(&MetadataRecord::RegisterBroker {
        registration: Box::new(registration),
        epoch: known.epoch,
        fenced: false,
        in_controlled_shutdown: false,
        index: known.registered_at,
        shutdown_at: 0,
    });
    known.endpoints[0].port
}

async fn relay(proxy: TcpListener, leader_port: u16, largest_response: Arc<AtomicUsize>) {
    loop {
        let (mut requests, mut to_follower) = proxy.accept().await.unwrap().0.into_split();
        let (mut responses, mut to_leader) = TcpStream::connect(("127.0.0.1", leader_port)).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_leader).await });

        let largest_response = largest_response.clone();
        tokio::spawn(async move {
            while let Ok(size) = responses.read_u32().await {
                largest_response.fetch_max(size as usize, Ordering::Relaxed);
                to_follower.write_u32(size).await?;
                tokio::io::copy(&mut (&mut responses).take(size.into()), &mut to_follower).await?;
            }
            std::io::Result::Ok(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_backlog_is_fetched_in_bounded_responses() {
    let cases: [(&[&str], usize); 3] = [
        // Two batches of each partition fit into the default of `replica.fetch.max.bytes`.
        (&[], 8),
        (&["replica.fetch.response.max.bytes=1600000"], 3),
        // A first batch is returned even if it exceeds the limit (KIP-74).
        (&["replica.fetch.response.max.bytes=1000"], 1),
    ];
    for (settings, batches) in cases {
        let largest = largest_response(settings).await;
        assert!((1..=batches).contains(&(largest / BATCH_BYTES)), "{settings:?}: a response of {largest} bytes");
    }
}
