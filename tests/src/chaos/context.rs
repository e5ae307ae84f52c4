//! The configuration and shared state of a run's clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;

use crate::checker::Nanos;
use crate::cluster::PartitionView;
use crate::raw::Conn;

/// How long a reader may take to reach the end offsets after the cluster has recovered.
const CATCH_UP: Duration = Duration::from_secs(90);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A paused process accepts connections but never responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The clients to start.
#[derive(Clone, Debug)]
pub struct Load {
    pub topic: String,
    pub partitions: i32,
    pub group: String,
    /// Idempotent librdkafka producers.
    pub producers: u32,
    /// Records per second of each idempotent producer.
    pub rate: u32,
    /// Producers that never retry. Every second one writes to several partitions per request.
    pub single: u32,
    /// Transactional ids, each with one librdkafka producer at a time. At most one per partition.
    pub transactional: u32,
    pub members: u32,
    /// Whether members periodically leave and rejoin.
    pub churn: bool,
}

impl Load {
    pub fn new(topic: &str, partitions: i32) -> Load {
        let (topic, group) = (topic.to_owned(), format!("{topic}-group"));
        Load { topic, partitions, group, producers: 3, rate: 400, single: 2, transactional: 0, members: 2, churn: true }
    }

    /// Only transactions write records and commit the group's offsets.
    pub fn transactional(topic: &str, partitions: i32) -> Load {
        Load { producers: 0, single: 0, transactional: partitions as u32, members: 0, ..Load::new(topic, partitions) }
    }
}

/// State shared by all clients of a run.
pub struct Cx {
    pub load: Load,
    pub bootstrap: String,
    pub addrs: BTreeMap<i32, SocketAddr>,
    begin: Instant,
    pub stop_producing: AtomicBool,
    pub stop_observing: AtomicBool,
    /// Each partition's end offset after the producers finished.
    pub goal: OnceLock<Vec<i64>>,
    pub acknowledged: AtomicU64,
    /// Offset commits sent or fetched.
    pub commits: AtomicU64,
    /// The producers of the compacted topic that have committed.
    pub table_writers: AtomicU32,
    /// Last offset that any member of the group read, by partition.
    pub group_at: Mutex<Vec<i64>>,
    numbers: AtomicU32,
    sessions: AtomicU64,
    /// Failures that are not checker violations: fatal client errors, and readers that do not catch up.
    pub client_errors: Mutex<Vec<String>>,
}

impl Cx {
    pub fn new(load: &Load, addrs: BTreeMap<i32, SocketAddr>) -> Arc<Cx> {
        let bootstrap = addrs.values().map(ToString::to_string).collect::<Vec<_>>().join(",");
        Arc::new(Cx {
            load: load.clone(),
            bootstrap,
            addrs,
            begin: Instant::now(),
            stop_producing: AtomicBool::new(false),
            stop_observing: AtomicBool::new(false),
            goal: OnceLock::new(),
            acknowledged: AtomicU64::new(0),
            commits: AtomicU64::new(0),
            group_at: Mutex::new(vec![-1; load.partitions as usize]),
            table_writers: AtomicU32::new(0),
            numbers: AtomicU32::new(0),
            sessions: AtomicU64::new(0),
            client_errors: Mutex::new(Vec::new()),
        })
    }

    pub fn now(&self) -> Nanos {
        self.begin.elapsed().as_nanos() as Nanos
    }

    pub fn since(&self) -> Duration {
        self.begin.elapsed()
    }

    /// Allocates a unique producer number.
    pub fn number(&self) -> u32 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Allocates a unique read session.
    pub fn session(&self) -> u64 {
        self.sessions.fetch_add(1, Ordering::Relaxed)
    }

    pub fn record_error(&self, what: String) {
        const KEPT: usize = 20;
        let mut client_errors = self.client_errors.lock().unwrap_or_else(|e| e.into_inner());
        if client_errors.len() < KEPT {
            eprintln!("{:8.3} client error: {what}", self.since().as_secs_f64());
            client_errors.push(what);
        }
    }

    /// Prints a timestamped line for failure diagnosis.
    pub fn log(&self, what: String) {
        eprintln!("{:8.3} {what}", self.since().as_secs_f64());
    }

    /// Settings common to all librdkafka clients.
    pub fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("reconnect.backoff.ms", "10")
            .set("reconnect.backoff.max.ms", "200")
            .set("retry.backoff.ms", "20")
            .set("topic.metadata.refresh.fast.interval.ms", "50")
            .set("topic.metadata.refresh.interval.ms", "1000")
            .set("socket.timeout.ms", "5000")
            .set("log_level", "0");
        config
    }

    pub fn connect(&self, id: i32) -> anyhow::Result<Conn> {
        let addr = self.addrs.get(&id).ok_or_else(|| anyhow::anyhow!("no broker {id}"))?;
        Conn::connect_within(*addr, CONNECT_TIMEOUT, RESPONSE_TIMEOUT)
    }

    /// A partition's leader and leader epoch. Tries the brokers in turn, starting at index `first`.
    pub fn leader(&self, partition: i32, first: usize) -> Option<(i32, i32)> {
        let views = self.views(partition, first)?;
        views.into_iter().find(|v| v.index == partition).map(|v| (v.leader, v.leader_epoch))
    }

    /// The partition's leader and all partitions that it leads.
    pub fn led_with(&self, partition: i32, first: usize) -> Option<(i32, Vec<i32>)> {
        let views = self.views(partition, first)?;
        let leader = views.iter().find(|v| v.index == partition)?.leader;
        Some((leader, views.iter().filter(|v| v.leader == leader).map(|v| v.index).collect()))
    }

    /// The topic's metadata from the first broker that knows a leader for `partition`.
    fn views(&self, partition: i32, first: usize) -> Option<Vec<PartitionView>> {
        let brokers: Vec<i32> = self.addrs.keys().copied().collect();
        (0..brokers.len()).map(|n| brokers[(first + n) % brokers.len()]).find_map(|id| {
            let views = self.connect(id).and_then(|mut conn| conn.partitions(&self.load.topic)).ok()?;
            views.iter().any(|v| v.index == partition && v.leader >= 0).then_some(views)
        })
    }
}

/// Tells a reader when to stop: at the goal offsets, or after a timeout.
#[derive(Default)]
pub struct Finish(Option<Instant>);

impl Finish {
    /// `at`: the last offset read of each partition, −1 before the first.
    pub fn reached(&mut self, cx: &Cx, who: &str, at: &[i64]) -> bool {
        let Some(goal) = cx.goal.get() else {
            return false;
        };
        let since = self.0.get_or_insert_with(Instant::now);
        if at.iter().zip(goal).all(|(at, end)| at + 1 >= *end) {
            return true;
        }
        let late = since.elapsed() > CATCH_UP;
        if late {
            cx.record_error(format!("{who} is at {at:?} after {CATCH_UP:?}, the end offsets are {goal:?}"));
        }
        late
    }
}
