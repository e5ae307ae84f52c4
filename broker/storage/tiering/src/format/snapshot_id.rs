//! The names of snapshots.

use std::fmt;

pub(crate) const SNAPSHOT_FOLDER: &str = "snapshots";
const PARTIAL_SUFFIX: &str = "-partial";

/// Ordered by the age of the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub incarnation: u32,
    /// The Raft index of the image.
    pub index: u64,
    /// In ms since 1970.
    pub time_ms: i64,
    /// The snapshot has no consistent cut.
    pub is_partial: bool,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.is_partial { PARTIAL_SUFFIX } else { "" };
        write!(f, "{:08x}-{:016x}-{}{suffix}", self.incarnation, self.index, self.time_ms)
    }
}

impl SnapshotId {
    pub fn parse(text: &str) -> Option<SnapshotId> {
        let (incarnation, rest) = text.trim_end_matches(PARTIAL_SUFFIX).split_once('-')?;
        let (index, time_ms) = rest.split_once('-')?;
        let id = SnapshotId {
            incarnation: u32::from_str_radix(incarnation, 16).ok()?,
            index: u64::from_str_radix(index, 16).ok()?,
            time_ms: time_ms.parse().ok()?,
            is_partial: text.ends_with(PARTIAL_SUFFIX),
        };
        (id.to_string() == text && id.time_ms >= 0).then_some(id)
    }

    pub(crate) fn name(self) -> String {
        format!("{SNAPSHOT_FOLDER}/{self}")
    }
}
