//! What the metadata says of partitions, counted once for each image: most scrapes find the one of the scrape before, and
//! a broker with ten thousand partitions would spend most of its time here.

use millrace_metadata::{Image, NodeId};
use millrace_state::{Defaults, min_isr_of};

/// What was counted of an image, until there is another one.
#[derive(Debug, Default)]
pub struct Counted<T>(Option<(u64, T)>);

impl<T: Copy> Counted<T> {
    pub fn of(&mut self, image: &Image, count: impl FnOnce(&Image) -> T) -> T {
        match self.0 {
            Some((index, counted)) if index == image.index => counted,
            _ => self.0.insert((image.index, count(image))).1,
        }
    }
}

/// Of the whole cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cluster {
    pub topics: u64,
    pub partitions: u64,
    pub offline: u64,
    /// Led by another replica than the preferred one.
    pub misplaced: u64,
    pub moving: u64,
    pub active: u64,
    pub fenced: u64,
}

impl Cluster {
    pub fn of(image: &Image) -> Cluster {
        let mut all = Cluster {
            active: image.brokers().filter(|broker| broker.is_active()).count() as u64,
            fenced: image.brokers().filter(|broker| broker.fenced).count() as u64,
            ..Cluster::default()
        };
        for topic in image.topics_by_id() {
            all.topics += 1;
            for partition in &topic.partitions {
                all.partitions += 1;
                all.offline += u64::from(!partition.has_leader());
                all.misplaced += u64::from(partition.replicas.first() != Some(&partition.leader));
                all.moving += u64::from(partition.is_reassigning());
            }
        }
        all
    }
}

/// Of one broker.
#[derive(Debug, Clone, Copy, Default)]
pub struct Share {
    pub replicas: u64,
    pub led: u64,
    /// Of those that it leads: with replicas out of sync, and with fewer or just as many in sync as `acks=all` needs.
    pub under_replicated: u64,
    pub under_min: u64,
    pub at_min: u64,
}

impl Share {
    pub fn of(image: &Image, node: NodeId) -> Share {
        // The smallest in-sync set that is wanted is a fact of the cluster, and needs no default.
        let (mut share, defaults) = (Share::default(), Defaults::default());
        for topic in image.topics_by_id() {
            let min_isr = min_isr_of(image, topic, &defaults);
            for partition in topic.partitions.iter().filter(|partition| partition.replicas.contains(&node)) {
                share.replicas += 1;
                if partition.leader == node {
                    let (in_sync, replicas) = (partition.isr.len(), partition.replicas.len());
                    let least = min_isr.min(replicas);
                    share.led += 1;
                    share.under_replicated += u64::from(in_sync < replicas);
                    share.under_min += u64::from(in_sync < least);
                    share.at_min += u64::from(in_sync == least);
                }
            }
        }
        share
    }
}
