//! Detects a leader whose log contradicts an entry that this controller has applied. Raft assumes that this cannot
//! happen, and would continue with different metadata. It does happen if a restored snapshot has elected that leader.

use std::path::{Path, PathBuf};

use millrace_metadata::DirId;

use crate::quorum::vote_gate::Position;

/// Whether a log with the entry `theirs` cannot have the entry `applied`. Terms never decrease along a log.
pub fn contradicts(theirs: Position, applied: Position) -> bool {
    let (term, index) = theirs;
    let (applied_term, applied_index) = applied;
    let is_applied = applied_term > 0;
    is_applied && ((index <= applied_index && term > applied_term) || (index >= applied_index && term < applied_term))
}

/// Makes the next start treat the log with this directory id as damaged.
pub fn mark(dir: &Path, id: DirId) -> std::io::Result<()> {
    std::fs::write(path(dir), id.0)
}

pub fn is_marked(dir: &Path, id: DirId) -> bool {
    std::fs::read(path(dir)).is_ok_and(|bytes| bytes == id.0)
}

fn path(dir: &Path) -> PathBuf {
    dir.with_extension("diverged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_impossible_order_of_terms_is_a_contradiction() {
        for theirs in [(2, 9), (3, 9), (3, 10), (3, 11), (4, 11)] {
            assert!(!contradicts(theirs, (3, 10)), "{theirs:?}");
        }
        for theirs in [(4, 9), (4, 10), (2, 10), (2, 11)] {
            assert!(contradicts(theirs, (3, 10)), "{theirs:?}");
        }
        assert!(!contradicts((1, 0), (0, 0)));
    }
}
