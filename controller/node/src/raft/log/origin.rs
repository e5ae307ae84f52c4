//! A file beside the commit mark that detects a copy of the whole data directory.
//!
//! It holds the mark's birth time as text, in nanoseconds since 1970. Copying the mark gives it another one. A snapshot
//! of the volume keeps it, and some file systems have none. An operator then deletes the mark to declare a rollback.
//!
//! A copy onto the existing files, as by `rsync`, can leave the mark in place. So each run also creates a file that holds
//! its own birth time.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;

use super::commit_mark::CommitMark;

#[derive(Clone)]
pub struct Origin {
    mark: PathBuf,
    path: PathBuf,
    run: PathBuf,
    is_copy: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unchanged,
    MayBeRolledBack,
    /// Final.
    Recorded,
}

impl Origin {
    /// Must precede [`CommitMark::open`]: an operator accepts a copy by deleting the mark.
    pub fn read(dir: &Path, can_refetch: bool) -> Origin {
        let mark = CommitMark::path(dir);
        let path = dir.with_extension("origin");
        let run = dir.with_extension("run");
        let was_replaced = has_changed(&mark, &path) || has_changed(&run, &run);
        let is_copy = was_replaced && mark.exists() && can_refetch;
        let state = if was_replaced { State::MayBeRolledBack } else { State::Unchanged };
        Origin { mark, path, run, is_copy, state: Arc::new(Mutex::new(state)) }
    }

    /// Whether this controller must skip leader epochs if it becomes the leader.
    pub fn may_be_rolled_back(&self) -> bool {
        *self.state.lock() == State::MayBeRolledBack
    }

    /// The other voters are copies, and may have continued without this one.
    pub fn suspect_rollback(&self) {
        let mut state = self.state.lock();
        if *state == State::Unchanged {
            *state = State::MayBeRolledBack;
        }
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
        // The lock also keeps two callers from writing the file at once.
        let mut state = self.state.lock();
        if std::mem::replace(&mut *state, State::Recorded) == State::Recorded {
            return;
        }

        self.record_mark();
        if let Err(error) = self.record_run() {
            let removed = std::fs::remove_file(&self.run);
            tracing::info!(%error, ?removed, path = %self.run.display(), "failed to record the metadata log's origin");
        }
    }

    fn record_run(&self) -> std::io::Result<()> {
        let new = self.run.with_extension("run-new");
        let mut file = File::create(&new)?;
        write!(file, "{}", birth_time(&new).unwrap_or(0))?;
        std::fs::rename(new, &self.run)
    }

    fn record_mark(&self) {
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

/// Whether `file` no longer has the birth time that `record` holds.
fn has_changed(file: &Path, record: &Path) -> bool {
    let recorded = std::fs::read_to_string(record).ok().and_then(|text| text.parse::<u128>().ok());
    recorded.is_some() && recorded != birth_time(file)
}

/// 0 on a file system without birth times.
fn birth_time(path: &Path) -> Option<u128> {
    let created = std::fs::metadata(path).ok()?.created().unwrap_or(UNIX_EPOCH);
    Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos())
}
