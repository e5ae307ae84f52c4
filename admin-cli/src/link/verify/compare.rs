//! Compares the records of a partition and its copy, in offset order.
//!
//! Either side may lack a record of a compacted topic, if it has a later committed one with that key, or if the record was
//! aborted, deleted by a tombstone, or is a transaction marker. `tombstones` checks the tombstones that a side lacks.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use millrace_records::OwnedRecord;

/// The differences that are described. The others are only counted.
const MAX_EXAMPLES: usize = 5;
pub const COPY_LACKS: &str = "the copy lacks the record";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Side {
    Source,
    Copy,
}

impl Side {
    pub fn other(self) -> Side {
        if self == Side::Source { Side::Copy } else { Side::Source }
    }
}

/// A record with what its batch says about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub record: OwnedRecord,
    pub kind: Kind,
}

impl Entry {
    pub fn key_hash(&self) -> Option<u64> {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        self.record.key.as_ref().map(|key| HASHER.hash_one(key))
    }

    pub fn write(&self) -> Write {
        Write { offset: self.record.offset, is_tombstone: self.record.value.is_none() }
    }
}

/// A record of a key. The later one is the greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Write {
    pub offset: i64,
    pub is_tombstone: bool,
}

/// Producer ids are those of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Transactional { producer_id: i64 },
    Marker { producer_id: i64, is_commit: bool },
}

#[derive(Debug, Default)]
pub struct Outcome {
    /// Records that both sides have, and that are equal.
    pub equal: u64,
    pub differences: u64,
    /// The first of them: an offset and what is wrong there.
    pub examples: Vec<(i64, &'static str)>,
}

impl Outcome {
    pub fn add(&mut self, offset: i64, what: &'static str) {
        self.differences += 1;
        self.examples.push((offset, what));
        self.examples.sort_unstable();
        self.examples.truncate(MAX_EXAMPLES);
    }

    pub fn add_missing(&mut self, offset: i64, present: Side) {
        self.add(offset, if present == Side::Source { COPY_LACKS } else { "the source lacks the record" });
    }
}

/// The sides on which a cleaner may have removed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compacted {
    Neither,
    Source,
    Both,
}

pub struct Comparison {
    compacted: Compacted,
    /// By the side that has it and its key's hash: the last record that the other side lacks without a reason so far.
    unexplained: HashMap<(Side, u64), Write>,
    /// By side and producer: such records of a transaction whose outcome is not known yet.
    undecided: HashMap<(Side, i64), HashMap<u64, Write>>,
    /// By side and producer: the keys whose records before an offset are explained if its transaction commits.
    tentative: HashMap<(Side, i64), HashMap<(Side, u64), i64>>,
    outcome: Outcome,
}

impl Comparison {
    pub fn new(compacted: Compacted) -> Comparison {
        Comparison {
            compacted,
            unexplained: HashMap::new(),
            undecided: HashMap::new(),
            tentative: HashMap::new(),
            outcome: Outcome::default(),
        }
    }

    /// Both have the same offset.
    pub fn both(&mut self, source: &Entry, copy: &Entry) {
        if source == copy {
            self.outcome.equal += 1;
        } else {
            self.outcome.add(source.record.offset, "the records differ");
        }

        self.observe(Side::Source, source);
        self.observe(Side::Copy, copy);
    }

    /// The other side has no record at this offset.
    pub fn only(&mut self, side: Side, entry: &Entry) {
        let offset = entry.record.offset;
        if matches!((self.compacted, side), (Compacted::Neither, _) | (Compacted::Source, Side::Source)) {
            return self.outcome.add_missing(offset, side);
        }

        self.observe(side, entry);
        let Some(key) = entry.key_hash() else {
            // A cleaner removes a record without a key, but only a compacted copy shows that the source has one.
            if self.compacted != Compacted::Both && !matches!(entry.kind, Kind::Marker { .. }) {
                self.outcome.add_missing(offset, side);
            }
            return;
        };

        match entry.kind {
            Kind::Marker { .. } => {}
            Kind::Plain => _ = self.unexplained.insert((side, key), entry.write()),
            Kind::Transactional { producer_id } => {
                self.undecided.entry((side, producer_id)).or_default().insert(key, entry.write());
            }
        }
    }

    /// Takes a record that is beyond the compared offsets, because it may explain an earlier one.
    pub fn observe(&mut self, side: Side, entry: &Entry) {
        if !self.has_open_questions() {
            self.tentative.clear();
            return;
        }

        match (entry.kind, entry.key_hash()) {
            (Kind::Marker { producer_id, is_commit }, _) => {
                let records = self.undecided.remove(&(side, producer_id)).filter(|_| is_commit).unwrap_or_default();
                for (key, write) in records {
                    self.unexplained.entry((side, key)).and_modify(|last| *last = write.max(*last)).or_insert(write);
                }

                let explained = self.tentative.remove(&(side, producer_id)).filter(|_| is_commit).unwrap_or_default();
                for ((side, key), offset) in explained {
                    self.forget(side, key, offset);
                }
            }
            (_, Some(key)) => self.explain((side.other(), key), side, entry),
            (_, None) => {}
        }
    }

    /// `entry` of `side` lets a cleaner remove the earlier records with this key.
    fn explain(&mut self, key: (Side, u64), side: Side, entry: &Entry) {
        match entry.kind {
            Kind::Transactional { producer_id } => {
                self.tentative.entry((side, producer_id)).or_default().insert(key, entry.record.offset);
            }
            Kind::Plain | Kind::Marker { .. } => self.forget(key.0, key.1, entry.record.offset),
        }
    }

