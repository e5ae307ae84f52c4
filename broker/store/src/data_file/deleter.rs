//! Gives the space of removed data files back piece by piece. File systems that tell the device what became free
//! (`discard`) hold up every sync meanwhile: measured, 10 ms for a file of 24 MiB, and under 1 ms for 2 MiB of it.
//!
//! RocksDB removes files whole. So every data file has a second name in `files/`, which keeps the space when RocksDB has
//! removed its own. What the catalogue does not know is to be given back, also after a crash.

use std::collections::HashSet;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::journal::pool::Pool;
use crate::schema::FileId;

/// Bytes that are given back at once.
const PIECE: u64 = 2 << 20;
/// Pause after each of them.
const REST: Duration = Duration::from_millis(10);
/// Whoever needs the thread for something else waits this long at most.
const TURN: Duration = Duration::from_millis(50);
/// How long files that are still read are left alone.
const READ_REST: Duration = Duration::from_millis(500);

/// The files that RocksDB has removed, or will when their last reader is done.
pub(crate) struct Remains {
    dir: PathBuf,
    files: Mutex<Vec<PathBuf>>,
}

impl Remains {
    pub(crate) fn new(dir: PathBuf) -> Remains {
        Remains { dir, files: Mutex::default() }
    }

    fn name(&self, (bucket, file): FileId) -> PathBuf {
        self.dir.join(format!("{}.{file:x}", bucket.name()))
    }

    /// Gives the file at `path`, which RocksDB is about to take, its second name. Where that cannot be, the file goes whole:
    /// on file systems that have no links or do not tell how many there are.
    /// Returns whether the file system has hard links.
    pub(crate) fn keep(&self, file: FileId, path: &Path) -> bool {
        let name = self.name(file);
        self.files.lock().retain(|removed| *removed != name);
        // There is one if a crash undid that the file was taken.
        let _ = fs::remove_file(&name);
        let linked = fs::hard_link(path, &name).is_ok();
        if !fs::metadata(&name).is_ok_and(|m| m.nlink() == 2) {
            tracing::debug!(path = %name.display(), "a data file has no second name");
            let _ = fs::remove_file(name);
        }
        linked
    }

    /// RocksDB has been told to remove the file, or could not take it.
    pub(crate) fn add(&self, file: FileId) {
        self.files.lock().push(self.name(file));
    }

    /// Finds what an earlier use of the store has left: all but `known`.
    pub(crate) fn find(&self, known: impl Iterator<Item = FileId>) -> io::Result<()> {
        let known: HashSet<PathBuf> = known.map(|file| self.name(file)).collect();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if !known.contains(&path) {
                self.files.lock().push(path);
            }
        }
        Ok(())
    }

    /// Gives back what nobody reads any more, slowly unless somebody waits; who waits for something else does so for a
    /// moment only. Returns when to come again, if something is left.
    pub(crate) fn give_back(&self, pool: &Pool) -> Option<Duration> {
        let mut files = std::mem::take(&mut *self.files.lock()).into_iter();
        let begun = Instant::now();
        let mut again = None;
        while let Some(path) = files.next() {
            match shorten(&path, pool) {
                Ok(true) => pool.linger(Instant::now() + REST),
                Ok(false) => {
                    self.files.lock().push(path);
                    again = Some(READ_REST);
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(%error, path = %path.display(), "cannot give back the space of a removed file");
                }
            }
            if pool.is_pressed() && begun.elapsed() > TURN && files.len() > 0 {
                self.files.lock().extend(files);
                return Some(Duration::ZERO);
            }
        }
        again
    }
}

/// Removes a file from its end on; false if it is still read.
fn shorten(path: &Path, pool: &Pool) -> io::Result<bool> {
    let file = OpenOptions::new().write(true).open(path)?;
    let metadata = file.metadata()?;
    if metadata.nlink() > 1 {
        return Ok(false);
    }
    let mut left = metadata.len();
    while left > PIECE {
        left -= PIECE;
        file.set_len(left)?;
        pool.linger(Instant::now() + REST);
    }
    fs::remove_file(path)?;
    Ok(true)
}
