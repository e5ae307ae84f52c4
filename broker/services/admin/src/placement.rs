//! Chooses brokers for new replicas.

use std::collections::BTreeMap;

use millrace_client::name_of;
use millrace_wire::messages::MetadataResponse;
use serde::Serialize;

/// A partition and its replicas, preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Placement {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
}

impl Placement {
    /// Such as `orders-0`.
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

/// A reassignment in progress.
#[derive(Debug, Clone, Serialize)]
pub struct Moving {
    pub topic: String,
    pub partition: i32,
    /// Both the old and the new replicas.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Moving {
    /// The placement after the reassignment completes.
    pub fn then(&self) -> Placement {
        let replicas = self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect();
        Placement { topic: self.topic.clone(), partition: self.partition, replicas }
    }
}

/// Eligible brokers and their racks.
pub type Racks = BTreeMap<i32, Option<String>>;

/// Leader and replica counts per broker.
struct BrokerLoads<'a> {
    targets: &'a Racks,
    replicas: BTreeMap<i32, usize>,
    leaders: BTreeMap<i32, usize>,
}

impl BrokerLoads<'_> {
    fn new<'a>(all: &[Placement], targets: &'a Racks) -> BrokerLoads<'a> {
        let mut loads = BrokerLoads { targets, replicas: BTreeMap::new(), leaders: BTreeMap::new() };
        for placed in all {
            for id in placed.replicas.iter() {
                *loads.replicas.entry(*id).or_default() += 1;
            }
            if let Some(id) = placed.replicas.first() {
                *loads.leaders.entry(*id).or_default() += 1;
            }
        }
        loads
    }

    /// Picks a replica to add to `stay`. Prefers an unused rack, then the fewest leaders (for a leader), then the
    /// fewest replicas.
    fn add(&mut self, stay: &[i32], leads: bool, leaving: Option<i32>) -> Option<i32> {
        let held = |id: &i32| self.replicas.get(id).copied().unwrap_or(0);
        let led = |id: &i32| if leads { self.leaders.get(id).copied().unwrap_or(0) } else { 0 };
        let free = self.targets.keys().filter(|id| Some(**id) != leaving && !stay.contains(id));
        let chosen = *free.min_by_key(|id| (rack_mates(self.targets, stay, **id), led(id), held(id), **id))?;
        *self.replicas.entry(chosen).or_default() += 1;
        if leads {
            *self.leaders.entry(chosen).or_default() += 1;
        }
        Some(chosen)
    }
}

/// Counts the given brokers in the same rack.
pub fn rack_mates(racks: &Racks, replicas: &[i32], id: i32) -> usize {
    let rack = |id: &i32| racks.get(id).and_then(Option::as_ref);
    let own = rack(&id);
    replicas.iter().filter(|other| own.is_some() && **other != id && rack(other) == own).count()
}

/// Replaces `leaving` in all its partitions.
///
/// # Errors
/// The first partition with no replacement broker.
pub fn drain(all: &[Placement], leaving: i32, targets: &Racks) -> Result<Vec<Placement>, Placement> {
    let mut loads = BrokerLoads::new(all, targets);
    let mut moved = Vec::new();
    for placed in all.iter().filter(|placed| placed.replicas.contains(&leaving)) {
        let stay: Vec<i32> = placed.replicas.iter().copied().filter(|id| *id != leaving).collect();
        let leads = placed.replicas.first() == Some(&leaving);
        let chosen = loads.add(&stay, leads, Some(leaving)).ok_or_else(|| placed.clone())?;
        let replicas = placed.replicas.iter().map(|id| if *id == leaving { chosen } else { *id }).collect();
        moved.push(Placement { replicas, ..placed.clone() });
    }
    Ok(moved)
}

