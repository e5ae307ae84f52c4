//! The working image of a decision. Each record is applied as soon as it is generated, so that the next step sees it.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_metadata::{ApiError, BrokerImage, DirId, ErrorCode, Image, NodeId, PartitionImage, Record, TopicImage};

use crate::{Defaults, Sessions};

/// Uncommitted records and the image that results from them.
#[derive(Debug, Clone)]
pub struct Draft {
    image: Image,
    records: Vec<Record>,
    /// The log directories that brokers have reported as full.
    full: BTreeSet<DirId>,
}

impl Draft {
    pub fn new(image: Image) -> Draft {
        Draft { image, records: Vec::new(), full: BTreeSet::new() }
    }

    /// Adds the full directories from `sessions`. A replica on one leads only if no other replica can.
    pub fn with_full_dirs(self, sessions: &Sessions) -> Draft {
        Draft { full: sessions.full_dirs().collect(), ..self }
    }

    pub(crate) fn is_full(&self, dir: &DirId) -> bool {
        self.full.contains(dir)
    }

    /// Replaces the broker's set of full directories.
    pub(crate) fn set_full_dirs(&mut self, broker: &BrokerImage, full: &[DirId]) {
        self.full.retain(|dir| !broker.dirs.contains(dir));
        self.full.extend(full.iter().filter(|dir| broker.dirs.contains(dir)));
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn records(&self) -> &[Record] {
        &self.records
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn into_records(self) -> Vec<Record> {
        self.records
    }

    pub(crate) fn push(&mut self, record: Record) {
        self.image.apply(&record);
        self.records.push(record);
    }

    /// Runs a decision, and discards its records if `validate_only` is set.
    pub(crate) fn decide_or_validate<T>(&mut self, validate_only: bool, decide: impl FnOnce(&mut Draft) -> T) -> T {
        if !validate_only {
            return decide(self);
        }
        decide(&mut Draft { full: self.full.clone(), ..Draft::new(self.image.clone()) })
    }

    /// Runs a decision, and discards its records if it fails.
    pub(crate) fn atomically<E>(&mut self, decide: impl FnOnce(&mut Draft) -> Result<(), E>) -> Result<(), E> {
        let image = self.image.clone();
        let len = self.records.len();
        decide(self).inspect_err(|_| {
            self.image = image;
            self.records.truncate(len);
        })
    }

    /// Returns the broker if `epoch` is its current epoch.
    pub(crate) fn broker_at(&self, id: NodeId, epoch: i64) -> Result<&BrokerImage, ApiError> {
        match self.image.broker(id) {
            None => Err(ApiError::new(ErrorCode::StaleBrokerEpoch, format!("Broker {id} is not registered."))),
            Some(broker) if broker.epoch != epoch => Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!("Broker {id} has epoch {}, not {epoch}.", broker.epoch),
            )),
            Some(broker) => Ok(broker),
        }
    }
}

/// Each partition of these topics, with its topic and index.
pub(crate) fn indexed<'a>(
    topics: impl Iterator<Item = &'a Arc<TopicImage>>,
) -> impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)> {
    topics.flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, partition)| (&**topic, index, partition)))
}

/// The topic's override of a setting, or else the cluster-wide value with the same key.
fn dynamic<'a>(image: &'a Image, topic: &str, key: &str) -> Option<&'a str> {
    let own = image.topic_config(topic).and_then(|c| c.get(key));
    own.or_else(|| image.cluster_config().and_then(|c| c.get(key))).map(String::as_str)
}

/// The partition's effective min ISR, capped at its replica count. Kafka's `getTopicEffectiveMinIsr` uses the topic's
/// first partition while leaders use their own; here the controller and leaders agree.
pub(crate) fn min_isr(image: &Image, topic: &TopicImage, partition: &PartitionImage, defaults: &Defaults) -> usize {
    min_isr_of(image, topic, defaults).min(partition.replicas.len())
}

/// The topic's `min.insync.replicas`, not capped at the replica count.
pub fn min_isr_of(image: &Image, topic: &TopicImage, defaults: &Defaults) -> usize {
    let set = dynamic(image, &topic.name, "min.insync.replicas").and_then(|v| v.trim().parse::<i32>().ok());
    let wanted = set.unwrap_or(defaults.topic.0.min_insync_replicas);
    usize::try_from(wanted).unwrap_or(1)
}

/// Whether the topic allows unclean leader election.
pub(crate) fn unclean_allowed(image: &Image, topic: &TopicImage, defaults: &Defaults) -> bool {
    let set = dynamic(image, &topic.name, "unclean.leader.election.enable");
    set.and_then(millrace_metadata::config::parse_bool).unwrap_or(defaults.topic.0.unclean_leader_election_enable)
}

/// Whether eligible leader replicas are enabled (KIP-966).
pub(crate) fn elr_enabled(image: &Image) -> bool {
    image.level(millrace_metadata::features::ELIGIBLE_LEADER_REPLICAS) >= 1
}
