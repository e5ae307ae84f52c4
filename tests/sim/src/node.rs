//! A simulated broker: its persistent state and its process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_groups::OFFSETS_TOPIC;
use millrace_metadata::config::TopicConfig;
use millrace_metadata::ids::IncarnationId;
use millrace_metadata::names::{LEASE_TABLES, TRANSACTION_STATE};
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{Command, DirId, Image, NodeId, features};
use millrace_replica::{
    CleanerQueue, CommitError, ElectionReports, MoveTask, Partition, RepairAttempt, Repairs, ReplicaManager,
    ReplicaOptions, ReplicationSettings, StaleLeaders,
};
use millrace_state::Defaults;
use millrace_store::MemoryStore;
use millrace_tiering::Settings;

use crate::bucket::store::SimBucket;
use crate::bucket::tasks::Tasks;
use crate::coordinator::{Groups, Leases, Transactions};
use crate::disk::Disk;
use crate::fetch_session::Session;
use crate::link::tasks::LinkTasks;
use crate::mirror::{Mirror, SharedCoverage};
use crate::plan::Plan;
use crate::promises::Write;
use crate::rpc::{CallId, SessionId, Tp};

/// The state that outlives a broker process.
pub struct Node {
    pub id: NodeId,
    /// One per log directory.
    pub disks: Vec<Disk>,
    /// The last disk that was replaced.
    pub unmounted: Option<Disk>,
    /// Replaces `disks` when the process ends.
    pub snapshot: Option<Vec<Disk>>,
    /// How many disks the broker has had.
    disks_used: u8,
    mirrors: Option<SharedCoverage>,
    tiering: Option<(Arc<SimBucket>, Settings)>,
    /// The chance that the cleaner skips a log in a round.
    pub cleaner_idleness: f64,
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
    /// Set for a plain producer.
    pub write: Option<Write>,
    pub done: BoxFuture<'static, Result<(), CommitError>>,
}

/// A DeleteRecords request that waits for the followers.
pub struct Deletion {
    pub tp: Tp,
    pub start: i64,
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
    pub stores: Vec<MemoryStore>,
    /// Replicas that must neither lead nor be in the ISR.
    pub withdrawn: BTreeSet<Tp>,
    pub repairs: Repairs,
    /// The last one has a request in flight.
    pub attempts: Vec<RepairAttempt>,
    pub stale_leaders: StaleLeaders,
    pub elections: ElectionReports,
    pub cleaner: CleanerQueue,
    pub moves: Vec<MoveTask>,
    pub deletions: Vec<Deletion>,
    pub manager: Arc<ReplicaManager>,
    pub groups: Groups,
    pub leases: Leases,
    pub transactions: Transactions,
    pub tiering: Option<Tasks>,
    pub link: Option<LinkTasks>,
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
    pub fn new(id: NodeId, plan: &Plan, bucket: Option<Arc<SimBucket>>) -> Node {
        let mut node = Node {
            id,
            disks: Vec::new(),
            unmounted: None,
            snapshot: None,
            disks_used: 0,
            mirrors: plan.mirrors.clone(),
            tiering: bucket.zip(plan.tiering.map(|tiering| tiering.settings)),
            cleaner_idleness: 0.0,
            boot: 0,
            process: None,
            paused_until: 0,
            lag_us: 0,
            sync_us: 0,
            held_down: false,
        };
        node.disks = (0..plan.dirs).map(|_| node.new_disk()).collect();
        node
    }

    pub fn new_disk(&mut self) -> Disk {
        let mut id = [9; 16];
        id[0] = self.id as u8;
        id[1] = self.disks_used;
        self.disks_used += 1;
        Disk::new(DirId(id), self.mirrors.clone().map(Mirror::new))
    }

    pub fn manager(&self) -> Option<Arc<ReplicaManager>> {
        Some(self.process.as_ref()?.manager.clone())
    }

    pub fn replica(&self, tp: Tp) -> Option<Arc<Partition>> {
        self.manager()?.partition_by_id(&tp.0, tp.1).ok()
    }

    pub fn disk_of(&self, replica: &Partition) -> &Disk {
        self.disks.iter().find(|disk| disk.id == replica.dir().0).unwrap()
    }

    pub fn is_damaged(&self, replica: &Partition) -> bool {
        self.disk_of(replica).bad_batches.affects(replica.log().location().plog.id())
    }

    /// Runs a check that reads damaged batches too, without the broker noticing them, and a bucket without faults.
    pub fn inspect<T>(&self, check: impl FnOnce() -> T) -> T {
        self.bypass_faults(true);
        let result = check();
        self.bypass_faults(false);
        result
    }

    fn bypass_faults(&self, is_bypassed: bool) {
        for disk in &self.disks {
            disk.bad_batches.bypass(is_bypassed);
        }
        if let Some((bucket, _)) = &self.tiering {
            bucket.state().is_bypassed = is_bypassed;
        }
    }

    /// Starts a process on the disk.
    pub fn start(&mut self, settings: ReplicationSettings, image: &Image, now_ms: i64) {
        self.boot += 1;
        let (stores, dirs): (Vec<_>, Vec<_>) = self.disks.iter().map(Disk::open).unzip();
        let opened = Vec::from_iter(dirs.iter().map(|dir| (dir.id, &**dir.store.as_ref().unwrap())));
        millrace_replica::rank_returned_logs(image, self.id, &opened).unwrap();

        let manager = Arc::new(ReplicaManager::start(ReplicaOptions { node_id: self.id, dirs }));
        manager.set_replication(settings);
        self.process = Some(Process {
            stores,
            withdrawn: BTreeSet::new(),
            repairs: Repairs::default(),
            attempts: Vec::new(),
            stale_leaders: StaleLeaders::default(),
            elections: ElectionReports::default(),
            cleaner: CleanerQueue::default(),
            moves: Vec::new(),
            deletions: Vec::new(),
            groups: Groups::start(manager.clone(), now_ms),
            leases: Leases::start(manager.clone(), now_ms),
            transactions: Transactions::start(manager.clone(), now_ms),
            tiering: self.tiering.as_ref().map(|(bucket, settings)| Tasks::start(bucket, &manager, *settings)),
            link: None,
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

    pub fn unreported_moves(&self, image: &Image) -> Option<Command> {
        let manager = self.manager()?;
        let opened = Vec::from_iter(manager.dirs().iter().filter_map(|dir| Some((dir.id(), &**dir.store().ok()?))));
        millrace_replica::unreported_moves(image, self.id, &opened)
    }

    pub fn registration(&self) -> BrokerRegistration {
        let mut incarnation = [self.id as u8; 16];
        incarnation[..4].copy_from_slice(&self.boot.to_be_bytes());
        BrokerRegistration {
            id: self.id,
            incarnation: IncarnationId(incarnation),
            endpoints: Vec::new(),
            rack: None,
            dirs: self.disks.iter().map(|disk| disk.id).collect(),
            features: features::ranges(features::TABLE),
        }
    }
}

impl Process {
    pub fn shut_down_coordinators(&self) {
        self.groups.coordinator.shutdown();
        self.transactions.coordinator.shutdown();
        self.leases.coordinator.shutdown();
    }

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
        self.leases.follow_leadership(led_since(LEASE_TABLES)(millrace_leases::PARTITION));
        self.image = image;
    }
}
