//! A simulated broker: its persistent state and its process.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_groups::OFFSETS_TOPIC;
use millrace_log::{DirSetup, LogDerive};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::ids::IncarnationId;
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{DirId, Image, NodeId, features};
use millrace_replica::{CommitError, ReplicaManager, ReplicaOptions, ReplicationSettings};
use millrace_state::Defaults;
use millrace_store::{LogStore, MemoryDisk, MemoryStore};

use crate::coordinator::{Groups, Transactions};
use crate::fetch_session::Session;
use crate::rpc::{CallId, SessionId, Tp};

/// The state that outlives a broker process.
pub struct Node {
    pub id: NodeId,
    pub disk: MemoryDisk,
    /// The number of disk replacements.
    pub disks: u8,
    /// The number of process starts.
    pub boot: u32,
    pub process: Option<Process>,
    /// The process is paused until this time, in µs.
    pub paused_until: u64,
    /// Extra metadata delay, in µs.
    pub lag_us: u64,
    /// The duration of a slow sync in µs, or 0 for normal speed.
    pub sync_us: u64,
    /// Prevents a restart.
    pub held_down: bool,
}

/// The registration state of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Registering,
    /// Registered with this epoch.
    Registered(i64),
}

/// A produce request that waits for the high watermark.
pub struct Wait {
    pub call: CallId,
    pub tp: Tp,
    pub base: i64,
    pub last: i64,
    pub done: BoxFuture<'static, Result<(), CommitError>>,
}

/// A fetch that waits for new records.
pub struct Parked {
    pub call: CallId,
    pub follower: NodeId,
    pub broker_epoch: i64,
    pub fetcher: usize,
    pub until: u64,
}

pub struct Process {
    pub store: MemoryStore,
    pub manager: Arc<ReplicaManager>,
    pub groups: Groups,
    pub transactions: Transactions,
    /// This broker's metadata image.
    pub image: Arc<Image>,
    pub phase: Phase,
    pub stopping: bool,
    pub sync_scheduled: bool,
    pub waits: Vec<Wait>,
    pub parked: Vec<Parked>,
    /// The AlterPartition request in flight.
    pub isr_call: Option<CallId>,
    pub isr_pause_until: u64,
    /// Fetch sessions of followers, by broker and fetcher.
    pub sessions: BTreeMap<(NodeId, usize), Session>,
    /// The sessions of this broker's own fetchers.
    pub own_sessions: BTreeMap<(NodeId, usize), SessionId>,
    /// Each fetcher's request in flight.
    pub fetches: BTreeMap<(NodeId, usize), CallId>,
    pub heartbeat_call: Option<CallId>,
}

impl Node {
    pub fn new(id: NodeId) -> Node {
        Node {
            id,
            disk: MemoryDisk::new(),
            disks: 0,
            boot: 0,
            process: None,
            paused_until: 0,
            lag_us: 0,
            sync_us: 0,
            held_down: false,
        }
    }

    pub fn dir_id(&self) -> DirId {
        let mut id = [9; 16];
        (id[0], id[1]) = (self.id as u8, self.disks);
        DirId(id)
    }

    /// Starts a process on the disk.
    pub fn start(&mut self, settings: ReplicationSettings, now_ms: i64) {
        self.boot += 1;
        let store = MemoryStore::open_manual(&self.disk, Arc::new(LogDerive));
        let store = store.expect("the disk is not in use");
        let dir = DirSetup {
            path: format!("/{}", self.id).into(),
            id: self.dir_id(),
            store: Ok(Arc::new(store.clone()) as Arc<dyn LogStore>),
        };
        let manager = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: self.id, dirs: vec![dir] }));
        manager.set_replication(settings);
        self.process = Some(Process {
            store,
            groups: Groups::start(manager.clone(), now_ms),
            transactions: Transactions::start(manager.clone(), now_ms),
            manager,
            image: Arc::new(Image::default()),
            phase: Phase::Registering,
            stopping: false,
            sync_scheduled: false,
            waits: Vec::new(),
            parked: Vec::new(),
            isr_call: None,
            isr_pause_until: 0,
            sessions: BTreeMap::new(),
            own_sessions: BTreeMap::new(),
            fetches: BTreeMap::new(),
            heartbeat_call: None,
        });
    }

    pub fn registration(&self) -> BrokerRegistration {
        let mut incarnation = [self.id as u8; 16];
        incarnation[..4].copy_from_slice(&self.boot.to_be_bytes());
        BrokerRegistration {
            id: self.id,
            incarnation: IncarnationId(incarnation),
            endpoints: Vec::new(),
            rack: None,
            dirs: vec![self.dir_id()],
            features: features::ranges(features::TABLE),
        }
    }
}

impl Process {
    /// Applies the image to the replicas and the coordinators.
    pub fn apply(&mut self, image: Arc<Image>) {
        let defaults = Defaults::default();
        let config = |name: &str| {
            let set = image.topic_config(name);
            let config = set.map_or_else(TopicConfig::default, |map| TopicConfig::resolve(&**map, &defaults.topic));
            Arc::new(config)
        };
        self.manager.apply(&image, &config);
        let count = |topic| image.topic(topic).map_or(0, |topic| topic.partitions.len() as i32);
        self.groups.coordinator.follow_metadata(image.clone());
        let manager = &self.manager;
        let led_since = |topic| move |index| manager.partition(topic, index).ok()?.led_since();
        self.groups.coordinator.follow_leadership(count(OFFSETS_TOPIC), led_since(OFFSETS_TOPIC));
        self.transactions.coordinator.follow_leadership(count(TRANSACTION_STATE), led_since(TRANSACTION_STATE));
        self.image = image;
    }
}
