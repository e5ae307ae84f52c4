//! Balances replicas and leaders with few moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use millrace_client::TopicPartition;

use super::placement::{Placement, Racks, rack_mates};

/// A balancing goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Goal {
    /// Spread the replicas of each partition across racks.
    Racks,
    /// Balance bytes per broker.
    Disk,
    /// Balance replicas per broker.
    Replicas,
    /// Balance leaders per broker.
    Leaders,
}

/// The total load for each goal.
const WHOLE: i64 = 1_000_000_000;
/// Brokers that differ by less than this fraction of the average count as balanced.
const TENTH: i64 = 10;
/// The goals that depend on replica placement, hardest first.
const HELD: [Goal; 2] = [Goal::Disk, Goal::Replicas];

/// Shares of all bytes and all replicas, in the order of [`HELD`]; 0 for a disabled goal.
type Load = [i64; HELD.len()];

/// The cluster state to balance.
pub struct BalanceInput<'a> {
    pub all: &'a [Placement],
    /// The size of one replica of each partition.
    pub bytes: &'a BTreeMap<TopicPartition, u64>,
    pub targets: &'a Racks,
    /// If set, replicas move only to this broker.
    pub only_to: Option<i32>,
}

/// Returns the changed partitions with their new replicas.
pub fn balance(input: &BalanceInput<'_>, goals: &[Goal]) -> Vec<Placement> {
    let mut plan = Plan::new(input, goals);
    if goals.contains(&Goal::Racks) {
        plan.spread_over_racks();
    }

    // Every move improves the balance. The bound stops slow convergence.
    for goal in 0..HELD.len() {
        plan.stuck.clear();
        for _ in 0..input.all.iter().map(|placed| placed.replicas.len()).sum() {
            if !plan.move_one(goal) {
                break;
            }
        }
    }

    if goals.contains(&Goal::Leaders) {
        while plan.swap_one_leader() {}
    }

    let changed = plan.now.into_iter().zip(input.all).filter(|(now, before)| now != *before);
    changed.map(|(now, _)| now).collect()
}

struct Plan<'a> {
    input: &'a BalanceInput<'a>,
    now: Vec<Placement>,
    /// Load of one replica, by partition.
    weights: Vec<Load>,
    /// By broker.
    loads: BTreeMap<i32, Load>,
    /// Source and target pairs with no useful move, valid until either broker's replicas change.
    stuck: BTreeSet<(i32, i32)>,
}

