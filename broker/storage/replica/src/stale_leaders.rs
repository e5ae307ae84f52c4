//! Moves leadership from replicas that lack committed records to the follower that has them.
//!
//! A stale leader resigns, but its successor may be stale too. Each stays out of the ISR for a while, so that they do
//! not take turns. Once all have resigned, they take part in the comparison of logs that they will lose. Without such a
//! comparison, the follower with the records requests the unclean election that only it can win.

use std::collections::BTreeMap;

use millrace_log::PartitionKey;
use millrace_metadata::features::MILLRACE_VERSION;
use millrace_metadata::replica_logs::Candidate;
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
        let resigned = self.withdrawn(replicas);
        for key in resigned.into_iter().filter(|key| is_superseded(replicas, &image, *key)) {
            self.0.remove(&key);
            replicas.shared().conflicts.resolve(&key);
        }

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

    /// The election for the partitions of which this broker has the only replica that is not withdrawn.
    pub fn election(&self, replicas: &ReplicaManager) -> Option<Command> {
        let image = replicas.shared().image();
        let partitions: Vec<_> =
            self.on(Side::Follower).filter_map(|key| electable(&image, key, replicas.node_id())).collect();
        if partitions.is_empty() {
            return None;
        }

        tracing::warn!(?partitions, "every other replica lacks committed records; requesting the leadership");
        Some(Command::ElectLeaders { unclean: true, partitions: Some(partitions) })
    }
}

/// Whether the partition has no leader, and a running replica has reported a log that wins against the local one.
fn is_superseded(replicas: &ReplicaManager, image: &Image, key: PartitionKey) -> bool {
    let Some(known) = image.partition_by_id(key).filter(|known| !known.has_leader()) else { return false };
    let Some(comparison) = &image.replica_logs(key).comparison else { return false };
    let Ok(partition) = replicas.partition_by_id(&key.0, key.1) else { return false };
    let Ok(own) = partition.log_summary(comparison.since_epoch) else { return false };

    let order = image.replica_logs(key).order(image.level(MILLRACE_VERSION));
    comparison
        .candidates
        .iter()
        .filter(|other| can_lead(image, known, other))
        .any(|other| order.supersedes(&other.log, &own, other.node, known))
}

fn can_lead(image: &Image, known: &PartitionImage, candidate: &Candidate) -> bool {
    let broker = image.broker(candidate.node).filter(|broker| broker.epoch == candidate.broker_epoch);
    broker.is_some_and(|broker| broker.is_active()) && known.dir_of(candidate.node) != Some(DirId::LOST)
}

fn electable(image: &Image, key: PartitionKey, node: NodeId) -> Option<(String, Vec<i32>)> {
    let name = image.topic_name(&key.0)?.to_string();
    if is_only_candidate(image.partition_by_id(key)?, node) { Some((name, vec![key.1])) } else { None }
}

fn is_only_candidate(partition: &PartitionImage, node: NodeId) -> bool {
    !partition.has_leader()
        && partition.replicas.iter().all(|replica| is_withdrawn(partition, *replica) == (*replica != node))
}

fn is_withdrawn(partition: &PartitionImage, replica: NodeId) -> bool {
    partition.dir_of(replica) == Some(DirId::LOST)
}
