//! Decides whether a rebalance is needed, and gives the planner its input.

use std::collections::{BTreeMap, BTreeSet};

use millrace_balance::{Cluster, FillingDisk, Goal, Partition, Target, balance};
use millrace_client::admin::log_dirs::LogDir;
use millrace_metadata::limits::REBALANCED_MAX;
use millrace_metadata::operation::{IgnoredBrokers, Placement, ReplicaLocation};
use millrace_metadata::{Image, NodeId};
use millrace_state::{Defaults, health_problem};

/// A filling disk loses replicas until its usage is this many points below the threshold, and no disk receives any
/// beyond that mark.
const HYSTERESIS_PERCENT: u64 = 10;
/// A broker counts as new while it has fewer replicas than the average divided by this.
const NEW_BROKER_DIVISOR: usize = 2;

#[derive(Debug)]
pub struct Plan {
    /// For the log.
    pub cause: String,
    pub moves: Vec<Placement>,
}

impl Plan {
    /// `None` if nothing needs to move, or if the operation could not start now.
    pub fn make(image: &Image, dirs: &[LogDir], disk_percent: u64) -> Option<Plan> {
        let input = Input::new(image, dirs, disk_percent);
        input.relieve_disks().or_else(|| input.fill_new_brokers())
    }
}

struct Input<'a> {
    image: &'a Image,
    cluster: Cluster<'a>,
    /// The partition number of each entry of `cluster.partitions`.
    numbers: Vec<i32>,
}

impl<'a> Input<'a> {
    fn new(image: &'a Image, dirs: &[LogDir], disk_percent: u64) -> Input<'a> {
        let mut cluster = Cluster::default();
        let mut numbers = Vec::new();
        let mut indexes: BTreeMap<(&str, i32), usize> = BTreeMap::new();
        for topic in image.topics() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                indexes.insert((&topic.name, number), numbers.len());
                numbers.push(number);
                cluster.partitions.push(Partition { topic: &topic.name, replicas: &partition.replicas, bytes: 0 });
            }
        }

        for broker in image.brokers() {
            if !image.drained().contains(&ReplicaLocation { broker: broker.id, dir: None }) {
                let rack = broker.rack.clone();
                cluster.targets.insert(broker.id, Target { rack, room_bytes: u64::MAX });
            }
        }

        for dir in dirs.iter().filter(|dir| dir.error.is_none()) {
            let mut partitions = Vec::new();
            for replica in &dir.replicas {
                let (topic, number) = &replica.partition;
                let Some(&at) = indexes.get(&(topic.as_str(), *number)) else { continue };
                let partition = &mut cluster.partitions[at];
                partition.bytes = partition.bytes.max(u64::try_from(replica.bytes).unwrap_or(0));
                partitions.push(at);
            }

            let total = dir.total_bytes.unwrap_or(0).unsigned_abs();
            let used = total.saturating_sub(dir.free_bytes.unwrap_or(0).unsigned_abs());
            let low_mark = total / 100 * disk_percent.saturating_sub(HYSTERESIS_PERCENT);
            if used >= total / 100 * disk_percent {
                cluster.filling.push(FillingDisk { broker: dir.broker, excess_bytes: used - low_mark, partitions });
            }

            // The broker chooses the directory of a new replica, so the fullest one sets the limit.
            if let Some(target) = cluster.targets.get_mut(&dir.broker) {
                target.room_bytes = target.room_bytes.min(low_mark.saturating_sub(used));
            }
        }

        Input { image, cluster, numbers }
    }

    fn relieve_disks(&self) -> Option<Plan> {
        let brokers: BTreeSet<NodeId> = self.cluster.filling.iter().map(|disk| disk.broker).collect();
        if brokers.is_empty() {
            return None;
        }

        // Replicas on a full disk have left the ISR. A plan that only moves them away need not wait for them.
        let cause = format!("the disk of broker {brokers:?} is filling");
        self.plan(&self.cluster, &[Goal::Leaders], &cause).or_else(|| self.plan(&self.cluster, &[], &cause))
    }

    fn fill_new_brokers(&self) -> Option<Plan> {
        let replicas = |id: NodeId| self.image.replica_counts(id).replicas as usize;
        let targets = &self.cluster.targets;
        let total: usize = targets.keys().map(|id| replicas(*id)).sum();
        let is_new = |id: &NodeId| replicas(*id) * targets.len() * NEW_BROKER_DIVISOR < total;
        let brokers: BTreeSet<NodeId> = targets.keys().copied().filter(is_new).collect();
        if brokers.is_empty() {
            return None;
        }

        let mut cluster = Cluster { filling: Vec::new(), ..self.cluster.clone() };
        for (_, target) in cluster.targets.iter_mut().filter(|(id, _)| !brokers.contains(id)) {
            target.room_bytes = 0;
        }
        self.plan(&cluster, &Goal::ALL, &format!("broker {brokers:?} has less than half of the average replica count"))
    }

    fn plan(&self, cluster: &Cluster<'_>, goals: &[Goal], cause: &str) -> Option<Plan> {
        let copies = |(at, replicas): &(usize, Vec<NodeId>)| {
            replicas.iter().any(|id| !cluster.partitions[*at].replicas.contains(id))
        };
        let (mut changes, reordered): (Vec<_>, Vec<_>) = balance(cluster, goals).into_iter().partition(copies);
        if changes.is_empty() {
            return None;
        }
        changes.extend(reordered);
        if goals.contains(&Goal::Leaders) {
            changes.extend(self.elections(&changes));
        }
        changes.truncate(REBALANCED_MAX);

        let needed = changes.iter().flat_map(|(_, replicas)| replicas.iter().copied()).collect();
        if health_problem(self.image, &IgnoredBrokers::AllExcept(needed), &Defaults::default()).is_some() {
            return None;
        }

        let placement = |(at, replicas): (usize, Vec<NodeId>)| Placement {
            topic: cluster.partitions[at].topic.to_owned(),
            partition: self.numbers[at],
            replicas,
        };
        Some(Plan { cause: cause.to_owned(), moves: changes.into_iter().map(placement).collect() })
    }

    /// The other partitions that their preferred replica does not lead. An operation elects only within its plan.
    fn elections(&self, changes: &[(usize, Vec<NodeId>)]) -> Vec<(usize, Vec<NodeId>)> {
        let changed: BTreeSet<usize> = changes.iter().map(|(at, _)| *at).collect();
        let partitions = self.image.topics().flat_map(|topic| &topic.partitions).enumerate();
        let due = partitions.filter(|(at, p)| !changed.contains(at) && p.replicas.first() != Some(&p.leader));
        due.map(|(at, partition)| (at, partition.replicas.to_vec())).collect()
    }
}
