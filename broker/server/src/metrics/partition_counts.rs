//! Partition counts, cached per metadata image. Most scrapes see an unchanged image, and counting would dominate a
//! scrape with ten thousand partitions.

use millrace_admin::health::is_under_replicated;
use millrace_metadata::{Image, NodeId, PartitionImage};
use millrace_state::{Defaults, min_isr_of};

/// A value cached until the image changes.
#[derive(Debug, Default)]
pub struct PerImage<T>(Option<(u64, T)>);

impl<T: Copy> PerImage<T> {
    pub fn of(&mut self, image: &Image, count: impl FnOnce(&Image) -> T) -> T {
        match self.0 {
            Some((index, counted)) if index == image.index => counted,
            _ => self.0.insert((image.index, count(image))).1,
        }
    }
}

/// Cluster-wide counts.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClusterCounts {
    pub topics: u64,
    pub partitions: u64,
    pub offline: u64,
    pub under_replicated: u64,
    /// Partitions not led by their preferred replica.
    pub misplaced: u64,
    pub moving: u64,
    pub active: u64,
    pub fenced: u64,
}

impl ClusterCounts {
    pub fn of(image: &Image) -> ClusterCounts {
        let mut all = ClusterCounts {
            active: image.brokers().filter(|broker| broker.is_active()).count() as u64,
            fenced: image.brokers().filter(|broker| broker.fenced).count() as u64,
            ..ClusterCounts::default()
        };

        for topic in image.topics_by_id() {
            all.topics += 1;
            for partition in &topic.partitions {
                all.partitions += 1;
                all.offline += u64::from(!partition.has_leader());
                all.under_replicated += u64::from(partition.has_leader() && lacks_replica(partition));
                all.misplaced += u64::from(partition.replicas.first() != Some(&partition.leader));
                all.moving += u64::from(partition.is_reassigning());
            }
        }

        all
    }
}

/// One broker's counts.
#[derive(Debug, Clone, Copy, Default)]
pub struct BrokerCounts {
    pub replicas: u64,
    pub led: u64,
    /// This and the next two count only partitions that the broker leads.
    pub under_replicated: u64,
    pub under_min: u64,
    pub at_min: u64,
}

impl BrokerCounts {
    pub fn of(image: &Image, node: NodeId) -> BrokerCounts {
        // The minimum ISR is in the cluster's metadata, so the defaults are not used.
        let mut share = BrokerCounts::default();
        let defaults = Defaults::default();
        for topic in image.topics_by_id() {
            let min_isr = min_isr_of(image, topic, &defaults);
            for partition in topic.partitions.iter().filter(|partition| partition.replicas.contains(&node)) {
                share.replicas += 1;
                if partition.leader == node {
                    let in_sync = partition.isr.len();
                    let replicas = partition.replicas.len();
                    let required = min_isr.min(replicas);
                    share.led += 1;
                    share.under_replicated += u64::from(lacks_replica(partition));
                    share.under_min += u64::from(in_sync < required);
                    share.at_min += u64::from(in_sync == required);
                }
            }
        }

        share
    }
}

fn lacks_replica(partition: &PartitionImage) -> bool {
    is_under_replicated(&partition.replicas, &partition.isr, |id| partition.adding.contains(id))
}
