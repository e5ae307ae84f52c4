//! A file beside the commit mark that detects a copy of the whole data directory.
//!
//! It holds the mark's birth time as text, in nanoseconds since 1970. Copying the mark gives it another one. A snapshot
//! of the volume keeps it, and some file systems have none.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::commit_mark::CommitMark;

pub struct Origin {
    mark: PathBuf,
    path: PathBuf,
    is_copy: bool,
}

impl Origin {
    /// Must precede [`CommitMark::open`]: an operator accepts a copy by deleting the mark.
    pub fn read(dir: &Path) -> Origin {
        let mark = CommitMark::path(dir);
        let path = dir.with_extension("origin");
        let recorded = std::fs::read_to_string(&path).ok().and_then(|text| text.parse::<u128>().ok());
        let is_copy = recorded.zip(birth_time(&mark)).is_some_and(|(recorded, actual)| recorded != actual);
        Origin { mark, path, is_copy }
    }

    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    pub fn mark_path(&self) -> &Path {
        &self.mark
    }

    /// Makes the present files the original. After a failure, the next start may only wait longer or miss a copy.
    pub fn record(&self) {
        if let Some(born) = birth_time(&self.mark)
            && let Err(error) = std::fs::write(&self.path, born.to_string())
        {
            tracing::info!(%error, path = %self.path.display(), "failed to record the metadata log's origin");
        }
    }
}

fn birth_time(path: &Path) -> Option<u128> {
    let created = std::fs::metadata(path).ok()?.created().ok()?;
    Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}
