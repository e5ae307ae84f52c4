//! Frees the blocks of deleted data files gradually.
//!
//! RocksDB unlinks whole files. A descriptor that was opened before keeps the blocks allocated, and the file is truncated
//! through it. After a crash the file system frees them itself.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::pacing::{FREE_STEP, Pacing};

/// Further files are freed in one step.
const MAX_FILES: usize = 32;
/// How long deletion may delay other work that waits for the thread.
const MAX_TURN: Duration = Duration::from_millis(50);

/// Holds the files that RocksDB has removed.
#[derive(Default)]
pub(crate) struct FileDeleter {
    files: Mutex<VecDeque<File>>,
}

impl FileDeleter {
    /// `file` must be open for writing.
    pub(crate) fn schedule(&self, file: File) {
        let mut files = self.files.lock();
        if files.len() < MAX_FILES {
            files.push_back(file);
        }
    }

    /// Frees the scheduled files. Stops after [`MAX_TURN`] if a thread is waiting, and returns whether any may remain.
    pub(crate) fn delete_scheduled(&self, pacing: Pacing<'_>) -> bool {
        let begun = Instant::now();
        loop {
            let Some(file) = self.files.lock().pop_front() else { return false };
            if let Err(error) = truncate_gradually(&file, pacing) {
                tracing::debug!(%error, "failed to truncate a deleted data file");
            }

            if pacing.pool.has_waiters() && begun.elapsed() > MAX_TURN {
                return true;
            }
        }
    }
}

fn truncate_gradually(file: &File, pacing: Pacing<'_>) -> io::Result<()> {
    let metadata = file.metadata()?;
    // A backup, or a reader in RocksDB, still has the file.
    if metadata.nlink() > 0 {
        return Ok(());
    }

    let mut left = metadata.len();
    while left > FREE_STEP {
        left -= FREE_STEP;
        file.set_len(left)?;
        pacing.pause();
    }
    Ok(())
}
