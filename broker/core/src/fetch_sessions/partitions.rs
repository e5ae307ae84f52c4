//! The partitions of a fetch, in read order.
//!
//! Rows live in a slab, so a slot number is stable for the life of its row. `index` maps (topic, partition) to a slot,
//! and each row's `rank` gives the read order (KIP-74). A partition takes about 80 bytes; a topic name is stored once.

use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::hash_table::Entry;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use millrace_metadata::ids::TopicId;

/// A topic name up to Fetch v12, a topic id from v13 (KIP-516).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

/// The fetch parameters of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionRequest {
    pub offset: i64,
    pub max_bytes: i32,
    /// The current leader epoch according to the client, or -1.
    pub leader_epoch: i32,
    /// Epoch of the client's last record, or -1.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset, or -1.
    pub log_start: i64,
}

/// The offsets last sent for a partition, or -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
}

pub(crate) const NOTHING_SENT: Sent = Sent { high_watermark: -1, log_start: -1 };

#[derive(Debug, Clone, Copy)]
struct Row {
    topic: u32,
    partition: i32,
    wanted: PartitionRequest,
    sent: Sent,
    rank: u64,
}

#[derive(Debug, Clone)]
struct Topic {
    key: TopicKey,
    /// The name that the id resolved to. It outlives the topic, so that the client gets the error for a deleted or
    /// recreated topic instead of the one for an unknown id.
    name: Option<Arc<str>>,
    partitions: u32,
}

/// A partition to read. It is a copy of the row, so the read needs no session lock.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    pub slot: u32,
    /// Index into [`Targets::topics`].
    pub topic: u32,
    pub partition: i32,
    pub request: PartitionRequest,
}

#[derive(Debug, Clone)]
pub struct TargetTopic {
    pub key: TopicKey,
    /// The cached name of a topic that is identified by id.
    pub known_name: Option<Arc<str>>,
}

/// The partitions of a fetch, in read order.
#[derive(Debug, Default)]
pub struct Targets {
    /// Without duplicates.
    pub topics: Vec<TargetTopic>,
    pub partitions: Vec<Target>,
}

/// An ordered map of partitions.
#[derive(Debug, Default)]
pub struct PartitionMap {
    topics: Vec<Option<Topic>>,
    free_topics: Vec<u32>,
    topic_index: HashMap<TopicKey, u32>,
    rows: Vec<Option<Row>>,
    free_rows: Vec<u32>,
    next_rank: u64,
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

impl PartitionMap {
    pub fn len(&self) -> usize {
        self.index.len()
    }

    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Appends a partition, or updates its fetch parameters. Returns its slot.
    pub fn upsert(&mut self, key: &TopicKey, partition: i32, wanted: PartitionRequest) -> u32 {
        let topic = self.topic_slot(key);
        let hash = self.hasher.hash_one((topic, partition));
        let rows = &mut self.rows;
        let hasher = &self.hasher;

        let entry = self.index.entry(
            hash,
            |slot| row_key(rows, *slot) == Some((topic, partition)),
            |slot| row_key(rows, *slot).map_or(0, |key| hasher.hash_one(key)),
        );
        match entry {
            Entry::Occupied(found) => {
                let slot = *found.get();
                if let Some(Some(row)) = rows.get_mut(slot as usize) {
                    row.wanted = wanted;
                }
                slot
            }
            Entry::Vacant(vacant) => {
                let row = Row { topic, partition, wanted, sent: NOTHING_SENT, rank: self.next_rank };
                let slot = store(rows, &mut self.free_rows, row);
                vacant.insert(slot);
                self.next_rank += 1;
                if let Some(Some(topic)) = self.topics.get_mut(topic as usize) {
                    topic.partitions += 1;
                }
                slot
            }
        }
    }

