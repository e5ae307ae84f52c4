//! A window of recently applied entries, from which metadata watches are served.

use std::collections::VecDeque;
use std::sync::Arc;

use millrace_metadata::Record;
use parking_lot::Mutex;

/// The window's limits. A watcher that is further behind receives a full image.
const ENTRIES_MAX: usize = 4096;
const RECORDS_MAX: usize = 24_000;
/// Entries returned per call.
const BATCH: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedEntry {
    pub index: u64,
    pub term: u64,
    /// Empty for Raft's internal entries and for a proposal from a stale term.
    pub records: Arc<[Record]>,
}

/// What a watcher at a given index receives next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// In order and without gaps; empty if the watcher is up to date.
    Entries(Vec<AppliedEntry>),
    /// The entries have left the window.
    TooFarBehind,
    /// The watcher's last entry has a different term here.
    Diverged,
}

#[derive(Default)]
struct Ring {
    entries: VecDeque<AppliedEntry>,
    records: usize,
}

#[derive(Default)]
pub struct RecentEntries {
    ring: Mutex<Ring>,
}

impl RecentEntries {
    /// Entries must arrive in order, without gaps.
    pub fn push(&self, entry: AppliedEntry) {
        let mut ring = self.ring.lock();
        ring.records += entry.records.len();
        ring.entries.push_back(entry);
        while ring.entries.len() > ENTRIES_MAX || (ring.records > RECORDS_MAX && ring.entries.len() > 1) {
            if let Some(old) = ring.entries.pop_front() {
                ring.records -= old.records.len();
            }
        }
    }

    /// Empties the window when a snapshot replaces the image.
    pub fn clear(&self) {
        *self.ring.lock() = Ring::default();
    }

    /// The entries after the one with this index and term.
    pub fn after(&self, index: u64, term: u64) -> Next {
        let ring = self.ring.lock();
        let Some(first) = ring.entries.front().map(|e| e.index) else {
            return Next::TooFarBehind;
        };

        if index > 0 && index >= first {
            let at = usize::try_from(index - first).unwrap_or(usize::MAX);
            if ring.entries.get(at).is_some_and(|e| e.term != term) {
                return Next::Diverged;
            }
        }

        if index + 1 < first {
            return Next::TooFarBehind;
        }

        let skip = usize::try_from(index + 1 - first).unwrap_or(usize::MAX);
        Next::Entries(ring.entries.iter().skip(skip).take(BATCH).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, records: usize) -> AppliedEntry {
        let record = Record::ClusterId { id: "c".into() };
        AppliedEntry { index, term: 1, records: vec![record; records].into() }
    }

    fn indexes(next: Next) -> Vec<u64> {
        let Next::Entries(entries) = next else { panic!("{next:?}") };
        entries.iter().map(|e| e.index).collect()
    }

    #[test]
    fn returns_the_entries_after_an_index() {
        let recent_entries = RecentEntries::default();
        assert_eq!(recent_entries.after(0, 0), Next::TooFarBehind);
        (5..=8).for_each(|index| recent_entries.push(entry(index, 1)));
        assert_eq!(recent_entries.after(3, 1), Next::TooFarBehind);
        assert_eq!(indexes(recent_entries.after(4, 1)), [5, 6, 7, 8]);
        assert_eq!(indexes(recent_entries.after(7, 1)), [8]);
        assert!(indexes(recent_entries.after(8, 1)).is_empty() && indexes(recent_entries.after(20, 1)).is_empty());
        assert_eq!(recent_entries.after(7, 2), Next::Diverged);
    }

    #[test]
    fn the_window_is_bounded_and_keeps_the_newest() {
        let recent_entries = RecentEntries::default();
        recent_entries.push(entry(1, RECORDS_MAX));
        assert_eq!(indexes(recent_entries.after(0, 0)), [1]);
        recent_entries.push(entry(2, RECORDS_MAX + 1));
        assert_eq!(recent_entries.after(0, 0), Next::TooFarBehind);
        assert_eq!(indexes(recent_entries.after(1, 1)), [2]);
        (3..3 + ENTRIES_MAX as u64).for_each(|index| recent_entries.push(entry(index, 0)));
        assert_eq!(recent_entries.after(1, 1), Next::TooFarBehind);
        assert_eq!(indexes(recent_entries.after(2, 1)).len(), BATCH);
    }
}
