//! Deletes data files gradually. A file system mounted with `discard` stalls every sync while it frees blocks:
//! measured, 10 ms for a 24 MiB file and under 1 ms for 2 MiB.
//!
//! RocksDB unlinks whole files, so each data file has a hard link in `files/` that keeps its blocks allocated
//! afterwards. A link that the catalogue does not list is deleted, also after a crash.

use std::collections::HashSet;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::journal::pool::Pool;
use crate::schema::FileId;

/// Bytes freed per step.
const STEP_BYTES: u64 = 2 << 20;
/// The pause after each step.
const STEP_PAUSE: Duration = Duration::from_millis(10);
/// How long deletion may delay other work that waits for the thread.
const MAX_TURN: Duration = Duration::from_millis(50);
/// When to retry a file that is still being read.
const BUSY_RETRY: Duration = Duration::from_millis(500);

/// Holds the files that RocksDB has unlinked, or will unlink after their last reader.
pub(crate) struct FileDeleter {
    dir: PathBuf,
    files: Mutex<Vec<PathBuf>>,
}

impl FileDeleter {
    pub(crate) fn new(dir: PathBuf) -> FileDeleter {
        FileDeleter { dir, files: Mutex::default() }
    }

    fn name(&self, (bucket, file): FileId) -> PathBuf {
        self.dir.join(format!("{}.{file:x}", bucket.name()))
    }

    /// Hard-links the file at `path` before RocksDB ingests it. If the file system has no hard links or no link counts,
    /// the file will be deleted in one step. Returns whether the file system has hard links.
    pub(crate) fn link(&self, file: FileId, path: &Path) -> bool {
        let name = self.name(file);
        self.files.lock().retain(|removed| *removed != name);
        // A link exists already if a crash undid the ingestion.
        let _ = fs::remove_file(&name);
        let linked = fs::hard_link(path, &name).is_ok();
        if !fs::metadata(&name).is_ok_and(|m| m.nlink() >= 2) {
            tracing::debug!(path = %name.display(), "failed to hard-link a data file");
            let _ = fs::remove_file(name);
        }
        linked
    }

    /// Schedules a file that RocksDB is removing or failed to ingest.
    pub(crate) fn schedule(&self, file: FileId) {
        self.files.lock().push(self.name(file));
    }

    /// Schedules the links left by an earlier run: all but `known`.
    pub(crate) fn schedule_orphans(&self, known: impl Iterator<Item = FileId>) -> io::Result<()> {
        let known: HashSet<PathBuf> = known.map(|file| self.name(file)).collect();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if !known.contains(&path) {
                self.files.lock().push(path);
            }
        }
        Ok(())
    }

    /// Deletes the files that have no readers. It is throttled unless a thread is waiting, and then returns after
    /// [`MAX_TURN`]. Returns when to call again, if files remain.
    pub(crate) fn delete_scheduled(&self, pool: &Pool) -> Option<Duration> {
        let mut files = std::mem::take(&mut *self.files.lock()).into_iter();
        let begun = Instant::now();
        let mut retry_after = None;
        while let Some(path) = files.next() {
            match delete_gradually(&path, pool) {
                Ok(true) => pool.throttle(Instant::now() + STEP_PAUSE),
                Ok(false) => {
                    self.files.lock().push(path);
                    retry_after = Some(BUSY_RETRY);
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(%error, path = %path.display(), "failed to delete a data file");
                }
            }

            if pool.has_waiters() && begun.elapsed() > MAX_TURN && files.len() > 0 {
                self.files.lock().extend(files);
                return Some(Duration::ZERO);
            }
        }

        retry_after
    }
}

/// Truncates a file step by step, then unlinks it. Returns false if RocksDB still has it.
fn delete_gradually(path: &Path, pool: &Pool) -> io::Result<bool> {
    let file = OpenOptions::new().write(true).open(path)?;
    let metadata = file.metadata()?;
    if metadata.nlink() > 1 {
        return Ok(false);
    }

    let mut left = metadata.len();
    while left > STEP_BYTES {
        left -= STEP_BYTES;
        file.set_len(left)?;
        pool.throttle(Instant::now() + STEP_PAUSE);
    }

    fs::remove_file(path)?;
    Ok(true)
}
