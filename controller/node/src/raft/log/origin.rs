//! A file beside the commit mark that detects a copy of the whole data directory.
//!
//! It holds the mark's birth time as text, in nanoseconds since 1970. Copying the mark gives it another one. A snapshot
//! of the volume keeps it, and some file systems have none.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::commit_mark::CommitMark;

#[derive(Clone)]
pub struct Origin {
    mark: PathBuf,
    path: PathBuf,
    is_copy: bool,
    was_replaced: bool,
}

impl Origin {
    /// Must precede [`CommitMark::open`]: an operator accepts a copy by deleting the mark.
    pub fn read(dir: &Path, can_refetch: bool) -> Origin {
        let mark = CommitMark::path(dir);
        let path = dir.with_extension("origin");
        let recorded = std::fs::read_to_string(&path).ok().and_then(|text| text.parse::<u128>().ok());
        let actual = birth_time(&mark);
        let was_replaced = recorded.is_some() && recorded != actual;
        let is_copy = was_replaced && actual.is_some() && can_refetch;
        Origin { mark, path, is_copy, was_replaced }
    }

    /// Whether the files are a copy, accepted or not.
    pub fn was_replaced(&self) -> bool {
        self.was_replaced
    }

    /// Whether the files are a copy that must wait for the other voters.
    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    pub fn mark_path(&self) -> &Path {
        &self.mark
    }

    /// Makes the present files the original. After a failure, the next start may miss a copy.
    pub fn record(&self) {
        let born = birth_time(&self.mark).map(|born| born.to_string());
        if born == std::fs::read_to_string(&self.path).ok() {
            return;
        }

        let written = born.is_some_and(|born| millrace_files::replace(&self.path, born).is_ok());
        if !written {
            // With an outdated file, every start would count as a rollback.
            let removed = std::fs::remove_file(&self.path);
            tracing::info!(?removed, path = %self.path.display(), "failed to record the metadata log's origin");
        }
    }
}

fn birth_time(path: &Path) -> Option<u128> {
    let created = std::fs::metadata(path).ok()?.created().ok()?;
    Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}
