//! The offsets that a listing has not covered yet. The URL carries them, so the server keeps nothing between steps.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// By partition. Is written as `partition.from.to`, joined by `_`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor(pub BTreeMap<i32, Range<i64>>);

impl Cursor {
    pub fn parse(text: &str) -> Option<Cursor> {
        let entry = |entry: &str| {
            let (partition, range) = entry.split_once('.')?;
            let (from, to) = range.split_once('.')?;
            let (partition, from, to) = (partition.parse().ok()?, from.parse().ok()?, to.parse().ok()?);
            (0 <= from && from <= to).then_some((partition, from..to))
        };
        text.split('_').map(entry).collect::<Option<_>>().map(Cursor)
    }

    /// The number of offsets.
    pub fn remaining(&self) -> i64 {
        self.0.values().map(|range| range.end - range.start).fold(0, i64::saturating_add)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(partition, range)| format!("{partition}.{}.{}", range.start, range.end));
        f.write_str(&Vec::from_iter(entries).join("_"))
    }
}