/// Changes the replication factor of the `wanted` partitions. Surplus replicas leave the fullest rack, from the end,
/// which keeps the preferred leader.
///
/// # Errors
/// The first partition with too few brokers.
pub fn resize(
    all: &[Placement],
    wanted: impl Fn(&Placement) -> bool,
    factor: usize,
    targets: &Racks,
) -> Result<Vec<Placement>, Placement> {
    let mut loads = BrokerLoads::new(all, targets);
    let mut moved = Vec::new();
    for placed in all.iter().filter(|placed| wanted(placed) && placed.replicas.len() != factor) {
        let mut replicas = placed.replicas.clone();
        while replicas.len() > factor {
            // Remove replicas on fenced or drained brokers first.
            let gone = replicas.iter().rposition(|id| !targets.contains_key(id));
            let crowded = (0..replicas.len()).max_by_key(|at| rack_mates(targets, &replicas, replicas[*at]));
            replicas.remove(gone.or(crowded).unwrap_or_default());
        }
        while replicas.len() < factor {
            replicas.push(loads.add(&replicas, false, None).ok_or_else(|| placed.clone())?);
        }
        moved.push(Placement { replicas, ..placed.clone() });
    }

    Ok(moved)
}

/// The placement of all partitions after current reassignments complete.
pub fn placed(metadata: &MetadataResponse, moving: &[Moving]) -> Vec<Placement> {
    let mut all = Vec::new();
    for topic in &metadata.topics {
        all.extend(topic.partitions.iter().map(|partition| Placement {
            topic: name_of(topic).to_owned(),
            partition: partition.partition_index,
            replicas: partition.replica_nodes.iter().map(|id| id.0).collect(),
        }));
    }

    for placed in &mut all {
        let leaves = moving.iter().find(|moving| moving.topic == placed.topic && moving.partition == placed.partition);
        placed.replicas.retain(|id| leaves.is_none_or(|moving| !moving.removing.contains(id)));
    }
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    all
}

/// The live brokers.
pub fn targets(metadata: &MetadataResponse) -> Racks {
    metadata.brokers.iter().map(|b| (b.node_id.0, b.rack.as_ref().map(ToString::to_string))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(partition: i32, replicas: &[i32]) -> Placement {
        Placement { topic: "t".into(), partition, replicas: replicas.to_vec() }
    }

    fn brokers(racks: &[(i32, &str)]) -> BTreeMap<i32, Option<String>> {
        racks.iter().map(|(id, rack)| (*id, (!rack.is_empty()).then(|| (*rack).to_owned()))).collect()
    }

    #[test]
    fn drain_picks_least_loaded_brokers_and_keeps_replica_order() {
        let all = [placed(0, &[1, 2]), placed(1, &[2, 1]), placed(2, &[2, 3]), placed(3, &[1, 2])];
        let moved = drain(&all, 1, &brokers(&[(1, ""), (2, ""), (3, ""), (4, "")])).unwrap();
        assert_eq!(moved, [placed(0, &[4, 2]), placed(1, &[2, 3]), placed(3, &[3, 2])]);
    }

    #[test]
    fn racks_come_first() {
        let all = [placed(0, &[1, 2])];
        let moved = drain(&all, 1, &brokers(&[(1, "a"), (2, "b"), (3, "b"), (4, "a")])).unwrap();
        assert_eq!(moved, [placed(0, &[4, 2])]);
    }

    #[test]
    fn resize_adds_and_removes_replicas() {
        let all = [placed(0, &[1]), placed(1, &[2, 1, 3])];
        let brokers = brokers(&[(1, "a"), (2, "a"), (3, "b")]);
        assert_eq!(resize(&all, |_| true, 2, &brokers).unwrap(), [placed(0, &[1, 3]), placed(1, &[2, 3])]);
        assert_eq!(resize(&all, |_| true, 4, &brokers), Err(placed(0, &[1])));
    }

    #[test]
    fn without_another_broker_nothing_is_moved() {
        let all = [placed(0, &[2]), placed(1, &[1, 2])];
        assert_eq!(drain(&all, 1, &brokers(&[(1, ""), (2, "")])), Err(placed(1, &[1, 2])));
    }
}
