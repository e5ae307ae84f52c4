//! Balances preferred leaders by reordering replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::cluster::{BrokerId, Cluster};

/// Topics that one step compares, largest first. The bound keeps a plan for 100,000 partitions linear.
const TOPICS_COMPARED_MAX: usize = 16;

/// A topic's position when all are sorted by descending partition count.
type TopicRank = usize;
/// Indexes of partitions, by topic.
type Partitions = BTreeMap<TopicRank, BTreeSet<usize>>;

pub(crate) fn balance(cluster: &Cluster<'_>, assignment: &mut [Vec<BrokerId>]) {
    let mut leaders = Leaders::new(cluster, assignment);
    // Each chain lowers the sum of the squared counts, so the loop ends.
    while let Some(chain) = leaders.next_chain() {
        for pair in chain.windows(2) {
            leaders.transfer(pair[0], pair[1]);
        }
    }
}

struct Leaders<'a> {
    cluster: &'a Cluster<'a>,
    assignment: &'a mut [Vec<BrokerId>],
    /// By partition.
    topics: Vec<TopicRank>,
    counts: BTreeMap<BrokerId, i64>,
    topic_counts: BTreeMap<(BrokerId, TopicRank), i64>,
    /// For each leader and each target among its followers, the partitions that the target could lead. No entry of the
    /// inner map is empty.
    transfers: BTreeMap<BrokerId, BTreeMap<BrokerId, Partitions>>,
}

impl<'a> Leaders<'a> {
    fn new(cluster: &'a Cluster<'a>, assignment: &'a mut [Vec<BrokerId>]) -> Leaders<'a> {
        let mut leaders = Leaders {
            cluster,
            assignment,
            topics: topic_ranks(cluster),
            counts: BTreeMap::new(),
            topic_counts: BTreeMap::new(),
            transfers: BTreeMap::new(),
        };
        for at in 0..leaders.assignment.len() {
            leaders.add(at);
        }
        leaders
    }

    fn add(&mut self, at: usize) {
        let Some((leader, followers)) = self.assignment[at].split_first() else { return };
        let topic = self.topics[at];
        *self.counts.entry(*leader).or_default() += 1;
        *self.topic_counts.entry((*leader, topic)).or_default() += 1;

        let transfers = self.transfers.entry(*leader).or_default();
        for follower in followers.iter().filter(|id| self.cluster.targets.contains_key(id)) {
            transfers.entry(*follower).or_default().entry(topic).or_default().insert(at);
        }
    }

    fn remove(&mut self, at: usize) {
        let Some((leader, followers)) = self.assignment[at].split_first() else { return };
        let topic = self.topics[at];
        *self.counts.entry(*leader).or_default() -= 1;
        *self.topic_counts.entry((*leader, topic)).or_default() -= 1;

        let transfers = self.transfers.entry(*leader).or_default();
        for follower in followers {
            let by_topic = transfers.entry(*follower).or_default();
            let partitions = by_topic.entry(topic).or_default();
            partitions.remove(&at);
            if partitions.is_empty() {
                by_topic.remove(&topic);
            }
            if by_topic.is_empty() {
                transfers.remove(follower);
            }
        }
    }

    fn count(&self, broker: BrokerId) -> i64 {
        self.counts.get(&broker).copied().unwrap_or(0)
    }

    /// Brokers of which each can pass a leadership to the next, and the last leads at least two fewer than the first.
    fn next_chain(&self) -> Option<Vec<BrokerId>> {
        let lowest = self.cluster.targets.keys().map(|id| self.count(*id)).min()?;
        let mut sources: Vec<BrokerId> =
            self.counts.keys().copied().filter(|id| self.count(*id) > lowest + 1).collect();
        sources.sort_by_key(|id| Reverse(self.count(*id)));

        // What a busier source reached in vain is of no use to a later one.
        let mut previous = BTreeMap::new();
        sources.into_iter().find_map(|source| self.chain_from(source, lowest, &mut previous))
    }

    /// Searches breadth first for the reachable broker with the fewest leaders. `previous` holds each visited broker's
    /// predecessor.
    fn chain_from(
        &self,
        source: BrokerId,
        lowest: i64,
        previous: &mut BTreeMap<BrokerId, BrokerId>,
    ) -> Option<Vec<BrokerId>> {
        previous.insert(source, source);
        let mut queue = VecDeque::from([source]);
        let mut best = source;

        while self.count(best) > lowest
            && let Some(from) = queue.pop_front()
        {
            for to in self.transfers.get(&from).into_iter().flat_map(BTreeMap::keys) {
                if previous.contains_key(to) {
                    continue;
                }
                previous.insert(*to, from);
                queue.push_back(*to);
                if self.count(*to) < self.count(best) {
                    best = *to;
                }
            }
        }

        if self.count(source) - self.count(best) < 2 {
            return None;
        }
        let predecessor = |id: &BrokerId| previous.get(id).copied().filter(|_| *id != source);
        let mut chain: Vec<BrokerId> = std::iter::successors(Some(best), predecessor).collect();
        chain.reverse();
        Some(chain)
    }

    /// Passes one leadership, of the topic that is most uneven between the two brokers.
    fn transfer(&mut self, from: BrokerId, to: BrokerId) {
        let led = |broker: BrokerId, topic: TopicRank| self.topic_counts.get(&(broker, topic)).copied().unwrap_or(0);
        let candidates = self.transfers.get(&from).and_then(|transfers| transfers.get(&to)).into_iter().flatten();
        let best = candidates.take(TOPICS_COMPARED_MAX).min_by_key(|(topic, _)| led(to, **topic) - led(from, **topic));
        let Some(&at) = best.and_then(|(_, partitions)| partitions.first()) else { return };

        self.remove(at);
        if let Some(place) = self.assignment[at].iter().position(|id| *id == to) {
            self.assignment[at].swap(0, place);
        }
        self.add(at);
    }
}

fn topic_ranks(cluster: &Cluster<'_>) -> Vec<TopicRank> {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for partition in &cluster.partitions {
        *sizes.entry(partition.topic).or_default() += 1;
    }

    let mut names: Vec<&str> = sizes.keys().copied().collect();
    names.sort_by_key(|name| Reverse(sizes[name]));
    let ranks: BTreeMap<&str, TopicRank> = names.into_iter().zip(0..).collect();
    cluster.partitions.iter().map(|partition| ranks[partition.topic]).collect()
}
