//! Creates, updates and deletes the broker's replicas according to the metadata image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_log::{DirSetup, LogDir, LogManager, LogRequest, PartitionKey, Slot};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::features::{
    APPEND_TIMES, BATCH_PLACES, JOURNALED_HIGH_WATERMARKS, MILLRACE_VERSION, WRITE_ONCE,
};
use millrace_metadata::operation::ReplicaLocation;
use millrace_metadata::{DirId, Image, NodeId, PartitionImage, ResourceKind, TopicId, TopicImage, diff};
use millrace_store::StoreError;
use parking_lot::{Mutex, RwLock};

use crate::conflicts::{Conflict, Side};
use crate::dir_moves::Moves;
use crate::error::PartitionError;
use crate::fetcher_manager::FetcherManager;
use crate::high_watermark::{LogObserver, Progress};
use crate::missing_dirs::can_copy_again;
use crate::partition::{OpenLog, Partition};
use crate::reconcile;
use crate::remote_log::RemoteLog;
use crate::repair_gaps::RepairGaps;
use crate::shared::Shared;
use crate::state::{PartitionState, Writer};
use crate::topic_stats::{HostedTopic, Traffic};
use crate::unknown_logs::{NewReplica, UnknownLogs};

/// Startup options of a [`ReplicaManager`].
pub struct ReplicaOptions {
    pub node_id: NodeId,
    /// The log directories with their opened stores, which must derive rows by [`millrace_log::LogDerive`].
    pub dirs: Vec<DirSetup>,
}

/// All replicas on this broker.
pub struct ReplicaManager {
    node_id: NodeId,
    shared: Arc<Shared>,
    fetchers: FetcherManager,
    table: RwLock<Table>,
    /// The last applied image. Its lock serializes calls of `apply`.
    applied: Mutex<Option<Arc<Image>>>,
    /// That image has leaderships that were deferred because they seemed to be for an earlier incarnation of this
    /// broker.
    leadership_deferred: AtomicBool,
    moves: Moves,
    repair_gaps: RepairGaps,
    unknown: UnknownLogs,
    /// Locked before `table`.
    commit_pause: Mutex<Option<CommitPause>>,
}

/// See [`ReplicaManager::pause_commits`].
pub(crate) struct CommitPause {
    pub id: i64,
    pub is_for_backup: bool,
    /// The replicas at the start of the pause.
    pub partitions: Vec<Arc<Partition>>,
}

#[derive(Default)]
struct Table {
    ids: BTreeMap<TopicId, Replicas>,
    names: BTreeMap<Arc<str>, TopicId>,
    /// Counters of deleted topics.
    past_traffic: Traffic,
    /// The topics with a replica that a full disk kept from opening.
    lacking_space: BTreeSet<TopicId>,
}

/// The local replicas of one topic.
struct Replicas {
    topic: Arc<HostedTopic>,
    partitions: BTreeMap<i32, Replica>,
    /// The topic's total number of partitions.
    count: usize,
}

#[derive(Clone)]
enum Replica {
    Online(Arc<Partition>),
    /// Boxed, as there is one entry for every partition and an error is rare.
    Offline(Box<StoreError>),
}

/// Resolves the configuration of a topic by name.
pub type Configs<'a> = &'a dyn Fn(&str) -> Arc<TopicConfig>;

impl ReplicaManager {
    /// Scans the directories; partitions appear with the first [`ReplicaManager::apply`]. Blocks on disk.
    pub fn start(options: ReplicaOptions) -> ReplicaManager {
        let shared = Shared::new(options.node_id, LogManager::open(options.dirs));
        ReplicaManager {
            node_id: options.node_id,
            fetchers: FetcherManager::new(shared.clone()),
            shared,
            table: RwLock::default(),
            applied: Mutex::new(None),
            leadership_deferred: AtomicBool::new(false),
            repair_gaps: RepairGaps::default(),
            moves: Moves::default(),
            unknown: UnknownLogs::default(),
            commit_pause: Mutex::default(),
        }
    }

