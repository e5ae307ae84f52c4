//! The data directory's lock, format version and marker files.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

use millrace_kv::{StoreError, corrupt, refused};
use rustix::fs::{FlockOperation, flock};

/// A file beside `db` that makes the next open verify all of `meta` and `rows`.
pub(crate) const VERIFY_MARK: &str = "VERIFY";
pub(crate) const SNAPSHOT_DIR: &str = "snapshot";

/// The format of a new store.
const FIRST_FORMAT: u32 = 1;
/// The format of a store that may have write-once segments. Newer formats are refused.
const FORMAT: u32 = 2;
const FORMAT_PREFIX: &str = "millrace-store ";

/// Keeps the directory locked until dropped.
pub(crate) struct Directory {
    /// The kernel releases the `flock` with the descriptor, however the process exits.
    _lock: File,
    /// Whether the last run ended with [`write_clean_marker`].
    pub clean: bool,
}

fn unwritable(path: &Path, error: &io::Error) -> StoreError {
    refused(
        path,
        format!("cannot be written ({error}); grant the broker's user write permission, or choose another directory"),
    )
}

/// Creates the directory if needed, locks it and checks its format.
pub(crate) fn claim(path: &Path) -> Result<Directory, StoreError> {
    let unwritable = |error: io::Error| unwritable(path, &error);
    std::fs::create_dir_all(path).map_err(unwritable)?;
    let lock_path = path.join("LOCK");
    let lock = OpenOptions::new().create(true).truncate(false).write(true).open(lock_path).map_err(unwritable)?;
    lock_directory(path, &lock)?;
    check_format(path)?;
    Ok(Directory { _lock: lock, clean: path.join("CLEAN").exists() })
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
pub(crate) fn prepare(path: &Path) -> Result<(), StoreError> {
    let prepare = || {
        for sub in ["journal", "ingest", "db", "files"] {
            std::fs::create_dir_all(path.join(sub))?;
        }
        if !path.join("FORMAT").exists() {
            write_format(path, FIRST_FORMAT)?;
        }

        for mark in [path.join("CLEAN"), path.join(VERIFY_MARK)] {
            if mark.exists() {
                std::fs::remove_file(mark)?;
            }
        }
        if path.join(SNAPSHOT_DIR).exists() {
            std::fs::remove_dir_all(path.join(SNAPSHOT_DIR))?;
        }
        std::fs::read_dir(path.join("ingest"))?.flatten().try_for_each(|leftover| std::fs::remove_file(leftover.path()))
    };

    prepare().map_err(|error| unwritable(path, &error))
}

pub(crate) fn check_format(path: &Path) -> Result<(), StoreError> {
    let file = path.join("FORMAT");
    match std::fs::read(&file) {
        Ok(text) => match String::from_utf8_lossy(&text)
            .trim()
            .strip_prefix(FORMAT_PREFIX)
            .and_then(|n| n.parse::<u32>().ok())
        {
            Some(FIRST_FORMAT..=FORMAT) => Ok(()),
            Some(n) if n > FORMAT => Err(refused(
                &file,
                format!("the data has format {n}, this version reads up to {FORMAT}; use a newer version of Millrace"),
            )),
            // Only a store that was used has a journal beside this file.
            _ if path.join("journal").is_dir() => Err(corrupt(&file, "the file is damaged")),
            _ => Err(refused(&file, "unknown format; check that this is a Millrace data directory")),
        },
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(unwritable(path, &e)),
    }
}

/// Makes releases that cannot replay write-once segments refuse the store.
pub(crate) fn raise_format(path: &Path) -> io::Result<()> {
    write_format(path, FORMAT)
}

fn write_format(path: &Path, format: u32) -> io::Result<()> {
    millrace_files::replace(&path.join("FORMAT"), format!("{FORMAT_PREFIX}{format}\n"))
}

/// Writes the marker files of a cleanly closed store into a snapshot of `store`.
pub(crate) fn mark_snapshot(store: &Path, snapshot: &Path) -> io::Result<()> {
    millrace_files::replace(&snapshot.join("FORMAT"), std::fs::read_to_string(store.join("FORMAT"))?)?;
    write_clean_marker(snapshot)
}

/// Records a clean shutdown.
pub(crate) fn write_clean_marker(path: &Path) -> io::Result<()> {
    millrace_files::replace(&path.join("CLEAN"), "")
}
