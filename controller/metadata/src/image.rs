//! The metadata image: the result of applying all records up to one Raft index. It is immutable for readers and cheap
//! to clone, because clones share everything that does not change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use rpds::{QueueSync, RedBlackTreeMapSync};

use crate::acl_set::AclSet;
pub use crate::config::ConfigMap;
use crate::delegation_token::DelegationTokens;
use crate::document::{Document, Documents, LEASE_TABLES_KEY, TopicOwner};
use crate::ids::{DirId, IncarnationId, NodeId, TopicId};
use crate::levels::{MILLRACE_VERSION, ONE_HISTORY};
use crate::limits::DELETED_TOPICS_KEPT;
use crate::link::{Link, Links, TopicCopy};
use crate::named_config::{Configurations, RevisionId};
use crate::names::is_service_state;
use crate::operation::{Operations, ReplicaLocation};
use crate::partition::PartitionDelta;
pub use crate::partition::PartitionImage;
use crate::quota::{ClientQuota, Quotas};
use crate::record::{
    BrokerRegistration, ConfigResource, ControllerRegistration, Endpoint, FeatureRange, Record, ResourceKind,
};
use crate::replica_logs::ReplicaLogs;
use crate::scram::ScramUsers;
use crate::tiering::{RemoteHead, Tiering, enables_tiering};
use crate::tracked_map::TrackedMap;

/// A registered broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerImage {
    pub id: NodeId,
    /// Increases with every new incarnation of any broker.
    pub epoch: i64,
    pub incarnation: IncarnationId,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    /// A fenced broker leads no partition and is in no ISR.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// The log directories that are online.
    pub dirs: Vec<DirId>,
    pub features: Vec<FeatureRange>,
    /// The Raft index of the registration. The broker has caught up once it has applied this index.
    pub registered_at: u64,
    /// The Raft index at which controlled shutdown began and moved its leaderships away, or 0.
    pub shutdown_at: u64,
}

impl BrokerImage {
    /// Whether the broker may lead partitions and join an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|e| e.listener == listener)
    }
}

/// A topic and its partitions, ordered by partition index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    pub name: Arc<str>,
    pub id: TopicId,
    pub partitions: Vec<PartitionImage>,
    /// Set if the topic stores a Kinesis stream or a delivery stream.
    pub owner: Option<Arc<TopicOwner>>,
    /// Set if a link has created the topic.
    pub copy: Option<Arc<TopicCopy>>,
}

impl TopicImage {
    /// Whether the topic is a copy that is not promoted.
    pub fn is_read_only(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_read_only())
    }

    pub fn partition(&self, index: i32) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(index).ok()?)
    }
}

/// The replicas that are assigned to one broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicaCounts {
    pub replicas: u32,
    /// Those that are the preferred leader of their partition.
    pub leaders: u32,
}

/// The cluster as of one Raft index. All iteration is sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// Raft index and term of the last applied entry.
    pub index: u64,
    pub term: u64,
    /// Empty until the first record.
    pub cluster_id: Arc<str>,
    /// Finalized feature levels.
    pub features: BTreeMap<String, i16>,
    /// The Raft index of the last feature change. Clients see it as the finalized features epoch.
    pub features_index: u64,
    pub next_producer_id: i64,
    /// The highest broker epoch ever assigned.
    pub last_broker_epoch: i64,
    brokers: BTreeMap<NodeId, Arc<BrokerImage>>,
    controllers: BTreeMap<NodeId, Arc<ControllerRegistration>>,
    pub(crate) topics: TrackedMap<TopicId, Arc<TopicImage>>,
    names: RedBlackTreeMapSync<Arc<str>, TopicId>,
    pub(crate) configs: TrackedMap<ConfigResource, Arc<ConfigMap>>,
    partition_count: usize,
    group_config_count: usize,
    /// Has no entry for a broker without replicas.
    replica_counts: BTreeMap<NodeId, ReplicaCounts>,
    acls: AclSet,
    scram: ScramUsers,
    quotas: Arc<Quotas>,
    tokens: Arc<DelegationTokens>,
    configurations: Arc<Configurations>,
    operations: Arc<Operations>,
    drained: Arc<BTreeSet<ReplicaLocation>>,
    documents: Documents,
    /// Has no entry for a partition without reports.
    replica_logs: RedBlackTreeMapSync<(TopicId, i32), ReplicaLogs>,
    deleted_topics: QueueSync<TopicId>,
    tiering: Tiering,
    links: Arc<Links>,
}