    /// Ignores partitions that are not in the map.
    pub fn remove_all<'a>(&mut self, forgotten: impl Iterator<Item = (&'a TopicKey, i32)>) {
        for (key, partition) in forgotten {
            self.remove(key, partition);
        }
    }

    /// Copies all partitions, in read order.
    pub fn targets(&self) -> Targets {
        self.targets_of(&self.slots())
    }

    /// Copies the partitions in `slots`, in that order, and skips empty slots. The cost does not depend on the size of
    /// the map.
    pub(crate) fn targets_of(&self, slots: &[u32]) -> Targets {
        let mut renumbered: HashMap<u32, u32> = HashMap::new();
        let mut targets = Targets { topics: Vec::new(), partitions: Vec::with_capacity(slots.len()) };
        for slot in slots {
            let Some(row) = row(&self.rows, *slot) else { continue };
            let Some(Some(topic)) = self.topics.get(row.topic as usize) else { continue };
            let at = *renumbered.entry(row.topic).or_insert_with(|| {
                targets.topics.push(TargetTopic { key: topic.key.clone(), known_name: topic.name.clone() });
                targets.topics.len() as u32 - 1
            });
            targets.partitions.push(row.target(*slot, at));
        }

        targets
    }

    /// All slots, in read order.
    pub(crate) fn slots(&self) -> Vec<u32> {
        self.in_read_order(0..self.rows.len() as u32)
    }

    /// Sorts these slots, and skips empty ones.
    pub(crate) fn in_read_order(&self, slots: impl Iterator<Item = u32>) -> Vec<u32> {
        let mut ranked: Vec<(u64, u32)> = slots.filter_map(|slot| Some((row(&self.rows, slot)?.rank, slot))).collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, slot)| slot).collect()
    }

    /// Caches the name that a topic id resolved to.
    pub fn learn_name(&mut self, key: &TopicKey, name: &Arc<str>) {
        if let Some(slot) = self.topic_index.get(key)
            && let Some(Some(topic)) = self.topics.get_mut(*slot as usize)
            && topic.name.is_none()
        {
            topic.name = Some(name.clone());
        }
    }

    pub(crate) fn sent(&mut self, slot: u32) -> Option<&mut Sent> {
        self.rows.get_mut(slot as usize)?.as_mut().map(|row| &mut row.sent)
    }

    /// Moves a partition to the end of the read order.
    pub(crate) fn move_to_end(&mut self, slot: u32) {
        if let Some(Some(row)) = self.rows.get_mut(slot as usize) {
            row.rank = self.next_rank;
            self.next_rank += 1;
        }
    }

    fn topic_slot(&mut self, key: &TopicKey) -> u32 {
        if let Some(slot) = self.topic_index.get(key) {
            return *slot;
        }
        let slot =
            store(&mut self.topics, &mut self.free_topics, Topic { key: key.clone(), name: None, partitions: 0 });
        self.topic_index.insert(key.clone(), slot);
        slot
    }

    /// Returns the slot that the partition had.
    pub(crate) fn remove(&mut self, key: &TopicKey, partition: i32) -> Option<u32> {
        let topic = *self.topic_index.get(key)?;
        let hash = self.hasher.hash_one((topic, partition));
        let rows = &self.rows;
        let found = self.index.find_entry(hash, |slot| row_key(rows, *slot) == Some((topic, partition))).ok()?;

        let (slot, _) = found.remove();
        if let Some(row) = self.rows.get_mut(slot as usize) {
            *row = None;
            self.free_rows.push(slot);
        }

        if let Some(Some(entry)) = self.topics.get_mut(topic as usize) {
            entry.partitions -= 1;
            if entry.partitions == 0 {
                self.topics[topic as usize] = None;
                self.topic_index.remove(key);
                self.free_topics.push(topic);
            }
        }

        Some(slot)
    }
}

impl Row {
    fn target(&self, slot: u32, topic: u32) -> Target {
        Target { slot, topic, partition: self.partition, request: self.wanted }
    }
}

/// Stores a value in a free slot of the slab, or else in a new one, and returns the slot.
fn store<T>(slab: &mut Vec<Option<T>>, free: &mut Vec<u32>, value: T) -> u32 {
    let slot = free.pop().unwrap_or(slab.len() as u32);
    match slab.get_mut(slot as usize) {
        Some(entry) => *entry = Some(value),
        None => slab.push(Some(value)),
    }
    slot
}

