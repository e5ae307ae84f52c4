//! Moves replicas between brokers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{BrokerId, Cluster, FillingDisk, Goal, Partition};

/// The total load for each goal.
const TOTAL_LOAD: i64 = 1_000_000_000;
/// Brokers that differ by less than the average divided by this count as balanced.
const TOLERANCE_DIVISOR: i64 = 10;
/// The goals that have a load, hardest first.
const LOAD_GOALS: [Goal; 2] = [Goal::Disk, Goal::Replicas];

/// Shares of all bytes and all replicas, in the order of [`LOAD_GOALS`]; 0 for a disabled goal.
type Load = [i64; LOAD_GOALS.len()];

/// Returns the replicas of every partition.
pub(crate) fn balance(cluster: &Cluster<'_>, goals: &[Goal]) -> Vec<Vec<BrokerId>> {
    let mut plan = Plan::new(cluster, goals);
    plan.replace_removed();
    for disk in &cluster.filling {
        plan.relieve(disk);
    }
    if goals.contains(&Goal::Racks) {
        plan.spread_over_racks();
    }

    // Every move improves the balance. The bound stops slow convergence.
    let moves_max: usize = cluster.partitions.iter().map(|partition| partition.replicas.len()).sum();
    for goal in 0..LOAD_GOALS.len() {
        plan.stuck.clear();
        for _ in 0..moves_max {
            if !plan.move_one(goal) {
                break;
            }
        }
    }

    plan.assignment
}

struct Plan<'a> {
    cluster: &'a Cluster<'a>,
    /// By partition.
    assignment: Vec<Vec<BrokerId>>,
    /// Load of one replica, by partition.
    weights: Vec<Load>,
    loads: BTreeMap<BrokerId, Load>,
    /// What is left of each target's `room_bytes`.
    room: BTreeMap<BrokerId, u64>,
    /// Source and target pairs with no useful move, valid until either broker's replicas change.
    stuck: BTreeSet<(BrokerId, BrokerId)>,
}

impl<'a> Plan<'a> {
    fn new(cluster: &'a Cluster<'a>, goals: &[Goal]) -> Plan<'a> {
        let share = |goal: Goal, part: u64, total: u64| {
            let share = i128::from(part) * i128::from(TOTAL_LOAD) / i128::from(total.max(1));
            if goals.contains(&goal) { share as i64 } else { 0 }
        };
        let copies = |partition: &Partition<'_>| partition.replicas.len() as u64;
        let replicas: u64 = cluster.partitions.iter().map(copies).sum();
        let bytes: u64 = cluster.partitions.iter().map(|partition| partition.bytes * copies(partition)).sum();
        let weight =
            |partition: &Partition<'_>| [share(Goal::Disk, partition.bytes, bytes), share(Goal::Replicas, 1, replicas)];
        let weights: Vec<Load> = cluster.partitions.iter().map(weight).collect();

        let mut loads: BTreeMap<BrokerId, Load> = cluster.targets.keys().map(|id| (*id, Load::default())).collect();
        for (partition, weight) in cluster.partitions.iter().zip(&weights) {
            for id in partition.replicas {
                add(loads.entry(*id).or_default(), weight, 1);
            }
        }

