//! Debounces the disk-full state of log directories. The controller moves leadership away from those reported as full.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_metadata::DirId;
use tokio::time::Instant;

/// A shorter disk-full period ends before a new leader would be elected.
const FULL_AFTER: Duration = Duration::from_secs(1);
/// Free space must last this long, or replicas would flap with each deleted file.
const CLEAR_AFTER: Duration = Duration::from_secs(5);

/// When each directory was first and last seen full.
#[derive(Debug, Default)]
pub struct FullDirs(BTreeMap<DirId, (Instant, Instant)>);

impl FullDirs {
    /// Records the directories that are full `now`, and returns those to report as full.
    pub fn update(&mut self, full: &[DirId], now: Instant) -> Vec<DirId> {
        for dir in full {
            self.0.entry(*dir).or_insert((now, now)).1 = now;
        }
        self.0.retain(|_, (_, last)| now - *last < CLEAR_AFTER);
        let counts = self.0.iter().filter(|(_, (first, last))| *last - *first >= FULL_AFTER);
        counts.map(|(dir, _)| *dir).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_changes_are_ignored() {
        let start = Instant::now();
        let mut dirs = FullDirs::default();
        let mut update = |full: bool, ms| {
            let full: &[DirId] = if full { &[DirId([1; 16])] } else { &[] };
            !dirs.update(full, start + Duration::from_millis(ms)).is_empty()
        };
        assert!(!update(true, 0) && !update(true, 900) && update(true, 1000));
        assert!(update(false, 1500) && update(false, 5999) && !update(false, 6000));
        assert!(!update(true, 7000), "the delay starts again");
    }
}