    /// Turns on tiered storage. Call it before the first [`ReplicaManager::apply`].
    pub fn set_remote_log(&self, remote: Arc<dyn RemoteLog>) {
        self.shared.remote.get_or_init(|| remote);
    }

    pub fn dirs(&self) -> &[Arc<LogDir>] {
        self.logs().dirs()
    }

    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The replica fetchers.
    pub fn fetchers(&self) -> &FetcherManager {
        &self.fetchers
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Whether the partition is being copied to another log directory of this broker.
    pub fn is_moving(&self, partition: &Partition) -> bool {
        self.moves.running.lock().contains_key(&partition.key())
    }

    /// The image that all partitions reflect. Waits for a running [`ReplicaManager::apply`].
    pub(crate) fn applied_image(&self) -> Arc<Image> {
        self.applied.lock().clone().unwrap_or_default()
    }

    pub(crate) fn moves(&self) -> &Moves {
        &self.moves
    }

    pub(crate) fn commit_pause(&self) -> &Mutex<Option<CommitPause>> {
        &self.commit_pause
    }

    pub fn are_commits_paused(&self) -> bool {
        self.commit_pause.lock().is_some()
    }

    /// The caller holds the lock of `commit_pause`.
    pub(crate) fn set_commits_paused(&self, is_paused: bool) {
        for partition in self.partitions() {
            partition.progress().set_paused(is_paused);
        }
    }

    /// Extends a pause to new partitions, before they can lead.
    fn pause_new_partitions(&self) {
        let pause = self.commit_pause.lock();
        if pause.is_some() {
            self.set_commits_paused(true);
        }
    }

    pub fn logs(&self) -> &LogManager {
        &self.shared.logs
    }

    /// Logs that are kept but not served, because the metadata neither contains their partitions nor lists them as
    /// deleted.
    pub fn unknown_logs(&self) -> Vec<(PartitionKey, Slot)> {
        self.unknown.keys().into_iter().filter_map(|key| Some((key, self.logs().slot(key)?))).collect()
    }

    pub fn conflicts(&self) -> Vec<Conflict> {
        self.shared.conflicts.list()
    }

    /// The conflicts recorded since the last call, even if a leader change has ended them.
    pub fn take_new_conflicts(&self) -> Vec<(PartitionKey, Side)> {
        self.shared.conflicts.take_new().into_iter().collect()
    }

    /// A partition by topic name.
    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, PartitionError> {
        let table = self.table.read();
        let replicas = table.names.get(topic).and_then(|id| table.ids.get(id));
        find(replicas, index)
    }

    /// A partition by topic id.
    pub fn partition_by_id(&self, topic: &TopicId, index: i32) -> Result<Arc<Partition>, PartitionError> {
        find(self.table.read().ids.get(topic), index)
    }

    /// All partitions that are online, sorted by topic id and index.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        let table = self.table.read();
        let replicas = table.ids.values().flat_map(|t| t.partitions.values());
        replicas.filter_map(|replica| replica.online().cloned()).collect()
    }

    /// How many partitions are online, in a directory that has not failed since.
    pub fn online(&self) -> usize {
        let table = self.table.read();
        let replicas = table.ids.values().flat_map(|t| t.partitions.values());
        replicas.filter(|replica| replica.online().is_some_and(|partition| !partition.log_dir().is_offline())).count()
    }

    /// Traffic per topic, sorted by name, and the broker's total since startup.
    pub fn traffic(&self) -> (Vec<(Arc<HostedTopic>, Traffic)>, Traffic) {
        let table = self.table.read();
        let topics = table.names.values().filter_map(|id| table.ids.get(id));
        let topics: Vec<_> = topics.map(|replicas| (replicas.topic.clone(), replicas.topic.traffic())).collect();
        let mut all = table.past_traffic;
        for (_, traffic) in topics.iter() {
            all += *traffic;
        }
        (topics, all)
    }