    fn forget(&mut self, side: Side, key: u64, before: i64) {
        if self.unexplained.get(&(side, key)).is_some_and(|write| write.offset < before) {
            self.unexplained.remove(&(side, key));
        }

        for (_, records) in self.undecided.iter_mut().filter(|((of, _), _)| *of == side) {
            if records.get(&key).is_some_and(|write| write.offset < before) {
                records.remove(&key);
            }
        }
    }

    pub fn has_open_questions(&self) -> bool {
        !self.unexplained.is_empty() || !self.undecided.is_empty()
    }

    /// Removes the committed tombstones that only `side` has, and returns their offsets by key.
    pub fn take_tombstones(&mut self, side: Side) -> HashMap<u64, i64> {
        let tombstones = self.unexplained.extract_if(|(of, _), write| *of == side && write.is_tombstone);
        tombstones.map(|((_, key), write)| (key, write.offset)).collect()
    }

    /// Records below `start` have been deleted meanwhile, and do not count.
    pub fn finish(mut self, start: i64) -> Outcome {
        for ((side, _), write) in self.unexplained.into_iter().filter(|(_, write)| write.offset >= start) {
            self.outcome.add_missing(write.offset, side);
        }
        self.outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(offset: i64, key: &'static str, value: Option<&'static str>, kind: Kind) -> Entry {
        let record = OwnedRecord { offset, key: Some(key.into()), value: value.map(Into::into), ..Default::default() };
        Entry { record, kind }
    }

    fn put(offset: i64, key: &'static str) -> Entry {
        entry(offset, key, Some("v"), Kind::Plain)
    }

    #[test]
    fn only_compaction_explains_a_missing_record() {
        let copy_lacks = (1, COPY_LACKS);
        for (compacted, expected) in [
            (Compacted::Both, vec![]),
            (Compacted::Source, vec![copy_lacks]),
            (Compacted::Neither, vec![(0, "the source lacks the record"), copy_lacks]),
        ] {
            let mut comparison = Comparison::new(compacted);
            comparison.only(Side::Copy, &put(0, "a"));
            comparison.only(Side::Source, &put(1, "a"));
            comparison.both(&put(2, "a"), &put(2, "a"));

            assert_eq!(comparison.finish(0).examples, expected);
        }
    }

    #[test]
    fn a_missing_record_without_a_key_is_a_difference_unless_both_sides_are_compacted() {
        let record = OwnedRecord { value: Some("v".into()), ..Default::default() };
        let keyless = Entry { record, kind: Kind::Plain };

        for (compacted, differences) in [(Compacted::Both, 0), (Compacted::Source, 1), (Compacted::Neither, 1)] {
            let mut comparison = Comparison::new(compacted);
            comparison.only(Side::Copy, &keyless);

            assert_eq!(comparison.finish(0).differences, differences, "{compacted:?}");
        }
    }

    #[test]
    fn a_value_whose_tombstone_the_copy_has_missed_is_a_difference() {
        let mut comparison = Comparison::new(Compacted::Both);
        comparison.only(Side::Copy, &put(0, "missed"));
        comparison.only(Side::Copy, &put(1, "deleted"));
        comparison.only(Side::Copy, &entry(2, "deleted", None, Kind::Plain));

        assert_eq!(Vec::from_iter(comparison.take_tombstones(Side::Copy).into_values()), [2]);
        assert_eq!(comparison.finish(0).examples, [(0, "the source lacks the record")]);
    }

    #[test]
    fn a_cleaner_may_remove_an_aborted_record_but_no_committed_one() {
        let mut comparison = Comparison::new(Compacted::Both);
        for (offset, is_commit) in [(0, false), (2, true)] {
            let key = if is_commit { "committed" } else { "aborted" };
            comparison.only(Side::Source, &entry(offset, key, Some("v"), Kind::Transactional { producer_id: 7 }));
            comparison.only(Side::Source, &entry(offset + 1, "", Some(""), Kind::Marker { producer_id: 7, is_commit }));
        }

        assert_eq!(comparison.finish(0).examples, [(2, "the copy lacks the record")]);
    }

    #[test]
    fn only_a_committed_value_or_tombstone_explains_a_missing_record() {
        for (value, is_commit) in [(Some("v"), false), (Some("v"), true), (None, false), (None, true)] {
            let later = entry(1, "a", value, Kind::Transactional { producer_id: 7 });
            let marker = entry(2, "", Some(""), Kind::Marker { producer_id: 7, is_commit });

            let mut comparison = Comparison::new(Compacted::Both);
            comparison.only(Side::Copy, &put(0, "a"));
            match value {
                Some(_) => comparison.both(&later, &later),
                None => comparison.only(Side::Copy, &later),
            }
            comparison.both(&marker, &marker);

            assert_eq!(comparison.take_tombstones(Side::Copy).len(), usize::from(value.is_none() && is_commit));
            assert_eq!(comparison.finish(0).differences, u64::from(!is_commit), "{value:?}");
        }
    }

    #[test]
    fn records_at_one_offset_must_be_equal() {
        let mut comparison = Comparison::new(Compacted::Both);
        comparison.both(&put(0, "a"), &put(0, "a"));
        comparison.both(&put(1, "a"), &entry(1, "a", Some("w"), Kind::Plain));
        let outcome = comparison.finish(0);

        assert_eq!((outcome.equal, outcome.examples), (1, vec![(1, "the records differ")]));
    }
}
