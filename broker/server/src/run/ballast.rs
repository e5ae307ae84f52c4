//! A file that reserves disk space, so that a node can start and delete topics after the disk has filled up.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_tasks::blocking;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

const FILE: &str = "ballast";
const BYTES: u64 = 32 << 20;
/// The file is created only while this much is free.
const MIN_FREE_BYTES: u64 = 3 * BYTES;
/// The unit of `st_blocks`, in bytes.
const STAT_BLOCK: u64 = 512;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub fn free_bytes(dir: &Path) -> std::io::Result<u64> {
    Ok(statvfs(dir).map(|volume| volume.f_bavail.saturating_mul(volume.f_frsize))?)
}

/// Only a start releases it. A running node would lose the space to whatever filled the disk.
pub fn release(dir: &Path) {
    let bytes = allocated_bytes(&dir.join(FILE));
    if fs::remove_file(dir.join(FILE)).is_ok() {
        // Some file systems return the space with their next commit.
        drop(File::open(dir).and_then(|dir| dir.sync_all()));
        tracing::warn!(dir = %dir.display(), "the disk is full; released {bytes} reserved bytes to start");
    }
}

/// Creates the file in each directory as soon as enough space is free. Runs until dropped.
pub async fn keep(mut dirs: Vec<PathBuf>) {
    while !dirs.is_empty() {
        dirs = blocking(|| dirs.into_iter().filter(|dir| !create(dir)).collect()).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// False if it is worth trying again.
fn create(dir: &Path) -> bool {
    let path = dir.join(FILE);
    if allocated_bytes(&path) >= BYTES {
        return true;
    }
    let allocate = |file| fallocate(file, FallocateFlags::empty(), 0, BYTES);
    free_bytes(dir).is_ok_and(|free| free >= MIN_FREE_BYTES)
        && File::create(path).is_ok_and(|file| allocate(file) != Err(rustix::io::Errno::NOSPC))
}

/// A sparse copy has the length without the space.
fn allocated_bytes(path: &Path) -> u64 {
    path.metadata().map_or(0, |file| file.blocks() * STAT_BLOCK)
}