impl Image {
    /// An empty image at this index and term, ready for a snapshot's records.
    pub fn at(index: u64, term: u64) -> Image {
        Image { index, term, ..Image::default() }
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.names.get(name).and_then(|id| self.topics.get(id))
    }

    pub fn topic_by_id(&self, id: &TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(id)
    }

    /// The topic of the lease tables. One of that name that a client created is not it.
    pub fn lease_topic(&self) -> Option<&Arc<TopicImage>> {
        self.topic_by_id(&self.documents().get(LEASE_TABLES_KEY)?.topic?)
    }

    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.names.get(name).copied()
    }

    pub fn topic_name(&self, id: &TopicId) -> Option<&str> {
        self.topics.get(id).map(|t| &*t.name)
    }

    /// All topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// Topics whose name is `from` or later, sorted by name.
    pub fn topics_from<'a>(&'a self, from: &'a str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.names.range::<str, _>((Bound::Included(from), Bound::Unbounded)).filter_map(|(_, id)| self.topics.get(id))
    }

    /// The topic whose name equals `name` if `.` and `_` count as the same, as they do in metric names.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        let mut parts = name.split(['.', '_']);
        let mut prefixes = vec![parts.next()?.to_owned()];
        for part in parts {
            let longer = prefixes.iter().flat_map(|prefix| ['.', '_'].map(|c| format!("{prefix}{c}{part}")));
            prefixes = longer.filter(|prefix| self.has_topic_with_prefix(prefix)).collect();
        }
        prefixes.iter().find_map(|name| self.topic(name))
    }

    fn has_topic_with_prefix(&self, prefix: &str) -> bool {
        self.topics_from(prefix).next().is_some_and(|topic| topic.name.starts_with(prefix))
    }

    /// All topics, sorted by id.
    pub fn topics_by_id(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    pub fn topic_count(&self) -> usize {
        self.topics.size()
    }

    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    pub fn replica_counts(&self, broker: NodeId) -> ReplicaCounts {
        self.replica_counts.get(&broker).copied().unwrap_or_default()
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionImage> {
        self.topic(topic)?.partition(index)
    }

    pub fn partition_by_id(&self, key: (TopicId, i32)) -> Option<&PartitionImage> {
        let (topic, index) = key;
        self.topic_by_id(&topic)?.partition(index)
    }

    pub fn broker(&self, id: NodeId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id)
    }

    /// All registered brokers, fenced ones too, sorted by id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values()
    }

    /// Unfenced brokers, sorted by id.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values().filter(|b| !b.fenced)
    }

    pub fn controller(&self, id: NodeId) -> Option<&Arc<ControllerRegistration>> {
        self.controllers.get(&id)
    }

    /// All registered controllers, sorted by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<ControllerRegistration>> {
        self.controllers.values()
    }

    /// The finalized level of the feature, or 0 if it is disabled.
    pub fn level(&self, feature: &str) -> i16 {
        self.features.get(feature).copied().unwrap_or(0)
    }

    /// The resource's overrides, without defaults.
    pub fn config(&self, resource: &ConfigResource) -> Option<&Arc<ConfigMap>> {
        self.configs.get(resource)
    }

    pub fn topic_config(&self, name: &str) -> Option<&Arc<ConfigMap>> {
        self.config(&ConfigResource::topic(name))
    }

    /// Dynamic configuration of one broker (not the cluster-wide one).
    pub fn broker_config(&self, id: NodeId) -> Option<&Arc<ConfigMap>> {
        self.config(&ConfigResource::new(ResourceKind::Broker, id.to_string()))
    }

    /// Cluster-wide dynamic broker configuration.
    pub fn cluster_config(&self) -> Option<&Arc<ConfigMap>> {
        self.config(&ConfigResource::new(ResourceKind::Broker, ""))
    }

    /// All resources with overrides, sorted.
    pub fn configs(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigMap>)> {
        self.configs.iter()
    }

    /// The resources of one kind with overrides, sorted.
    pub fn configs_of(&self, kind: ResourceKind) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigMap>)> {
        self.configs.range(ConfigResource::new(kind, "")..).take_while(move |(resource, _)| resource.kind == kind)
    }

    /// The number of groups with overrides.
    pub fn group_config_count(&self) -> usize {
        self.group_config_count
    }

    pub fn acls(&self) -> &AclSet {
        &self.acls
    }

    pub fn scram(&self) -> &ScramUsers {
        &self.scram
    }

    /// Images share one map until a client quota changes.
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// Images share one map until a token changes.
    pub fn delegation_tokens(&self) -> &Arc<DelegationTokens> {
        &self.tokens
    }

    /// Images share this value until a named configuration changes.
    pub fn configurations(&self) -> &Arc<Configurations> {
        &self.configurations
    }

    /// Images share this value until an operation changes.
    pub fn operations(&self) -> &Arc<Operations> {
        &self.operations
    }

    /// The broker's target revision: the applied one, unless an operation is rolling out another.
    pub fn revision_for(&self, broker: NodeId) -> Option<&RevisionId> {
        match self.operations().open().and_then(|operation| operation.revision_for(broker)) {
            Some(to) => to.as_ref(),
            None => self.configurations().applied().current.as_ref(),
        }
    }

    /// The brokers and log directories that receive no new replicas, sorted.
    pub fn drained(&self) -> &BTreeSet<ReplicaLocation> {
        &self.drained
    }

    pub fn documents(&self) -> &Documents {
        &self.documents
    }

    pub fn replica_logs(&self, key: (TopicId, i32)) -> &ReplicaLogs {
        self.replica_logs.get(&key).unwrap_or(ReplicaLogs::NONE)
    }

    /// The partitions that have reports.
    pub fn all_replica_logs(&self) -> impl Iterator<Item = (&(TopicId, i32), &ReplicaLogs)> {
        self.replica_logs.iter()
    }

    pub fn tiering(&self) -> &Tiering {
        &self.tiering
    }

    pub fn links(&self) -> &Links {
        &self.links
    }

    pub fn link_by_id(&self, id: u64) -> Option<&Arc<Link>> {
        self.links.values().find(|link| link.id == id)
    }

    /// The topics that a link has created, sorted by name. This visits all topics.
    pub fn copies(&self, link: u64) -> impl Iterator<Item = (&Arc<TopicImage>, &Arc<TopicCopy>)> {
        self.topics().filter_map(move |topic| Some((topic, topic.copy.as_ref().filter(|copy| copy.link == link)?)))
    }

    /// Whether the topic has `remote.storage.enable`, or [still needs the bucket](Tiering::is_disabling).
    pub fn is_tiered(&self, topic: &str) -> bool {
        self.tiering.has_topics()
            && (self.topic_config(topic).is_some_and(|values| enables_tiering(values))
                || self.topic_id(topic).is_some_and(|id| self.tiering.is_disabling(&id)))
    }

    /// Whether the topic is tiered, or has state that a restore of the tiered ones needs.
    pub fn is_uploaded(&self, topic: &str) -> bool {
        (self.tiering.has_topics() && is_service_state(topic)) || self.is_tiered(topic)
    }

    /// Applies one record. This cannot fail: a record that refers to an unknown entity changes nothing.
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::ClusterId { id } => self.cluster_id = Arc::from(id.as_str()),
            Record::RegisterBroker { registration, epoch, fenced, in_controlled_shutdown, index, shutdown_at } => {
                let broker = BrokerImage {
                    fenced: *fenced,
                    in_controlled_shutdown: *in_controlled_shutdown,
                    shutdown_at: *shutdown_at,
                    ..register(registration, *epoch, if *index == 0 { self.index } else { *index })
                };
                self.last_broker_epoch = self.last_broker_epoch.max(*epoch);
                self.brokers.insert(broker.id, Arc::new(broker));
            }
            Record::BrokerChange { id, epoch, fenced, in_controlled_shutdown, dirs } => {
                if let Some(broker) = self.brokers.get_mut(id).filter(|b| b.epoch == *epoch) {
                    let broker = Arc::make_mut(broker);
                    broker.fenced = fenced.unwrap_or(broker.fenced);
                    if *in_controlled_shutdown == Some(true) && !broker.in_controlled_shutdown {
                        broker.shutdown_at = self.index;
                    }
                    broker.in_controlled_shutdown = in_controlled_shutdown.unwrap_or(broker.in_controlled_shutdown);
                    if let Some(dirs) = dirs {
                        broker.dirs = dirs.clone();
                    }
                }
            }
            Record::UnregisterBroker { id, epoch } => self.unregister_broker(*id, *epoch),
            Record::Topic { name, id } => self.add_topic(name, *id),
            Record::Partition { topic, index, partition } => self.add_partition(topic, *index, partition),
            Record::PartitionChange { topic, index, delta } => self.change_partition(*topic, *index, delta),
            Record::ReplicaLogs { topic, index, logs } => self.set_replica_logs((*topic, *index), (**logs).clone()),
            Record::RemoveTopic { id } => self.remove_topic(id),
            Record::Config(c) => self.set_config(&c.resource, &c.key, c.value.as_deref()),
            Record::FeatureLevel { name, level } => {
                self.features_index = self.features_index.max(self.index);
                if *level == 0 {
                    self.features.remove(name);
                } else {
                    self.features.insert(name.clone(), *level);
                }
            }
            Record::ProducerIds { next, .. } => self.next_producer_id = self.next_producer_id.max(*next),
            Record::Counters { last_broker_epoch, features_index } => {
                self.last_broker_epoch = self.last_broker_epoch.max(*last_broker_epoch);
                self.features_index = *features_index;
            }
            Record::RegisterController(registration) => {
                self.controllers.insert(registration.id, Arc::new((**registration).clone()));
            }
            Record::Acl(acl) => self.acls.insert(Arc::new((**acl).clone())),
            Record::RemoveAcl(acl) => self.acls.remove(acl),
            Record::ScramUser(user) => self.scram.set(user),
            Record::RemoveScramUser { name, mechanism } => self.scram.remove(name, *mechanism),
            Record::ScramDecoy(decoy) => self.scram.decoy = Some(**decoy),
            Record::ClientQuota(quota) => self.set_quota(quota),
            Record::DelegationToken(token) => {
                Arc::make_mut(&mut self.tokens).insert(token.id, Arc::new((**token).clone()));
            }
            Record::RemoveDelegationToken { id } => {
                if self.tokens.contains_key(id) {
                    Arc::make_mut(&mut self.tokens).remove(id);
                }
            }
            Record::Revision(new) => Arc::make_mut(&mut self.configurations).add(new),
            Record::RemoveConfiguration { name } => Arc::make_mut(&mut self.configurations).remove(name),
            Record::AppliedRevision(applied) => Arc::make_mut(&mut self.configurations).apply(applied),
            Record::RevisionReport(report) => Arc::make_mut(&mut self.configurations).set_report(report),
            Record::Operation(operation) => Arc::make_mut(&mut self.operations).set(operation),
            Record::RemoveOperation { id } => Arc::make_mut(&mut self.operations).remove(*id),
            Record::Drained { location, drained: true } => _ = Arc::make_mut(&mut self.drained).insert(*location),
            Record::Drained { location, drained: false } => _ = Arc::make_mut(&mut self.drained).remove(location),
            Record::Document(document) => self.set_document(document),
            Record::RemoveDocument { key } => self.documents.remove(key),
            Record::BucketClaim(claim) => self.tiering.set_claim(**claim),
            Record::BucketLease(lease) => self.tiering.lease = Some(**lease),
            Record::BucketDamage { topic, index, damage } => self.tiering.set_damage((*topic, *index), *damage),
            Record::LocalStarts { topic, index, starts } => self.tiering.set_local_starts((*topic, *index), starts),
            Record::DisableTiering { topic, is_pending } => self.set_disabling(*topic, *is_pending),
            Record::RemoteHead { topic, index, head } => self.set_remote_head((*topic, *index), head.as_deref()),
            Record::Link(link) => {
                Arc::make_mut(&mut self.links).insert(link.name.clone(), Arc::new((**link).clone()));
            }
            Record::RemoveLink { name } => _ = Arc::make_mut(&mut self.links).remove(name),
            Record::TopicCopy { topic, copy } => self.set_copy(topic, copy.as_deref()),
        }
    }

    fn unregister_broker(&mut self, id: NodeId, epoch: i64) {
        if self.brokers.get(&id).is_some_and(|broker| broker.epoch == epoch) {
            self.brokers.remove(&id);
            Arc::make_mut(&mut self.drained).retain(|holder| holder.broker != id);
            Arc::make_mut(&mut self.configurations).remove_report(id);
        }
    }

    fn change_partition(&mut self, id: TopicId, index: i32, delta: &PartitionDelta) {
        let resets_cleaners = self.level(MILLRACE_VERSION) >= ONE_HISTORY;
        let Some(topic) = self.topics.get_mut(&id).filter(|topic| topic.partition(index).is_some()) else { return };
        let partition = &mut Arc::make_mut(topic).partitions[index as usize];
        if let Some(replicas) = &delta.replicas {
            count_replicas(&mut self.replica_counts, &partition.replicas, -1);
            count_replicas(&mut self.replica_counts, replicas, 1);
        }
        partition.change(delta);

        if let Some(mut logs) = self.replica_logs.get(&(id, index)).cloned() {
            logs.follow(partition, delta.leader.is_some());
            if resets_cleaners {
                logs.reset_cleaners_outside(&partition.isr);
            }
            self.set_replica_logs((id, index), logs);
        }
    }

    fn set_replica_logs(&mut self, key: (TopicId, i32), logs: ReplicaLogs) {
        if logs == *ReplicaLogs::NONE {
            self.replica_logs.remove_mut(&key);
        } else if self.partition_by_id(key).is_some() {
            self.replica_logs.insert_mut(key, logs);
        }
    }

    fn set_remote_head(&mut self, key: (TopicId, i32), head: Option<&RemoteHead>) {
        match head.filter(|_| self.partition_by_id(key).is_some()) {
            Some(head) => self.tiering.heads.insert(key, Arc::new(head.clone())),
            None => self.tiering.remove_head(key),
        }
    }

    fn set_document(&mut self, document: &Document) {
        self.documents.set(document);
        let Some(id) = document.topic else { return };
        let owner = TopicOwner { key: document.key.clone(), shards: document.shards.clone() };
        // An unchanged topic keeps its pointer, so that brokers skip it.
        if self.topics.get(&id).is_some_and(|topic| topic.owner.as_deref() != Some(&owner))
            && let Some(topic) = self.topics.get_mut(&id)
        {
            Arc::make_mut(topic).owner = Some(Arc::new(owner));
        }
    }

    fn set_copy(&mut self, id: &TopicId, copy: Option<&TopicCopy>) {
        if let Some(topic) = self.topics.get_mut(id) {
            Arc::make_mut(topic).copy = copy.cloned().map(Arc::new);
        }
    }

    fn add_topic(&mut self, name: &str, id: TopicId) {
        if self.names.contains_key(name) || self.topics.contains_key(&id) {
            return;
        }
        let name: Arc<str> = Arc::from(name);
        self.names.insert_mut(name.clone(), id);
        self.topics.insert(id, Arc::new(TopicImage { name, id, partitions: Vec::new(), owner: None, copy: None }));
    }

    fn add_partition(&mut self, topic: &TopicId, index: i32, partition: &PartitionImage) {
        let Some(topic) = self.topics.get_mut(topic) else { return };
        if usize::try_from(index) == Ok(topic.partitions.len()) {
            Arc::make_mut(topic).partitions.push(partition.clone());
            self.partition_count += 1;
            count_replicas(&mut self.replica_counts, &partition.replicas, 1);
        } else if topic.partition(index).is_some() {
            Arc::make_mut(topic).partitions[index as usize].raise_epochs(partition);
        }
    }

    /// The ids of the last [`DELETED_TOPICS_KEPT`] deleted topics, oldest first.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &TopicId> {
        self.deleted_topics.iter()
    }

    fn remove_topic(&mut self, id: &TopicId) {
        self.deleted_topics.enqueue_mut(*id);
        if self.deleted_topics.len() > DELETED_TOPICS_KEPT {
            self.deleted_topics.dequeue_mut();
        }

        if let Some(topic) = self.topics.get(id).cloned() {
            self.partition_count -= topic.partitions.len();
            for p in topic.partitions.iter() {
                count_replicas(&mut self.replica_counts, &p.replicas, -1);
            }
            for (index, _) in (0..).zip(&topic.partitions) {
                self.replica_logs.remove_mut(&(*id, index));
            }
            self.tiering.remove_heads(*id);
            self.tiering.end_disabling(id);
            if self.is_tiered(&topic.name) {
                self.tiering.remove_topic();
            }

            self.topics.remove(id);
            self.names.remove_mut(&*topic.name);
            self.configs.remove(&ConfigResource::topic(&*topic.name));
            if let Some(owner) = &topic.owner {
                self.documents.remove(&owner.key);
            }
        }
    }

    fn set_quota(&mut self, quota: &ClientQuota) {
        let mut limits = self.quotas.get(&quota.entity).copied().unwrap_or_default();
        if limits.get(quota.key) == quota.value {
            return;
        }
        limits.set(quota.key, quota.value);
        let quotas = Arc::make_mut(&mut self.quotas);
        if limits.is_empty() {
            quotas.remove(&quota.entity);
        } else {
            quotas.insert(Arc::new(quota.entity.clone()), limits);
        }
    }

    fn set_config(&mut self, resource: &ConfigResource, key: &str, value: Option<&str>) {
        let mut map = self.configs.get(resource).map_or_else(ConfigMap::new, |m| (**m).clone());
        match value {
            Some(value) => map.insert(key.to_owned(), value.to_owned()),
            None => map.remove(key),
        };
        if resource.kind == ResourceKind::Group {
            self.group_config_count += usize::from(!map.is_empty());
            self.group_config_count -= usize::from(self.configs.contains_key(resource));
        }

        let was_tiered = self.configs.get(resource).is_some_and(|values| enables_tiering(values));
        if map.is_empty() {
            self.configs.remove(resource);
        } else {
            self.configs.insert(resource.clone(), Arc::new(map));
        }

        if resource.kind == ResourceKind::Topic
            && was_tiered != self.configs.get(resource).is_some_and(|values| enables_tiering(values))
        {
            self.switch_tiering(&resource.name, !was_tiered);
        }
    }

    fn switch_tiering(&mut self, topic: &str, is_on: bool) {
        if is_on {
            self.tiering.topic_count += 1;
            return;
        }

        self.tiering.remove_topic();
        if let Some(id) = self.topic_id(topic).filter(|_| !self.is_uploaded(topic)) {
            self.tiering.remove_heads(id);
        }
    }

    fn set_disabling(&mut self, id: TopicId, is_pending: bool) {
        let Some(topic) = self.topics.get(&id).cloned() else { return };
        if is_pending {
            return self.tiering.begin_disabling(id);
        }

        self.tiering.end_disabling(&id);
        if !self.is_uploaded(&topic.name) {
            self.tiering.remove_heads(id);
        }
    }
}

/// Adds (`step` 1) or removes (−1) the replicas of one partition.
fn count_replicas(all: &mut BTreeMap<NodeId, ReplicaCounts>, replicas: &[NodeId], step: i32) {
    for (place, broker) in replicas.iter().enumerate() {
        let counts = all.entry(*broker).or_default();
        counts.replicas = counts.replicas.saturating_add_signed(step);
        counts.leaders = counts.leaders.saturating_add_signed(if place == 0 { step } else { 0 });
        if counts.replicas == 0 {
            all.remove(broker);
        }
    }
}

fn register(r: &BrokerRegistration, epoch: i64, registered_at: u64) -> BrokerImage {
    BrokerImage {
        id: r.id,
        epoch,
        incarnation: r.incarnation,
        endpoints: r.endpoints.clone(),
        rack: r.rack.clone(),
        fenced: true,
        in_controlled_shutdown: false,
        dirs: r.dirs.clone(),
        features: r.features.clone(),
        registered_at,
        shutdown_at: 0,
    }
}
