//! Moves leadership from replicas that lack committed records to the follower that has them.
//!
//! A stale leader resigns, but its successor may be stale too. Each stays out of the ISR for a while, so that they do
//! not take turns. Once all have resigned, the follower with the records requests the election that only it can win.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_log::PartitionKey;
use millrace_metadata::{Command, DirId, Image, NodeId, PartitionImage};
use millrace_replica::Side;

use crate::Broker;

/// How long a conflict counts after it was last recorded.
const HOLD: Duration = Duration::from_secs(10);
/// The same for a stale replica while its partition has no leader. It far exceeds [`HOLD`], so that no stale replica
/// becomes electable between the follower's check and the election.
const LEADERLESS_HOLD: Duration = Duration::from_secs(90);

/// This broker's recent conflicts, with the time of the last one per partition.
#[derive(Default)]
pub struct StaleLeaders(BTreeMap<PartitionKey, (Side, Instant)>);

impl StaleLeaders {
    pub fn update(&mut self, broker: &Broker) {
        let (image, now) = (broker.image(), Instant::now());
        self.0.extend(broker.replicas.take_new_conflicts().into_iter().map(|(key, side)| (key, (side, now))));
        self.0.retain(|key, (side, recorded)| {
            let leaderless = image.partition_by_id(*key).is_some_and(|partition| !partition.has_leader());
            now - *recorded < if leaderless && *side == Side::Leader { LEADERLESS_HOLD } else { HOLD }
        });
    }

    fn on(&self, wanted: Side) -> impl Iterator<Item = PartitionKey> {
        self.0.iter().filter(move |(_, (side, _))| *side == wanted).map(|(key, _)| *key)
    }

    /// Local replicas that must neither lead nor be in the ISR.
    pub fn withdrawn(&self) -> impl Iterator<Item = PartitionKey> {
        self.on(Side::Leader)
    }

    /// Requests an election for each partition of which this broker has the only replica that is not withdrawn.
    pub async fn elect(&self, broker: &Broker) {
        let image = broker.image();
        let partitions: Vec<_> =
            self.on(Side::Follower).filter_map(|key| electable(&image, key, broker.node_id)).collect();
        if partitions.is_empty() {
            return;
        }
        tracing::warn!(?partitions, "every other replica lacks committed records; requesting the leadership");
        let command = Command::ElectLeaders { unclean: true, partitions: Some(partitions) };
        if let Err(error) = broker.controller.submit(command).await {
            tracing::warn!(%error, "failed to request an election");
        }
    }
}

fn electable(image: &Image, key: PartitionKey, node: NodeId) -> Option<(String, Vec<i32>)> {
    let name = image.topic_name(&key.0)?.to_string();
    is_only_candidate(image.partition_by_id(key)?, node).then(|| (name, vec![key.1]))
}

fn is_only_candidate(partition: &PartitionImage, node: NodeId) -> bool {
    let is_withdrawn = |replica: NodeId| partition.dir_of(replica) == Some(DirId::LOST);
    !partition.has_leader() && partition.replicas.iter().all(|replica| is_withdrawn(*replica) == (*replica != node))
}
