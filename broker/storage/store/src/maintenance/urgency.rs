//! How soon reclamation must do its waiting work.

use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Segments are waiting for ingestion, so dead files are only removed.
    Busy,
    Normal,
    /// All waiting work is due.
    Now,
    /// The same, and any file with dead bytes is worth merging.
    DiskFull,
}

impl Urgency {
    /// The time until work that is scheduled for `at` is due.
    pub(super) fn wait_for(self, at: Instant) -> Duration {
        match self {
            Urgency::Busy | Urgency::Normal => at.saturating_duration_since(Instant::now()),
            Urgency::Now | Urgency::DiskFull => Duration::ZERO,
        }
    }
}