        Plan {
            cluster,
            assignment: cluster.partitions.iter().map(|partition| partition.replicas.to_vec()).collect(),
            weights,
            loads,
            room: cluster.targets.iter().map(|(id, target)| (*id, target.room_bytes)).collect(),
            stuck: BTreeSet::new(),
        }
    }

    fn bytes(&self, at: usize) -> u64 {
        self.cluster.partitions[at].bytes
    }

    fn replace(&mut self, at: usize, from: BrokerId, to: BrokerId) {
        for id in self.assignment[at].iter_mut().filter(|id| **id == from) {
            *id = to;
        }

        let weight = self.weights[at];
        add(self.loads.entry(from).or_default(), &weight, -1);
        add(self.loads.entry(to).or_default(), &weight, 1);

        let bytes = self.bytes(at);
        self.room.entry(to).and_modify(|room| *room -= bytes);
        self.stuck.retain(|(source, target)| ![from, to].iter().any(|id| id == source || id == target));
    }

    /// Whether the replica fits on `to`, and its partition stays spread over as many racks.
    fn can_move(&self, at: usize, from: BrokerId, to: BrokerId) -> bool {
        let replicas = &self.assignment[at];
        let others = || replicas.iter().copied().filter(|id| *id != from);
        replicas.contains(&from)
            && !replicas.contains(&to)
            && self.room.get(&to).is_some_and(|room| self.bytes(at) < *room)
            && self.cluster.rack_mates(others(), to) <= self.cluster.rack_mates(others(), from)
    }

    /// The targets that have room, least loaded first.
    fn targets(&self, load: impl Fn(&Load) -> i64) -> Vec<BrokerId> {
        let mut targets: Vec<BrokerId> = self.room.iter().filter(|(_, room)| **room > 0).map(|(id, _)| *id).collect();
        targets.sort_by_key(|id| (self.loads.get(id).map(&load), *id));
        targets
    }

    /// Moves the largest replicas that do not exceed the excess, and then the smallest that covers the rest.
    fn relieve(&mut self, disk: &FillingDisk) {
        let mut candidates: Vec<usize> = disk.partitions.iter().copied().filter(|at| self.bytes(*at) > 0).collect();
        candidates.sort_by_key(|at| Reverse(self.bytes(*at)));

        let mut excess = disk.excess_bytes;
        for at in &candidates {
            if self.bytes(*at) <= excess && self.evict(*at, disk.broker) {
                excess -= self.bytes(*at);
            }
        }

        for at in candidates.iter().rev() {
            if excess > 0 && self.evict(*at, disk.broker) {
                excess = excess.saturating_sub(self.bytes(*at));
            }
        }
    }

    /// Moves the replica to the target with the most room, if any can take it.
    fn evict(&mut self, at: usize, from: BrokerId) -> bool {
        let possible = self.room.iter().filter(|(to, _)| self.can_move(at, from, **to));
        let Some((&to, _)) = possible.max_by_key(|(_, room)| **room) else { return false };

        self.replace(at, from, to);
        true
    }

    /// Prefers a rack that the partition lacks, and then the least loaded target.
    fn replace_removed(&mut self) {
        let cluster = self.cluster;
        for (at, partition) in cluster.partitions.iter().enumerate() {
            for from in partition.replicas.iter().filter(|id| cluster.removed.contains(id)) {
                let replicas = &self.assignment[at];
                let targets = self.targets(|load| load.iter().sum()).into_iter();
                let fits = targets.filter(|to| !replicas.contains(to) && self.bytes(at) < self.room[to]);
                if let Some(to) = fits.min_by_key(|to| cluster.rack_mates(replicas.iter().copied(), *to)) {
                    self.replace(at, *from, to);
                }
            }
        }
    }

    fn spread_over_racks(&mut self) {
        for at in 0..self.assignment.len() {
            while let Some((from, to)) = self.move_to_unused_rack(at) {
                self.replace(at, from, to);
            }
        }
    }

    fn move_to_unused_rack(&self, at: usize) -> Option<(BrokerId, BrokerId)> {
        let replicas = &self.assignment[at];
        let shares_rack = |id: BrokerId| self.cluster.rack_mates(replicas.iter().copied(), id) > 0;
        // Prefer not to move the leader.
        let from = replicas.iter().rev().copied().find(|id| shares_rack(*id))?;

        let fits =
            |to: &BrokerId| self.cluster.rack(*to).is_some() && !shares_rack(*to) && self.can_move(at, from, *to);
        let to = self.targets(|load| load.iter().sum()).into_iter().find(fits)?;
        Some((from, to))
    }

    /// Moves one replica from a heavily to a lightly loaded broker for one goal, if that improves the balance over all
    /// goals.
    fn move_one(&mut self, goal: usize) -> bool {
        let average = self.loads.values().map(|load| load[goal]).sum::<i64>() / self.loads.len().max(1) as i64;
        let mut sources: Vec<(i64, BrokerId)> = self.loads.iter().map(|(id, load)| (load[goal], *id)).collect();
        sources.sort_unstable_by(|a, b| b.cmp(a));

        for to in self.targets(|load| load[goal]) {
            let target_load = self.loads.get(&to).map_or(0, |load| load[goal]);
            for (source_load, from) in &sources {
                if source_load - target_load <= average / TOLERANCE_DIVISOR {
                    break;
                }
                if self.stuck.contains(&(*from, to)) {
                    continue;
                }
                if let Some(at) = self.best_move(goal, *from, to) {
                    self.replace(at, *from, to);
                    return true;
                }
                self.stuck.insert((*from, to));
            }
        }

        false
    }

    /// Finds the partition whose move improves the balance most.
    fn best_move(&self, goal: usize, from: BrokerId, to: BrokerId) -> Option<usize> {
        let load = |id: &BrokerId| self.loads.get(id).copied().unwrap_or_default();
        let mut gap = load(&from);
        add(&mut gap, &load(&to), -1);

        let fits = |at: &usize| (1..gap[goal]).contains(&self.weights[*at][goal]) && self.can_move(*at, from, to);
        // The decrease in the sum of squared loads.
        let gain = |at: &usize| {
            let parts = self.weights[*at].iter().zip(gap);
            parts.map(|(weight, gap)| i128::from(*weight) * i128::from(gap - weight)).sum::<i128>()
        };

        // On a tie, copy the smallest partition.
        let moves = (0..self.assignment.len()).filter(fits);
        let best = moves.map(|at| (gain(&at), Reverse((self.weights[at], at)))).max();
        best.filter(|(gain, _)| *gain > 0).map(|(_, Reverse((_, at)))| at)
    }
}

fn add(to: &mut Load, weight: &Load, times: i64) {
    for (sum, part) in to.iter_mut().zip(weight) {
        *sum += part * times;
    }
}