    /// Applies a metadata image: creates and opens logs, deletes those of deleted or reassigned partitions, and applies
    /// leader and configuration changes. Idempotent. Call it from one task, which may block on disk. The first call
    /// also deletes the logs of topics that were deleted while the broker was down.
    pub fn apply(&self, image: &Arc<Image>, configs: Configs<'_>) {
        let mut applied = self.applied.lock();
        let brokers_changed = self.shared.set_image(image);
        for dir in self.dirs() {
            dir.set_drained(image.drained().contains(&ReplicaLocation { broker: self.node_id, dir: Some(dir.id()) }));
            allow_formats(dir, image.level(MILLRACE_VERSION));
        }

        let empty = Arc::new(Image::default());
        let first = applied.is_none();
        let before = applied.clone().unwrap_or(empty);
        let changes = diff::topics(&before, image);
        let forgotten = reconcile::forgotten_topics(image, &changes.removed);
        for id in &changes.removed {
            self.remove_topic(id, !forgotten.contains(id));
        }

        let created = changes.created.iter();
        let changed = changes.changed.iter().map(|(_, now)| now);
        let mut topics: Vec<&Arc<TopicImage>> = created.chain(changed).collect();
        let mut retried = std::mem::take(&mut self.table.write().lacking_space);
        for topic in &topics {
            retried.remove(&topic.id);
        }
        topics.extend(retried.iter().filter_map(|id| image.topic_by_id(id)));

        if first {
            for key in reconcile::remove_deleted_logs(self.logs(), image, self.node_id) {
                self.unknown.keep(self.logs(), key);
            }
            self.repair_gaps.load(self.logs());
        }
        for topic in &topics {
            self.remove_reassigned(&before, topic);
        }

        let opened = self.open_missing(&topics, applied.as_deref(), image.index, configs);
        self.pause_new_partitions();
        self.apply_remote_heads(&before, image);
        // A new min.insync.replicas must take effect together with the ISR of the same image, never with an older one.
        let reconfigured = self.apply_configs(&before, image, configs);
        for topic in &topics {
            self.apply_partition_states(topic, |index| {
                let key = (topic.id, index);
                before.partition_by_id(key) != topic.partition(index) || opened.contains(&key)
            });
        }

        for partition in reconfigured.iter() {
            partition.reconfigured();
        }
        self.resume_deferred_leadership(image);
        if brokers_changed {
            // A follower may become eligible for the ISR as soon as its broker is unfenced.
            self.evaluate_isr();
        }
        *applied = Some(image.clone());
        if image.tiering().claim().is_some() {
            // DeleteRecords waits for the heads to be applied.
            self.shared.image_changed.notify_waiters();
        }
    }

    /// Whether a full disk kept a replica from opening. The next [`ReplicaManager::apply`] tries again.
    pub fn lacks_space(&self) -> bool {
        !self.table.read().lacking_space.is_empty()
    }

    fn apply_remote_heads(&self, before: &Image, image: &Image) {
        for key in image.tiering().changed_since(before.tiering()) {
            if let Ok(partition) = self.partition_by_id(&key.0, key.1)
                && let Err(error) = partition.set_remote_head(image.tiering().head(key).cloned())
            {
                tracing::error!(topic = %partition.topic(), partition = key.1, %error, "failed to advance the log start offset");
            }
        }
    }

    fn hosts(&self, partition: &PartitionImage) -> bool {
        partition.replicas.contains(&self.node_id)
    }

    fn remove_topic(&self, id: &TopicId, is_deleted: bool) {
        let removed = {
            let mut table = self.table.write();
            let removed = table.ids.remove(id);
            if let Some(replicas) = &removed {
                table.past_traffic += replicas.topic.traffic();
                if table.names.get(replicas.topic.name()) == Some(id) {
                    table.names.remove(replicas.topic.name());
                }
            }
            removed
        };

        for (index, replica) in removed.into_iter().flat_map(|r| r.partitions) {
            self.drop_replica(id, index, &replica, is_deleted);
        }
        if is_deleted {
            self.unknown.delete_topic(self.logs(), *id);
        }
    }