impl<'a> Plan<'a> {
    fn new(input: &'a BalanceInput<'a>, goals: &[Goal]) -> Plan<'a> {
        let size =
            |placed: &Placement| input.bytes.get(&(placed.topic.clone(), placed.partition)).copied().unwrap_or(0);
        let share = |part: u64, of: u64| (i128::from(part) * i128::from(WHOLE) / i128::from(of.max(1))) as i64;
        let replicas: usize = input.all.iter().map(|placed| placed.replicas.len()).sum();
        let bytes: u64 = input.all.iter().map(|placed| size(placed) * placed.replicas.len() as u64).sum();
        let weight = |placed: &Placement| {
            let part = |goal, share| if goals.contains(&goal) { share } else { 0 };
            [part(Goal::Disk, share(size(placed), bytes)), part(Goal::Replicas, share(1, replicas as u64))]
        };
        let weights: Vec<Load> = input.all.iter().map(weight).collect();
        let mut loads: BTreeMap<i32, Load> = input.targets.keys().map(|id| (*id, Load::default())).collect();
        for (placed, weight) in input.all.iter().zip(&weights) {
            for id in placed.replicas.iter() {
                add(loads.entry(*id).or_default(), weight, 1);
            }
        }
        Plan { input, now: input.all.to_vec(), weights, loads, stuck: BTreeSet::new() }
    }

    fn replace(&mut self, at: usize, from: i32, to: i32) {
        for id in self.now[at].replicas.iter_mut().filter(|id| **id == from) {
            *id = to;
        }
        let weight = self.weights[at];
        add(self.loads.entry(from).or_default(), &weight, -1);
        add(self.loads.entry(to).or_default(), &weight, 1);
        self.stuck.retain(|(giver, taker)| ![from, to].iter().any(|id| id == giver || id == taker));
    }

    /// Eligible target brokers, least loaded first.
    fn takers(&self, load: impl Fn(&Load) -> i64) -> Vec<i32> {
        let may = |id: &&i32| self.input.only_to.is_none_or(|only| only == **id);
        let mut takers: Vec<i32> = self.input.targets.keys().filter(may).copied().collect();
        takers.sort_by_key(|id| (self.loads.get(id).map(&load), *id));
        takers
    }

    fn spread_over_racks(&mut self) {
        let racks = self.input.targets;
        for at in 0..self.now.len() {
            loop {
                let replicas = &self.now[at].replicas;
                // Prefer not to move the leader.
                let doubled = replicas.iter().rev().copied().find(|id| rack_mates(racks, replicas, *id) > 0);
                let Some(from) = doubled else { break };
                let free = |id: &i32| !replicas.contains(id) && rack_mates(racks, replicas, *id) == 0;
                let known = |id: &i32| racks.get(id).is_some_and(Option::is_some);
                let Some(to) = self.takers(|load| load.iter().sum()).into_iter().find(|id| free(id) && known(id))
                else {
                    break;
                };
                self.replace(at, from, to);
            }
        }
    }

    /// Moves one replica from a heavily to a lightly loaded broker for one goal, if that improves the balance over all
    /// goals.
    fn move_one(&mut self, goal: usize) -> bool {
        let average = self.loads.values().map(|load| load[goal]).sum::<i64>() / self.loads.len().max(1) as i64;
        let mut givers: Vec<(i64, i32)> = self.loads.iter().map(|(id, load)| (load[goal], *id)).collect();
        givers.sort_unstable_by(|a, b| b.cmp(a));
        for to in self.takers(|load| load[goal]) {
            let little = self.loads.get(&to).map_or(0, |load| load[goal]);
            for (much, from) in &givers {
                if much - little <= average / TENTH {
                    break;
                }
                if self.stuck.contains(&(*from, to)) {
                    continue;
                }
                if let Some(at) = self.fitting(goal, *from, to) {
                    self.replace(at, *from, to);
                    return true;
                }
                self.stuck.insert((*from, to));
            }
        }

        false
    }

    /// Finds the partition whose move improves the balance most.
    fn fitting(&self, goal: usize, from: i32, to: i32) -> Option<usize> {
        let racks = self.input.targets;
        let load = |id: &i32| self.loads.get(id).copied().unwrap_or_default();
        let much = load(&from);
        let little = load(&to);

        let fits = |at: &usize| {
            let replicas = &self.now[*at].replicas;
            let others = || replicas.iter().copied().filter(|id| *id != from).collect::<Vec<_>>();
            (1..much[goal] - little[goal]).contains(&self.weights[*at][goal])
                && replicas.contains(&from)
                && !replicas.contains(&to)
                && rack_mates(racks, &others(), to) <= rack_mates(racks, replicas, from)
        };

        // The decrease in the sum of squared loads.
        let gain = |at: &usize| {
            let parts = self.weights[*at].iter().zip(much.iter().zip(little));
            parts.map(|(weight, (much, little))| i128::from(*weight) * i128::from(much - little - weight)).sum::<i128>()
        };

        // On a tie, copy the smallest partition.
        let best = (0..self.now.len()).filter(fits).map(|at| (gain(&at), Reverse((self.weights[at], at)))).max();
        best.filter(|(gain, _)| *gain > 0).map(|(_, Reverse((_, at)))| at)
    }

    /// Changes one partition's preferred leader if that improves the balance. Copies no data.
    fn swap_one_leader(&mut self) -> bool {
        let mut led: BTreeMap<i32, usize> = self.input.targets.keys().map(|id| (*id, 0)).collect();
        for id in self.now.iter().filter_map(|placed| placed.replicas.first()) {
            *led.entry(*id).or_default() += 1;
        }

        let led_by = |id: &i32| led.get(id).copied().unwrap_or(0);
        let may = |id: &i32| self.input.targets.contains_key(id) && self.input.only_to.is_none_or(|only| only == *id);
        let gain = |placed: &Placement| {
            let (leader, others) = placed.replicas.split_first()?;
            let other = others.iter().filter(|id| may(id)).min_by_key(|id| led_by(id))?;
            Some((led_by(leader).saturating_sub(led_by(other)), *other))
        };
        let best = (0..self.now.len()).filter_map(|at| gain(&self.now[at]).map(|(gain, to)| (gain, at, to))).max();
        let Some((2.., at, to)) = best else { return false };

        let replicas = &mut self.now[at].replicas;
        if let Some(place) = replicas.iter().position(|id| *id == to) {
            replicas.swap(0, place);
        }
        true
    }
}

