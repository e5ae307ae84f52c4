//! The offsets that a listing has not covered yet. The URL carries them, so the server keeps nothing between steps.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// Stands for the range of a partition that has reported no offsets since the listing began.
pub const PENDING: Range<i64> = i64::MAX..i64::MAX;

/// By partition. Is written as `partition.from.to`, joined by `_`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor(pub BTreeMap<i32, Range<i64>>);

impl Cursor {
    pub fn parse(text: &str) -> Option<Cursor> {
        let entry = |entry: &str| {
            let (partition, range) = entry.split_once('.')?;
            let (from, to) = range.split_once('.')?;
            let partition = partition.parse().ok()?;
            let from = from.parse().ok()?;
            let to = to.parse().ok()?;
            (0 <= from && from <= to).then_some((partition, from..to))
        };
        text.split('_').map(entry).collect::<Option<_>>().map(Cursor)
    }

    pub fn pending(&self) -> impl Iterator<Item = i32> {
        self.0.iter().filter(|(_, range)| **range == PENDING).map(|(partition, _)| *partition)
    }

    /// The number of offsets.
    pub fn remaining(&self) -> i64 {
        self.0.values().map(|range| range.end - range.start).fold(0, i64::saturating_add)
    }

    /// Where a live listing continues after a step that left `rest` unread, and how many offsets it skips.
    /// An unavailable partition keeps its position, unless the step has listed some of its records.
    pub fn follow(&self, rest: &Cursor, unavailable: &[i32]) -> (Cursor, i64) {
        let mut next = Cursor::default();
        let mut skipped = rest.clone();
        for (partition, range) in &self.0 {
            let mut from = range.end;
            if unavailable.contains(partition) && rest.0.get(partition) == Some(range) {
                skipped.0.remove(partition);
                from = range.start;
            }
            next.0.insert(*partition, from..from);
        }
        (next, skipped.remaining())
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(partition, range)| format!("{partition}.{}.{}", range.start, range.end));
        f.write_str(&entries.collect::<Vec<_>>().join("_"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_live_listing_retries_or_counts_every_unread_offset() {
        let [cursor, rest] = ["0.0.9_1.0.9_2.0.9_3.0.9", "1.0.4_2.0.9_3.0.2"].map(|text| Cursor::parse(text).unwrap());
        let (next, skipped) = cursor.follow(&rest, &[2, 3]);
        assert_eq!((next.to_string().as_str(), skipped), ("0.9.9_1.9.9_2.0.0_3.9.9", 6));
    }
}