    /// Unless the metadata says that the replica is deleted, its log stays: it may be the only copy.
    fn drop_replica(&self, id: &TopicId, index: i32, replica: &Replica, is_deleted: bool) {
        self.fetchers.stop(&(*id, index));
        if let Replica::Online(partition) = replica {
            partition.close();
        }
        self.shared.pending.forget(&(*id, index));
        if is_deleted || self.logs().slot((*id, index)).is_none_or(|slot| self.logs().is_empty(&slot)) {
            self.logs().remove((*id, index));
        } else {
            self.unknown.keep(self.logs(), (*id, index));
        }
    }

    /// Drops the replicas that a reassignment took from this broker.
    fn remove_reassigned(&self, before: &Image, topic: &TopicImage) {
        let removed: Vec<(i32, Replica)> = {
            let mut table = self.table.write();
            let Some(replicas) = table.ids.get_mut(&topic.id) else {
                return;
            };
            replicas
                .partitions
                .extract_if(.., |index, _| !topic.partition(*index).is_some_and(|p| self.hosts(p)))
                .collect()
        };
        for (index, replica) in removed {
            let is_deleted =
                reconcile::is_reassigned(before.partition_by_id((topic.id, index)), topic.partition(index));
            self.drop_replica(&topic.id, index, &replica, is_deleted);
        }
    }

    /// Opens the logs of replicas that are not open yet, creating them if necessary. Returns those replicas.
    fn open_missing(
        &self,
        topics: &[&Arc<TopicImage>],
        before: Option<&Image>,
        metadata_index: u64,
        configs: Configs<'_>,
    ) -> BTreeSet<PartitionKey> {
        let mut requests = Vec::new();
        let mut request_topics = Vec::new();
        for topic in topics {
            for (index, partition) in (0i32..).zip(&topic.partitions) {
                let known = self.partition_by_id(&topic.id, index);
                if self.hosts(partition) && known.is_err() {
                    let dir = partition.dir_of(self.node_id).unwrap_or(DirId::ZERO);
                    let preexisting = before.is_none() || matches!(known, Err(PartitionError::Offline(_)));
                    let key = (topic.id, index);
                    let earlier = before.and_then(|image| image.topic_by_id(&topic.id));
                    let is_added = earlier.is_some_and(|earlier| earlier.partition(index).is_none());
                    let replica = NewReplica { key, node: self.node_id, partition, metadata_index, is_added };
                    if let Err(error) = self.unknown.make_way_for(self.logs(), &replica) {
                        tracing::error!(topic = %topic.name, partition = index, %error, "failed to open the partition's log");
                        self.table.write().insert(topic, index, Replica::Offline(Box::new(error)));
                        continue;
                    }

                    if can_copy_again(self.dirs(), partition, self.node_id) {
                        requests.push(LogRequest { key, dir: DirId::ZERO, preexisting: false });
                    } else {
                        requests.push(LogRequest { key, dir, preexisting });
                    }
                    request_topics.push(*topic);
                }
            }
        }

        let slots = self.logs().get_or_create(&requests, metadata_index);
        let mut config: Option<(TopicId, Arc<TopicConfig>)> = None;
        for ((request, topic), slot) in requests.iter().zip(request_topics).zip(slots) {
            let config = match &config {
                Some((id, config)) if *id == topic.id => config.clone(),
                _ => config.insert((topic.id, configs(&topic.name))).1.clone(),
            };

            let replica = match slot.and_then(|slot| self.open(topic, request.key.1, &slot, config)) {
                Ok(partition) => Replica::Online(partition),
                Err(error) => {
                    tracing::error!(topic = %topic.name, partition = request.key.1, %error, "failed to open the partition's log");
                    Replica::Offline(Box::new(error))
                }
            };
            self.table.write().insert(topic, request.key.1, replica);
        }

        let mut table = self.table.write();
        for topic in topics {
            table.topic(topic);
        }
        requests.iter().map(|request| request.key).collect()
    }