fn add(to: &mut Load, weight: &Load, times: i64) {
    for (sum, part) in to.iter_mut().zip(weight) {
        *sum += part * times;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Goal; 4] = [Goal::Racks, Goal::Disk, Goal::Replicas, Goal::Leaders];

    fn placed(partition: i32, replicas: &[i32]) -> Placement {
        Placement { topic: "t".into(), partition, replicas: replicas.to_vec() }
    }

    fn racks(racks: &[(i32, &str)]) -> Racks {
        racks.iter().map(|(id, rack)| (*id, (!rack.is_empty()).then(|| (*rack).to_owned()))).collect()
    }

    /// The placement after applying the changes.
    fn then(all: &[Placement], sizes: &[u64], targets: &Racks, only_to: Option<i32>) -> Vec<Vec<i32>> {
        let bytes = sizes.iter().enumerate().map(|(at, size)| (("t".to_owned(), at as i32), *size)).collect();
        let changed = balance(&BalanceInput { all, bytes: &bytes, targets, only_to }, &ALL);
        let now = |before: &Placement| {
            changed.iter().find(|now| now.partition == before.partition).unwrap_or(before).replicas.clone()
        };
        all.iter().map(now).collect()
    }

    fn count(placed: &[Vec<i32>], id: i32) -> usize {
        placed.iter().filter(|replicas| replicas.contains(&id)).count()
    }

    #[test]
    fn a_new_broker_gets_its_share_and_the_others_keep_the_rest() {
        let all: Vec<Placement> = (0..9).map(|at| placed(at, &[1 + at % 2, 2 - at % 2])).collect();
        let now = then(&all, &[10; 9], &racks(&[(1, ""), (2, ""), (3, "")]), None);
        assert_eq!([1, 2, 3].map(|id| count(&now, id)), [6, 6, 6], "{now:?}");
        let leads = [1, 2, 3].map(|id| now.iter().filter(|replicas| replicas[0] == id).count());
        assert_eq!(leads, [3, 3, 3], "{now:?}");
        // Balancing again changes nothing.
        let all: Vec<Placement> = now.iter().enumerate().map(|(at, replicas)| placed(at as i32, replicas)).collect();
        assert_eq!(then(&all, &[10; 9], &racks(&[(1, ""), (2, ""), (3, "")]), None), now);
    }

    #[test]
    fn replicas_are_spread_across_racks() {
        let all = [placed(0, &[1, 2]), placed(1, &[2, 1]), placed(2, &[3, 1])];
        let targets = racks(&[(1, "a"), (2, "a"), (3, "b"), (4, "b")]);
        let now = then(&all, &[1, 1, 1], &targets, None);
        for replicas in &now {
            assert_eq!(rack_mates(&targets, replicas, replicas[0]), 0, "{now:?}");
        }
    }

    #[test]
    fn large_partitions_are_weighed() {
        let all = [placed(0, &[1]), placed(1, &[1]), placed(2, &[2]), placed(3, &[2])];
        let now = then(&all, &[100, 100, 1, 1], &racks(&[(1, ""), (2, "")]), None);
        let large = now.iter().take(2).map(|replicas| replicas[0]).collect::<Vec<_>>();
        assert!(large.contains(&1) && large.contains(&2), "{now:?}");
    }

    #[test]
    fn small_partitions_do_not_make_up_for_a_large_one() {
        let on = |at: i32| [1 + at % 3, 1 + (at + 1) % 3];
        let all: Vec<Placement> = (0..24).map(|at| placed(at, &on(at))).collect();
        let mut sizes = vec![0; 24];
        sizes[0] = 1000;
        let now = then(&all, &sizes, &racks(&[(1, ""), (2, ""), (3, "")]), None);
        assert_eq!(now, all.iter().map(|placed| placed.replicas.clone()).collect::<Vec<_>>());
    }

    #[test]
    fn prefers_moving_small_partitions() {
        let all: Vec<Placement> = (0..12).map(|at| placed(at, &[1, 2])).collect();
        let mut sizes = vec![0; 12];
        sizes[11] = 1000;
        let now = then(&all, &sizes, &racks(&[(1, ""), (2, ""), (3, "")]), None);
        assert_eq!([1, 2, 3].map(|id| count(&now, id)), [8, 8, 8], "{now:?}");
        assert!(!now[11].contains(&3), "{now:?}");
    }

    #[test]
    fn only_to_limits_moves_to_one_broker() {
        let all: Vec<Placement> = (0..6).map(|at| placed(at, &[if at < 5 { 1 } else { 2 }])).collect();
        let now = then(&all, &[1; 6], &racks(&[(1, ""), (2, ""), (3, "")]), Some(3));
        assert_eq!(count(&now, 2), 1, "{now:?}");
        assert_eq!(count(&now, 3), 2, "{now:?}");
    }
}
