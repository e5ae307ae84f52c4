//! Moves leadership from replicas that lack committed records to the follower that has them.
//!
//! A stale leader resigns, but its successor may be stale too. Each stays out of the ISR for a while, so that they do
//! not take turns. Once all have resigned, the follower requests an election that only a log with the records can win.

use std::collections::{BTreeMap, BTreeSet};

use millrace_log::PartitionKey;
use millrace_metadata::{Command, DirId, Image, NodeId, PartitionImage};

use crate::conflicts::Side;
use crate::manager::ReplicaManager;

/// How long a conflict counts after it was last recorded.
const HOLD_MS: i64 = 10_000;
/// The same for a stale replica while its partition has no leader. It far exceeds [`HOLD_MS`], so that no stale replica
/// becomes electable between the follower's check and the election.
const LEADERLESS_HOLD_MS: i64 = 90_000;

/// This broker's recent conflicts, with the monotonic time of the last one per partition.
#[derive(Default)]
pub struct StaleLeaders(BTreeMap<PartitionKey, (Side, i64)>);

impl StaleLeaders {
    pub fn update(&mut self, replicas: &ReplicaManager, now_ms: i64) {
        self.0.extend(replicas.take_new_conflicts().into_iter().map(|(key, side)| (key, (side, now_ms))));

        let image = replicas.shared().image();
        self.0.retain(|key, (side, recorded_ms)| {
            let leaderless = image.partition_by_id(*key).is_some_and(|partition| !partition.has_leader());
            now_ms - *recorded_ms < if leaderless && *side == Side::Leader { LEADERLESS_HOLD_MS } else { HOLD_MS }
        });
    }

    fn on(&self, wanted: Side) -> impl Iterator<Item = PartitionKey> {
        self.0.iter().filter(move |(_, (side, _))| *side == wanted).map(|(key, _)| *key)
    }

    /// Local replicas that must neither lead nor be in the ISR.
    pub fn withdrawn(&self, replicas: &ReplicaManager) -> Vec<PartitionKey> {
        let unresolved = replicas.conflicts().into_iter().filter(|conflict| conflict.side == Side::Leader);
        self.on(Side::Leader).chain(unresolved.map(|conflict| conflict.partition)).collect()
    }

    /// The election for the partitions whose stale replicas have all resigned.
    pub fn election(&self, replicas: &ReplicaManager) -> Option<Command> {
        let image = replicas.shared().image();
        let node = replicas.node_id();
        let is_alone = |key: &PartitionKey| image.partition_by_id(*key).is_some_and(|p| is_only_candidate(p, node));
        let mut keys: BTreeSet<_> = self.on(Side::Follower).filter(is_alone).collect();
        for conflict in replicas.conflicts() {
            if conflict.side == Side::Follower && winner_contains_log(&image, conflict.partition, node) {
                keys.insert(conflict.partition);
            }
        }

        let named = |(topic, index): PartitionKey| Some((image.topic_name(&topic)?.to_string(), vec![index]));
        let partitions: Vec<_> = keys.into_iter().filter_map(named).collect();
        if partitions.is_empty() {
            return None;
        }

        tracing::warn!(?partitions, "every eligible replica lacks committed records; requesting an election");
        Some(Command::ElectLeaders { unclean: true, partitions: Some(partitions) })
    }
}

/// Whether all replicas have either resigned or reported their logs, and the most complete one contains that of `node`.
fn winner_contains_log(image: &Image, key: PartitionKey, node: NodeId) -> bool {
    let Some(partition) = image.partition_by_id(key).filter(|partition| !partition.has_leader()) else { return false };
    let Some(comparison) = &image.replica_logs(key).comparison else { return false };
    let reported_log = |replica: NodeId| {
        let broker = image.broker(replica).filter(|broker| broker.is_active())?;
        comparison.candidate(replica).filter(|candidate| candidate.broker_epoch == broker.epoch).map(|found| &found.log)
    };

    let mut logs = Vec::new();
    for replica in partition.replicas.iter().filter(|replica| partition.dir_of(**replica) != Some(DirId::LOST)) {
        match reported_log(*replica) {
            Some(log) if !partition.elr.contains(replica) => logs.push(log),
            // An ELR member needs no unclean election, and a stopped replica may have more records.
            Some(_) | None => return false,
        }
    }

    let winner = logs.into_iter().max_by_key(|log| log.rank());
    winner.zip(reported_log(node)).is_some_and(|(winner, own)| winner.contains(own))
}

fn is_only_candidate(partition: &PartitionImage, node: NodeId) -> bool {
    let is_withdrawn = |replica: NodeId| partition.dir_of(replica) == Some(DirId::LOST);
    !partition.has_leader() && partition.replicas.iter().all(|replica| is_withdrawn(*replica) == (*replica != node))
}