    fn open(
        &self,
        topic: &TopicImage,
        index: i32,
        slot: &Slot,
        config: Arc<TopicConfig>,
    ) -> Result<Arc<Partition>, StoreError> {
        let progress = Arc::new(Progress::default());
        let observer = LogObserver::new(progress.clone(), slot.dir.clone(), true);
        let log = Arc::new(self.logs().open_log(slot, config, observer.clone())?);
        log.set_remote_head(self.shared.image().tiering().head((topic.id, index)).cloned());
        let bounds = log.bounds();
        progress.durable(bounds.durable_end);

        let replicas = topic.partition(index).map_or(0, |partition| partition.replicas.len());
        let checkpoint = if replicas > 1 { log.checkpointed_high_watermark()? } else { None };
        progress.restore_high_watermark(
            checkpoint.unwrap_or(0).clamp(bounds.log_start, bounds.durable_end.max(bounds.log_start)),
        );

        let open = OpenLog { log, progress, observer, shared: self.shared.clone() };
        let hosted = self.table.write().topic(topic).topic.clone();
        Ok(Arc::new(Partition::new(hosted, topic.id, index, open)))
    }

    /// Sets this broker's epoch. It leads only partitions that the metadata assigns to that epoch, because an earlier
    /// incarnation may have served offsets that this one has lost. May block on disk.
    pub fn registered(&self, epoch: i64) {
        self.shared.registered(epoch);
        let applied = self.applied.lock();
        if let Some(image) = &*applied {
            self.resume_deferred_leadership(image);
        }
    }

    /// Assumes deferred leaderships once they prove to be for this incarnation.
    fn resume_deferred_leadership(&self, image: &Image) {
        if self.leadership_deferred.load(Ordering::Acquire) && self.shared.may_lead() {
            self.leadership_deferred.store(false, Ordering::Release);
            for topic in image.topics_by_id() {
                self.apply_partition_states(topic, |_| true);
            }
        }
    }

    /// Redistributes the followed partitions after `num.replica.fetchers` changed.
    pub(crate) fn rebalance_fetchers(&self) {
        // Excludes concurrent leader changes from `apply`.
        let _applied = self.applied.lock();
        for partition in self.partitions().iter() {
            self.fetchers.update(partition);
        }
    }

    /// Applies the metadata again to a replica that has waited for the bucket in `leader_epoch`.
    pub(crate) fn resume(&self, partition: &Arc<Partition>, leader_epoch: i32) {
        let applied = self.applied.lock();
        if partition.leader_epoch() != leader_epoch {
            return;
        }

        let is_hosted = self
            .partition_by_id(&partition.topic_id(), partition.index())
            .is_ok_and(|now| Arc::ptr_eq(&now, partition));
        let topic = applied.as_ref().and_then(|image| image.topic_by_id(&partition.topic_id()));

        if is_hosted && partition.is_follower() {
            self.fetchers.restart(partition);
        } else if let Some(topic) = topic.filter(|_| is_hosted) {
            self.apply_partition_states(topic, |index| index == partition.index());
        }
    }

    fn apply_partition_states(&self, topic: &TopicImage, selects: impl Fn(i32) -> bool) {
        let partitions: Vec<Arc<Partition>> = {
            let table = self.table.read();
            let replicas = table.ids.get(&topic.id).into_iter().flat_map(|replicas| &replicas.partitions);
            replicas
                .filter(|(index, _)| selects(**index))
                .filter_map(|(_, replica)| replica.online().cloned())
                .collect()
        };
        let may_lead = self.shared.may_lead();
        for partition in partitions {
            let Some(image) = topic.partition(partition.index()) else {
                continue;
            };
            if image.leader == self.node_id && !may_lead {
                // Assigned to an earlier incarnation. The controller revokes it when this one registers.
                self.leadership_deferred.store(true, Ordering::Release);
                continue;
            }

            if let Err(error) = self.repair_gaps.resolve(&partition, image) {
                partition.log_dir().fail(&error);
                continue;
            }

            if image.leader == self.node_id && !partition.prepare_leadership(image, Writer::of(topic)) {
                self.fetchers.stop(&partition.key());
                self.shared.pending.request_rebuild(partition.key(), image.leader_epoch);
                continue;
            }

            partition.apply(PartitionState::of(image, Writer::of(topic)));
            self.fetchers.update(&partition);
        }
    }

