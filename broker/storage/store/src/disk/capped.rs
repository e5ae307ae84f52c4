//! Makes a directory look like a volume of a fixed size, so that the store treats the limit as it treats a full disk.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

use super::io::{DiskIo, JournalFile, JournalIo, STAT_BLOCK, SegmentIo};

/// No store writes faster. A measurement is reused until the remaining space could have been filled at this rate.
const MAX_BYTES_PER_SECOND: f64 = 4e9;
const MAX_AGE: Duration = Duration::from_secs(10);
/// A measurement is also reused for this multiple of its CPU time, which bounds the cost of measuring. On a busy host,
/// its elapsed time would keep it for seconds, and appends would fill the reserve meanwhile.
const MIN_AGE_FACTOR: u32 = 20;

/// [`DiskIo`] for a store below `root`, whose files may take `max_bytes` in total.
pub struct CappedIo {
    root: PathBuf,
    max_bytes: u64,
    /// The bytes left, and when that measurement expires.
    left: Mutex<(u64, Instant)>,
}

impl CappedIo {
    pub fn new(root: PathBuf, max_bytes: u64) -> CappedIo {
        CappedIo { root, max_bytes, left: Mutex::new((0, Instant::now())) }
    }

    /// Calls `used_bytes` if the last measurement has expired.
    fn left(&self, used_bytes: impl FnOnce(&Path) -> u64) -> u64 {
        let mut left = self.left.lock();
        let start = Instant::now();
        if start >= left.1 {
            let cpu_before = thread_cpu_time();
            let bytes = self.max_bytes.saturating_sub(used_bytes(&self.root));
            let cost = thread_cpu_time().saturating_sub(cpu_before);

            let age = Duration::from_secs_f64(bytes as f64 / MAX_BYTES_PER_SECOND).min(MAX_AGE);
            *left = (bytes, start + age.max(cost * MIN_AGE_FACTOR));
        }
        left.0
    }
}

impl JournalIo for CappedIo {
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>> {
        DiskIo.create(path, size, how)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        DiskIo.open(path)
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        let (total, free) = DiskIo.space(path)?;
        Ok((total.min(self.max_bytes), free.min(self.left(used_bytes))))
    }

    fn free_on_device(&self, path: &Path) -> io::Result<u64> {
        DiskIo.free_on_device(path)
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Skips holes, and files that disappear meanwhile. The hard links of a backup's snapshot share their file's size.
fn used_bytes(dir: &Path) -> u64 {
    fs::read_dir(dir).into_iter().flatten().flatten().map(entry_bytes).sum()
}

fn entry_bytes(entry: fs::DirEntry) -> u64 {
    match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used_bytes(&entry.path()),
        Ok(metadata) => metadata.len().min(metadata.blocks() * STAT_BLOCK) / metadata.nlink().max(1),
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_that_had_to_wait_is_not_reused_for_longer() {
        let io = CappedIo::new(PathBuf::new(), 100);
        let delayed = io.left(|_| {
            std::thread::sleep(Duration::from_secs(1));
            10
        });

        assert_eq!([delayed, io.left(|_| 70)], [90, 30]);
    }
}
