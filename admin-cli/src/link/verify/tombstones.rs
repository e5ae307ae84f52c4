//! Checks the tombstones that one side lacks. A cleaner removes a tombstone only after the earlier values of its key.
//!
//! This takes a second read of that side, because remembering every key during the first one needs unbounded memory.

use std::collections::HashMap;

use super::compare::{Entry, Kind, Write};

pub struct MissingTombstones {
    /// By key.
    offsets: HashMap<u64, i64>,
    /// By key: the last committed record before the tombstone.
    committed: HashMap<u64, Write>,
    /// By producer and key.
    undecided: HashMap<i64, HashMap<u64, Write>>,
}

impl MissingTombstones {
    pub fn new(offsets: HashMap<u64, i64>) -> MissingTombstones {
        MissingTombstones { offsets, committed: HashMap::new(), undecided: HashMap::new() }
    }

    /// Takes the records of the side that lacks the tombstones, in offset order.
    pub fn observe(&mut self, entry: &Entry) {
        let is_earlier = |key: &u64| self.offsets.get(key).is_some_and(|offset| entry.record.offset < *offset);

        match (entry.kind, entry.key_hash().filter(is_earlier)) {
            (Kind::Marker { producer_id, is_commit }, _) => {
                for (key, write) in self.undecided.remove(&producer_id).filter(|_| is_commit).unwrap_or_default() {
                    self.committed.entry(key).and_modify(|last| *last = write.max(*last)).or_insert(write);
                }
            }
            (Kind::Transactional { producer_id }, Some(key)) => {
                self.undecided.entry(producer_id).or_default().insert(key, entry.write());
            }
            (Kind::Plain, Some(key)) => _ = self.committed.insert(key, entry.write()),
            (_, None) => {}
        }
    }

    /// The offsets of those whose key still has a value.
    pub fn finish(self) -> Vec<i64> {
        let values = self.committed.iter().filter(|(_, write)| !write.is_tombstone);
        values.map(|(key, _)| self.offsets[key]).collect()
    }
}

#[cfg(test)]
mod tests {
    use millrace_records::OwnedRecord;

    use super::*;

    fn entry(offset: i64, value: Option<&'static str>, kind: Kind) -> Entry {
        let record = OwnedRecord { offset, key: Some("a".into()), value: value.map(Into::into), ..Default::default() };
        Entry { record, kind }
    }

    #[test]
    fn only_an_earlier_committed_value_needs_the_tombstone() {
        let value = |offset| entry(offset, Some("v"), Kind::Plain);
        let pending = |offset, value| entry(offset, value, Kind::Transactional { producer_id: 7 });
        let marker = |offset, is_commit| entry(offset, Some(""), Kind::Marker { producer_id: 7, is_commit });

        for (entries, is_needed) in [
            (vec![], false),
            (vec![value(0)], true),
            (vec![value(6)], false),
            (vec![value(0), entry(1, None, Kind::Plain)], false),
            (vec![pending(0, Some("v")), marker(6, true)], true),
            (vec![pending(0, Some("v")), marker(1, false)], false),
            (vec![value(0), pending(1, None), marker(2, false)], true),
            (vec![pending(0, None), value(1), marker(2, true)], true),
        ] {
            let mut tombstones = MissingTombstones::new(HashMap::from([(value(0).key_hash().unwrap(), 5)]));
            for entry in &entries {
                tombstones.observe(entry);
            }

            assert_eq!(tombstones.finish() == [5], is_needed, "{entries:?}");
        }
    }
}
