//! The server-side assignors (`UniformAssignor.java`, `RangeAssignor.java`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::TopicId;

use crate::types::{Assignment, Partition};

/// Bounds the passes over members with different subscriptions. Equal subscriptions are balanced after one.
const MAX_PASSES: usize = 10;

/// A topic with its partition count and the indexes of its subscribers, ascending.
pub struct Topic {
    pub id: TopicId,
    pub partitions: i32,
    pub members: Vec<usize>,
}

/// Computes each member's target from its previous one.
pub type Assignor = fn(&[Topic], &[&Assignment]) -> Vec<Assignment>;

/// Finds an assignor by its name or Kafka's class name, and returns it with its name.
pub fn find(name: &str) -> Option<(&'static str, Assignor)> {
    match name.trim_start_matches("org.apache.kafka.coordinator.group.assignor.") {
        "uniform" | "UniformAssignor" => Some(("uniform", uniform)),
        "range" | "RangeAssignor" => Some(("range", range)),
        _ => None,
    }
}

/// Gives each subscriber a consecutive range of every topic, so that topics with equal partition counts and
/// subscribers are co-partitioned.
fn range(topics: &[Topic], previous: &[&Assignment]) -> Vec<Assignment> {
    let mut targets = vec![Assignment::new(); previous.len()];
    for topic in topics {
        let count = topic.partitions as usize;
        let mut indexes = 0..topic.partitions;
        for (rank, member) in topic.members.iter().enumerate().take(count) {
            let share = count / topic.members.len() + usize::from(rank < count % topic.members.len());
            targets[*member].extend(indexes.by_ref().take(share).map(|index| (topic.id, index)));
        }
    }
    targets
}

/// The partitions of all topics that have the same subscribers.
struct Pool<'a> {
    members: &'a [usize],
    /// By position in `members`.
    held: Vec<Vec<Partition>>,
    free: Vec<Partition>,
}

/// Balances the number of partitions per member, and moves as few as it can.
fn uniform(topics: &[Topic], previous: &[&Assignment]) -> Vec<Assignment> {
    let owned = previous.iter().enumerate().flat_map(|(member, target)| target.iter().map(move |p| (*p, member)));
    let owners: BTreeMap<Partition, usize> = owned.collect();
    let mut pools = BTreeMap::new();
    let mut loads = vec![0; previous.len()];

    for Topic { id, partitions, members } in topics {
        // Topics with few subscribers leave the least choice, so they go first.
        let pool = pools.entry((members.len(), members)).or_insert_with(|| Pool {
            members,
            held: vec![Vec::new(); members.len()],
            free: Vec::new(),
        });
        for partition in (0..*partitions).map(|index| (*id, index)) {
            match owners.get(&partition).and_then(|owner| members.binary_search(owner).ok()) {
                Some(at) => {
                    pool.held[at].push(partition);
                    loads[members[at]] += 1;
                }
                None => pool.free.push(partition),
            }
        }
    }

    for _ in 0..MAX_PASSES {
        if pools.values_mut().map(|pool| pool.balance(&mut loads)).sum::<usize>() == 0 {
            break;
        }
    }

    let mut targets = vec![Assignment::new(); previous.len()];
    for pool in pools.into_values() {
        for (member, held) in pool.members.iter().zip(pool.held) {
            targets[*member].extend(held);
        }
    }
    targets
}

impl Pool<'_> {
    /// Gives the least loaded member a free partition, or else one of the most loaded member, until loads differ by at
    /// most one. Returns how many partitions it gave.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        // A member then gives up partitions of all topics in turn.
        for held in self.held.iter_mut() {
            held.sort_by_key(|(topic, index)| (*index, *topic));
        }

        let mut all: BTreeSet<(usize, usize)> = self.members.iter().map(|member| loads[*member]).zip(0..).collect();
        let mut holders: BTreeSet<_> = all.iter().copied().filter(|(_, at)| !self.held[*at].is_empty()).collect();
        let mut given = 0;
        while let Some(&(low, to)) = all.first() {
            let from = holders.last().filter(|(high, _)| self.free.is_empty() && *high > low + 1).map(|(_, at)| *at);
            let source = match from {
                Some(from) => &mut self.held[from],
                None => &mut self.free,
            };
            let Some(partition) = source.pop() else { break };
            self.held[to].push(partition);
            for at in from.into_iter().chain([to]) {
                let load = &mut loads[self.members[at]];
                all.remove(&(*load, at));
                holders.remove(&(*load, at));
                *load = if at == to { *load + 1 } else { *load - 1 };
                all.insert((*load, at));
                if !self.held[at].is_empty() {
                    holders.insert((*load, at));
                }
            }

            given += 1;
        }

        given
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn topic(number: usize, partitions: i32, members: impl IntoIterator<Item = usize>) -> Topic {
        Topic { id: TopicId([number as u8; 16]), partitions, members: members.into_iter().collect() }
    }

    fn run(assignor: Assignor, topics: &[Topic], mut previous: Vec<Assignment>, members: usize) -> Vec<Assignment> {
        previous.resize(members, Assignment::new());
        assignor(topics, &Vec::from_iter(&previous))
    }

    #[test]
    fn range_keeps_equal_indexes_together() {
        let targets = run(range, &[topic(1, 5, 0..2), topic(2, 5, 0..2)], vec![], 2);
        assert_eq!(Vec::from_iter(targets[0].iter().map(|(_, index)| *index)), [0, 1, 2, 0, 1, 2]);
    }

    proptest! {
        #[test]
        fn each_partition_has_one_subscribed_owner(
            rounds in prop::collection::vec(prop::collection::vec((1..20, prop::collection::btree_set(0..6usize, 1..6)), 0..5), 1..4),
        ) {
            for assignor in [range, uniform] {
                let mut targets = Vec::new();
                for round in &rounds {
                    let topics = Vec::from_iter(round.iter().enumerate().map(|(n, (count, members))| topic(n, *count, members.clone())));
                    targets = run(assignor, &topics, targets, 6);
                    prop_assert_eq!(targets.iter().map(|t| t.len() as i32).sum::<i32>(), topics.iter().map(|t| t.partitions).sum::<i32>());
                    for (topic, index) in topics.iter().flat_map(|t| (0..t.partitions).map(move |index| (t, index))) {
                        prop_assert!(topic.members.iter().any(|member| targets[*member].contains(&(topic.id, index))));
                    }
                }
            }
        }

        #[test]
        fn a_new_member_gets_its_share_and_nothing_else_moves(counts in prop::collection::vec(1..30, 1..5), members in 1..9usize) {
            let topics = |members| Vec::from_iter(counts.iter().enumerate().map(|(n, count)| topic(n, *count, 0..members)));
            let before = run(uniform, &topics(members), vec![], members);
            let after = run(uniform, &topics(members + 1), before.clone(), members + 1);
            let share = counts.iter().sum::<i32>() as usize / (members + 1);
            prop_assert_eq!(after[members].len(), share);
            prop_assert!(before.iter().zip(&after).all(|(old, new)| new.is_subset(old) && new.len() <= share + 1));
        }
    }
}