fn row(rows: &[Option<Row>], slot: u32) -> Option<&Row> {
    rows.get(slot as usize)?.as_ref()
}

fn row_key(rows: &[Option<Row>], slot: u32) -> Option<(u32, i32)> {
    row(rows, slot).map(|row| (row.topic, row.partition))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at_offset(offset: i64) -> PartitionRequest {
        PartitionRequest { offset, max_bytes: 1, leader_epoch: -1, last_fetched_epoch: -1, log_start: -1 }
    }

    fn key(n: u8) -> TopicKey {
        TopicKey::Name(format!("t{n}").into())
    }

    fn listing(partitions: &PartitionMap) -> Vec<(TopicKey, i32, i64)> {
        let targets = partitions.targets();
        let of = |t: &Target| (targets.topics[t.topic as usize].key.clone(), t.partition, t.request.offset);
        targets.partitions.iter().map(of).collect()
    }

    #[derive(Debug, Clone)]
    enum Op {
        Upsert(u8, i32, i64),
        Remove(Vec<(u8, i32)>),
        Move(Vec<bool>),
    }

    fn op() -> impl Strategy<Value = Op> {
        prop_oneof![
            4 => (0u8..4, 0i32..4, 0i64..100).prop_map(|(t, p, o)| Op::Upsert(t, p, o)),
            1 => proptest::collection::vec((0u8..4, 0i32..4), 0..4).prop_map(Op::Remove),
            1 => proptest::collection::vec(any::<bool>(), 16).prop_map(Op::Move),
        ]
    }

    proptest! {
        /// The model is a vector with linear search.
        #[test]
        fn behaves_like_a_list(ops in proptest::collection::vec(op(), 0..60)) {
            let mut partitions = PartitionMap::default();
            let mut model: Vec<(TopicKey, i32, i64)> = Vec::new();
            for op in ops {
                match op {
                    Op::Upsert(t, p, o) => {
                        partitions.upsert(&key(t), p, at_offset(o));
                        match model.iter_mut().find(|m| (&m.0, m.1) == (&key(t), p)) {
                            Some(found) => found.2 = o,
                            None => model.push((key(t), p, o)),
                        }
                    }
                    Op::Remove(removed) => {
                        let removed: Vec<_> = removed.into_iter().map(|(t, p)| (key(t), p)).collect();
                        partitions.remove_all(removed.iter().map(|(k, p)| (k, *p)));
                        model.retain(|m| !removed.contains(&(m.0.clone(), m.1)));
                    }
                    Op::Move(mask) => {
                        let hits: Vec<usize> = (0..model.len()).filter(|i| mask[*i]).collect();
                        let slots = partitions.slots();
                        for i in &hits {
                            partitions.move_to_end(slots[*i]);
                        }
                        let mut moved = Vec::new();
                        for i in hits.iter().rev() {
                            moved.push(model.remove(*i));
                        }
                        moved.reverse();
                        model.append(&mut moved);
                    }
                }
                prop_assert_eq!(listing(&partitions), model.clone());
                prop_assert_eq!(partitions.len(), model.len());
            }
        }
    }

    #[test]
    fn targets_of_returns_only_the_given_slots() {
        let mut partitions = PartitionMap::default();
        let slots: Vec<u32> =
            (0..4).map(|p| partitions.upsert(&key(p % 2), i32::from(p), at_offset(i64::from(p)))).collect();
        partitions.remove_all([(&key(0), 2)].into_iter());
        let some = partitions.targets_of(&[slots[3], slots[2], slots[0], 99]);
        let of = |t: &Target| (some.topics[t.topic as usize].key.clone(), t.partition);
        let listed: Vec<_> = some.partitions.iter().map(of).collect();
        assert_eq!(listed, [(key(1), 3), (key(0), 0)]);
        assert_eq!(partitions.slots(), [slots[0], slots[1], slots[3]]);
    }

    #[test]
    fn a_row_is_small() {
        assert!(std::mem::size_of::<Option<Row>>() <= 72, "{}", std::mem::size_of::<Option<Row>>());
    }
}
