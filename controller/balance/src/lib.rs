//! Plans an even placement of replicas and leaders with few moves. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cluster;
mod leaders;
mod replicas;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use cluster::{BrokerId, Cluster, FillingDisk, Goal, Partition, Target};

/// Returns the new replicas of each partition that changes, by its index in [`Cluster::partitions`].
pub fn balance(cluster: &Cluster<'_>, goals: &[Goal]) -> BTreeMap<usize, Vec<BrokerId>> {
    let mut assignment = replicas::balance(cluster, goals);
    if goals.contains(&Goal::Leaders) {
        leaders::balance(cluster, &mut assignment);
    }

    assignment.into_iter().enumerate().filter(|(at, replicas)| *replicas != cluster.partitions[*at].replicas).collect()
}
