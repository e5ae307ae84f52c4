//! The data directory's lock and marker files.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;

use millrace_kv::{StoreError, refused};
use rustix::fs::{FlockOperation, flock};

use super::format::{self, FORMAT_FILE, Format};

/// A file beside `db` that makes the next open verify all of `meta` and `rows`.
pub(crate) const VERIFY_MARK: &str = "VERIFY";
pub(crate) const SNAPSHOT_DIR: &str = "snapshot";
/// Release 0.2.0 keeps a second hard link to each data file here.
pub(crate) const LINKS_DIR: &str = "files";

/// Keeps the directory locked until dropped.
pub(crate) struct Directory {
    /// The kernel releases the `flock` with the descriptor, however the process exits.
    _lock: File,
    /// Whether the last run ended with [`write_clean_marker`].
    pub clean: bool,
    pub format: Arc<Format>,
}

fn unwritable(path: &Path, error: &io::Error) -> StoreError {
    refused(
        path,
        format!("cannot be written ({error}); grant the broker's user write permission, or choose another directory"),
    )
}

/// Creates the directory if needed, locks it and checks its format.
pub(crate) fn claim(path: &Path) -> Result<Directory, StoreError> {
    std::fs::create_dir_all(path).map_err(|error| unwritable(path, &error))?;
    let lock_path = path.join("LOCK");
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(lock_path)
        .map_err(|error| unwritable(path, &error))?;
    lock_directory(path, &lock)?;

    let format = Arc::new(Format::new(path, format::read(path)?));
    Ok(Directory { _lock: lock, clean: path.join("CLEAN").exists(), format })
}

/// Locks an existing directory against brokers without changing it.
pub(crate) fn claim_read_only(path: &Path) -> Result<Option<File>, StoreError> {
    let lock = File::open(path.join("LOCK")).ok();
    if let Some(lock) = &lock {
        lock_directory(path, lock)?;
    }
    Ok(lock)
}

fn lock_directory(path: &Path, lock: &File) -> Result<(), StoreError> {
    flock(lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| refused(path, "is in use by another process; stop it, or choose another directory"))
}

/// Prepares a claimed directory for writing, and removes the clean-shutdown marker.
pub(crate) fn prepare(path: &Path, format: &Format) -> Result<(), StoreError> {
    prepare_files(path, format).map_err(|error| unwritable(path, &error))
}

fn prepare_files(path: &Path, format: &Format) -> io::Result<()> {
    for sub in ["journal", "ingest", "db"] {
        std::fs::create_dir_all(path.join(sub))?;
    }
    format.raise(format::FIRST)?;

    for mark in [path.join("CLEAN"), path.join(VERIFY_MARK)] {
        if mark.exists() {
            std::fs::remove_file(mark)?;
        }
    }
    for links in [path.join(SNAPSHOT_DIR), path.join(LINKS_DIR)] {
        if links.exists() {
            std::fs::remove_dir_all(links)?;
        }
    }
    std::fs::read_dir(path.join("ingest"))?.flatten().try_for_each(|leftover| std::fs::remove_file(leftover.path()))
}

/// Writes the marker files of a cleanly closed store into a snapshot of `store`.
pub(crate) fn mark_snapshot(store: &Path, snapshot: &Path) -> io::Result<()> {
    millrace_files::replace(&snapshot.join(FORMAT_FILE), std::fs::read_to_string(store.join(FORMAT_FILE))?)?;
    write_clean_marker(snapshot)
}

/// Records a clean shutdown.
pub(crate) fn write_clean_marker(path: &Path) -> io::Result<()> {
    millrace_files::replace(&path.join("CLEAN"), "")
}
