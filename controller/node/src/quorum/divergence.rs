//! Detects a leader whose log contradicts an entry that this controller has applied. Raft assumes that this cannot
//! happen, and would continue with different metadata. It does happen if a restored snapshot has elected that leader.

use std::fs::OpenOptions;
use std::io::Write;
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
    // Several requests can detect the divergence, and the first one ends the process. A later one must not truncate its mark.
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path(dir))?;
    file.write_all(&id.0)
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
    fn a_mark_holds_while_it_is_repeated() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().join("log");
        let id = DirId([7; 16]);
        mark(&dir, DirId([8; 16])).unwrap();
        mark(&dir, id).unwrap();

        std::thread::scope(|scope| {
            let marking = scope.spawn(|| (0..2_000).try_for_each(|_| mark(&dir, id)).unwrap());
            while !marking.is_finished() {
                assert!(is_marked(&dir, id));
            }
        });
    }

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