    /// Updates the configuration of the logs that the image may affect. Returns the partitions whose configuration
    /// changed.
    fn apply_configs(&self, before: &Image, image: &Image, configs: Configs<'_>) -> Vec<Arc<Partition>> {
        let was = before;
        let is = image;
        let same_defaults = same(was.cluster_config(), is.cluster_config())
            && same(was.broker_config(self.node_id), is.broker_config(self.node_id))
            && was.revision_for(self.node_id) == is.revision_for(self.node_id);
        let table = self.table.read();
        let mut changed = Vec::new();
        if !same_defaults {
            for replicas in table.ids.values() {
                replicas.configure(configs, &mut changed);
            }
            return changed;
        }

        for resource in diff::configs(was, is).filter(|resource| resource.kind == ResourceKind::Topic) {
            if let Some(replicas) = table.names.get(resource.name.as_str()).and_then(|id| table.ids.get(id)) {
                replicas.configure(configs, &mut changed);
            }
        }
        changed
    }

    /// Syncs and closes the stores and writes their clean shutdown markers; blocks on disk.
    pub fn close(&self) -> Result<(), StoreError> {
        self.checkpoint_high_watermarks();
        for partition in self.partitions() {
            self.fetchers.stop(&partition.key());
            partition.close();
        }
        self.logs().close()
    }
}

impl Replica {
    fn online(&self) -> Option<&Arc<Partition>> {
        match self {
            Replica::Online(partition) => Some(partition),
            Replica::Offline(_) => None,
        }
    }
}

impl Replicas {
    fn configure(&self, configs: Configs<'_>, changed: &mut Vec<Arc<Partition>>) {
        let config = configs(self.topic.name());
        for partition in self.partitions.values().filter_map(Replica::online) {
            if *partition.log().config() != *config {
                partition.log().set_config(config.clone());
                changed.push(partition.clone());
            }
        }
    }
}

fn same<T>(a: Option<&Arc<T>>, b: Option<&Arc<T>>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => Arc::ptr_eq(a, b),
        _ => false,
    }
}

impl Table {
    fn topic(&mut self, topic: &TopicImage) -> &mut Replicas {
        self.names.insert(topic.name.clone(), topic.id);
        let replicas = self.ids.entry(topic.id).or_insert_with(|| Replicas {
            topic: HostedTopic::new(topic.name.clone()),
            partitions: BTreeMap::new(),
            count: 0,
        });
        replicas.count = topic.partitions.len();
        replicas
    }

    fn insert(&mut self, topic: &TopicImage, index: i32, replica: Replica) {
        if matches!(&replica, Replica::Offline(error) if matches!(**error, StoreError::Full { .. })) {
            self.lacking_space.insert(topic.id);
        }
        self.topic(topic).partitions.insert(index, replica);
    }
}

fn find(replicas: Option<&Replicas>, index: i32) -> Result<Arc<Partition>, PartitionError> {
    let replicas = replicas.ok_or(PartitionError::Unknown)?;
    match replicas.partitions.get(&index) {
        Some(Replica::Online(partition)) => Ok(partition.clone()),
        Some(Replica::Offline(error)) => Err(PartitionError::Offline((**error).clone())),
        None if usize::try_from(index).is_ok_and(|i| i < replicas.count) => Err(PartitionError::NotLocal),
        None => Err(PartitionError::Unknown),
    }
}

/// Lets a directory use the stored formats of `millrace.version` `level`.
fn allow_formats(dir: &LogDir, level: i16) {
    dir.set_stores_append_times(level >= APPEND_TIMES);
    dir.set_journals_high_watermarks(level >= JOURNALED_HIGH_WATERMARKS);

    let Ok(store) = dir.store() else { return };
    if level >= WRITE_ONCE {
        store.allow_write_once();
    }
    if level >= BATCH_PLACES
        && let Err(error) = store.allow_places()
    {
        tracing::warn!(dir = %dir.path().display(), %error, "failed to raise the store's format; the next metadata change tries again");
    }
}
