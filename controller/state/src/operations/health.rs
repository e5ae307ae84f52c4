//! Checks whether the cluster can tolerate a broker restart or a replica move.

use millrace_metadata::operation::Without;
use millrace_metadata::{Image, NodeId, PartitionImage, TopicImage};

use crate::Defaults;
use crate::draft::min_isr;

/// Returns why an operation must wait, or `None` if the cluster is healthy: every registered broker is active, and
/// every partition has a leader and all replicas in sync, except those being added. Brokers in `ignored` are exempt.
pub fn unwell(image: &Image, without: &Without, defaults: &Defaults) -> Option<String> {
    if let Some(broker) = image.brokers().find(|broker| !broker.is_active() && !without.has(broker.id)) {
        let id = broker.id;
        return Some(format!("broker {id} is not active; start it, or drain and remove it if it is permanently lost"));
    }
    let mut partitions =
        image.topics().flat_map(|topic| (0..).zip(&topic.partitions).map(move |(index, p)| (topic, index, p)));
    partitions.find_map(|(topic, index, partition)| {
        partition_unwell(image, (topic, partition), without, defaults)
            .map(|why| format!("{}-{index} {why}", topic.name))
    })
}

fn partition_unwell(
    image: &Image,
    (topic, partition): (&TopicImage, &PartitionImage),
    without: &Without,
    defaults: &Defaults,
) -> Option<String> {
    let spared = |r: &NodeId| without.has(*r);
    if matches!(without, Without::AllBut(_)) && partition.replicas.iter().all(spared) {
        return None;
    }
    if !partition.has_leader() {
        return Some("has no leader".to_owned());
    }
    let missing = |r: &&NodeId| !partition.isr.contains(r) && !partition.adding.contains(r) && !spared(r);
    if let Some(replica) = partition.replicas.iter().find(missing) {
        return Some(format!("is not in sync on broker {replica}"));
    }
    if partition.replicas.iter().any(spared) {
        return None;
    }
    let least = min_isr(image, (topic, partition), defaults);
    (partition.isr.len() < least).then(|| format!("has fewer than {least} replicas in sync"))
}
