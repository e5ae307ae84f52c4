//! The metadata with which empty nodes restore a cluster from a snapshot in its bucket.

use std::collections::BTreeSet;

use millrace_metadata::link::{CopyState, TopicCopy};
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::names::is_service_state;
use millrace_metadata::record::{ConfigChange, Nodes, ResourceKind};
use millrace_metadata::tiering::{BucketClaim, REMOTE_STORAGE_ENABLE};
use millrace_metadata::{ConfigResource, DirId, Image, NO_NODE, NodeId, PartitionImage, Record, TopicId};

use crate::draft::elr_enabled;
use crate::snapshot;

/// Settings that name the former brokers.
const DROPPED_SETTINGS: [&str; 3] =
    [MAINTENANCE_BROKERS, "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// Settings that cannot exceed the number of brokers.
const REPLICA_COUNTS: [&str; 2] = ["min.insync.replicas", "default.replication.factor"];

/// The first entry of the new quorum. The controller passes it through [`crate::Rollback`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredMetadata {
    pub records: Vec<Record>,
    /// The replication factors and settings that had to change, in words.
    pub changes: Vec<String>,
}

/// Places the replicas of `image` on `brokers`, which must not be empty. Equal arguments give equal records.
pub fn place_restored_replicas(image: &Image, brokers: &BTreeSet<NodeId>, claim: BucketClaim) -> RestoredMetadata {
    let mut restore = Restore {
        image,
        brokers: brokers.iter().copied().collect(),
        is_same_brokers: image.brokers().map(|broker| broker.id).eq(brokers.iter().copied()),
        claim,
        placed: 0,
        changes: BTreeSet::new(),
    };

    let records = snapshot::records(image).filter_map(|record| restore.record(record)).collect();
    RestoredMetadata { records, changes: restore.changes.into_iter().collect() }
}

struct Restore<'a> {
    image: &'a Image,
    brokers: Vec<NodeId>,
    is_same_brokers: bool,
    claim: BucketClaim,
    /// The number of partitions so far.
    placed: usize,
    changes: BTreeSet<String>,
}

impl Restore<'_> {
    fn record(&mut self, mut record: Record) -> Option<Record> {
        match &mut record {
            Record::RegisterBroker { .. }
            | Record::RegisterController(_)
            | Record::ReplicaLogs { .. }
            | Record::RevisionReport(_)
            | Record::Operation(_)
            | Record::BucketLease(_)
            | Record::LocalStarts { .. }
            | Record::Drained { .. } => return None,
            // The new log begins at index 0.
            Record::Counters { features_index, .. } => *features_index = 1,
            Record::BucketClaim(claim) => **claim = self.claim,
            Record::Partition { topic, partition, .. } => {
                let name = self.image.topic_name(topic).unwrap_or_default();
                **partition = self.partition(name, partition);
            }
            // Now the bucket has the only copy of its records.
            Record::DisableTiering { topic, .. } => {
                let name = self.image.topic_name(topic)?;
                self.changes.insert(format!("topic {name}: tiering was being turned off, and is on again"));
                return Some(Record::config(
                    ConfigResource::topic(name),
                    REMOTE_STORAGE_ENABLE,
                    Some("true".to_owned()),
                ));
            }
            Record::Config(change) => self.setting(change)?,
            Record::TopicCopy { copy: Some(copy), .. } if copy.is_read_only() => resume_copy(copy),
            // A link copies the lost offsets again, so its logs must not skip them.
            Record::RemoteHead { topic, head: Some(head), .. } if self.is_read_only(topic) => {
                head.restore = head.restore.filter(|restore| restore.root.is_some());
                if head.root.is_none() && head.restore.is_none() {
                    return None;
                }
            }
            _ => {}
        }
        Some(record)
    }

    fn is_read_only(&self, topic: &TopicId) -> bool {
        self.image.topic_by_id(topic).is_some_and(|topic| topic.is_read_only())
    }

    /// The first replica is elected as soon as its broker has registered, and the others copy the log that it builds.
    fn partition(&mut self, topic: &str, old: &PartitionImage) -> PartitionImage {
        if !old.has_leader() {
            self.changes.insert(format!(
                "topic {topic}: a partition had no leader, so its last offsets may be assigned again and its transactions may be torn; reset the consumers that are beyond its end"
            ));
        }

        let replicas = self.place(topic, old);
        let first: Nodes = replicas.iter().copied().take(1).collect();
        PartitionImage {
            dirs: replicas.iter().map(|_| DirId::UNASSIGNED).collect(),
            replicas,
            // An empty broker registers as after a crash, which removes it from the ISR.
            last_known_elr: if elr_enabled(self.image) { first.clone() } else { Nodes::new() },
            isr: first,
            leader: NO_NODE,
            // Without ELR, its election is not unclean.
            recovering: is_service_state(topic),
            leader_epoch: old.leader_epoch,
            partition_epoch: old.partition_epoch,
            ..PartitionImage::default()
        }
    }

    fn place(&mut self, topic: &str, old: &PartitionImage) -> Nodes {
        let target: Nodes = old.replicas.iter().copied().filter(|node| !old.removing.contains(node)).collect();
        // The former assignment has taken the racks into account.
        if self.is_same_brokers && target.iter().all(|node| self.brokers.contains(node)) {
            return target;
        }

        let count = self.brokers.len();
        if target.len() > count {
            self.changes.insert(format!("topic {topic}: replication factor lowered from {} to {count}", target.len()));
        }

        let first = self.placed % count.max(1);
        self.placed += 1;
        self.brokers.iter().cycle().skip(first).take(target.len().min(count)).copied().collect()
    }

    /// `None` drops the setting.
    fn setting(&mut self, change: &mut ConfigChange) -> Option<()> {
        let ConfigChange { resource, key, value } = change;
        let is_of_broker =
            matches!(resource.kind, ResourceKind::Broker | ResourceKind::BrokerLogger) && !resource.name.is_empty();
        if is_of_broker && !resource.name.parse().is_ok_and(|id: NodeId| self.brokers.contains(&id)) {
            self.changes.insert(format!("broker {}: settings dropped", resource.name));
            return None;
        }
        if DROPPED_SETTINGS.contains(&key.as_str()) {
            return None;
        }

        let count = self.brokers.len();
        let number = value.as_deref().and_then(|value| value.trim().parse::<usize>().ok());
        if let Some(number) = number.filter(|number| *number > count && REPLICA_COUNTS.contains(&key.as_str())) {
            let owner = if resource.kind == ResourceKind::Topic {
                format!("topic {}", resource.name)
            } else {
                "cluster".into()
            };
            self.changes.insert(format!("{owner}: {key} lowered from {number} to {count}"));
            *value = Some(count.to_string());
        }
        Some(())
    }
}

/// The restored logs may end earlier than those for which a promotion began, or which had caught up.
fn resume_copy(copy: &mut TopicCopy) {
    if copy.state != CopyState::Failed {
        copy.state = CopyState::Copying;
    }
    copy.caught_up_ms = 0;
}
