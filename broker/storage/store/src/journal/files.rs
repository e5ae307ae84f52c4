//! Creates journal segment files within the disk space that accepted batches leave.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_kv::StoreError;

use super::segment::{FileUsage, SegmentFile};
use crate::disk::aligned::ALIGN;
use crate::disk::format::{self, Format};
use crate::disk::io::{JournalFile, JournalIo, SegmentIo, write_zeroes};
use crate::options::{GROUP_BYTES, LARGE_BATCH, StoreOptions};
use crate::sst::block;

/// A write-once file is this much larger than a segment, for the SST blocks of its last group.
const BLOCK_SLACK: u64 = (GROUP_BYTES / LARGE_BATCH * block::MAX_OVERHEAD).next_multiple_of(ALIGN) as u64;
const WRITE_ONCE_SUFFIX: &str = ".once.seg";

pub(crate) struct SegmentFiles {
    pub dir: PathBuf,
    io: Arc<dyn JournalIo>,
    pub segment_bytes: u64,
    write_once_bytes: u64,
    reserve_bytes: u64,
    deletion_bytes: u64,
    /// See [`SegmentFiles::hold_space`].
    held_bytes: AtomicU64,
    /// Bytes of accepted batches that are not in RocksDB yet. All of them must fit on the disk.
    tail: Arc<AtomicU64>,
    /// The limit for `tail`, from the last measurement of free space.
    tail_limit: AtomicU64,
    next_file: AtomicU64,
    format: Arc<Format>,
}

/// See [`SegmentFiles::hold_space`].
pub(crate) struct SpaceHold<'a>(&'a AtomicU64, u64);

impl Drop for SpaceHold<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl SegmentFiles {
    pub(super) fn new(dir: PathBuf, options: &StoreOptions, format: Arc<Format>, tail: Arc<AtomicU64>) -> Self {
        SegmentFiles {
            dir,
            io: options.io.clone(),
            segment_bytes: options.segment_bytes,
            write_once_bytes: options.write_once_bytes,
            reserve_bytes: options.reserve_bytes,
            deletion_bytes: options.deletion_bytes(),
            held_bytes: AtomicU64::new(0),
            tail,
            tail_limit: AtomicU64::new(u64::MAX),
            next_file: AtomicU64::new(0),
            format,
        }
    }

    /// Classifies a file found at startup, and numbers new files above it.
    pub(super) fn adopt(&self, path: &Path, file: Arc<dyn JournalFile>) -> SegmentFile {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_writable = !name.ends_with(WRITE_ONCE_SUFFIX) && self.fill_holes(&*file);
        let usage = if is_writable { self.usage_of(file.size()) } else { FileUsage::ReadOnly };
        let number = name.split('.').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or(0);
        self.next_file.fetch_max(number + 1, Ordering::Relaxed);
        SegmentFile { path: path.to_owned(), written: file.size(), file, usage, erasures: 0 }
    }

    /// Returns whether no write to the file can fail for lack of space. A sparse copy has holes in place of zeroes.
    fn fill_holes(&self, file: &dyn JournalFile) -> bool {
        let missing = file.unallocated_bytes();
        let has_space = |(_, free)| free >= missing + self.reserve_bytes;
        missing == 0 || (self.io.space(&self.dir).is_ok_and(has_space) && file.allocate().is_ok())
    }

    /// Whether a group of `bytes` fits into a standard-size segment.
    pub(crate) fn fits(&self, bytes: u64) -> bool {
        bytes <= self.segment_bytes
    }

    /// Whether `bytes` more fit into RocksDB, in addition to the batches already accepted.
    pub(crate) fn has_space(&self, bytes: u64) -> bool {
        self.tail.load(Ordering::Relaxed) + bytes <= self.tail_limit.load(Ordering::Relaxed)
    }

    /// Sets the disk space available to current and future tail batches.
    pub(crate) fn set_tail_limit(&self, bytes: u64) {
        self.tail_limit.store(bytes, Ordering::Relaxed);
    }

    /// Accounts for disk space used since the last measurement.
    pub(crate) fn lower_tail_limit(&self, bytes: u64) {
        self.tail_limit.update(Ordering::Relaxed, Ordering::Relaxed, |tail_limit| tail_limit.saturating_sub(bytes));
    }

    /// Keeps new segments from using `bytes` of free space while the guard lives.
    pub(crate) fn hold_space(&self, bytes: u64) -> SpaceHold<'_> {
        self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        SpaceHold(&self.held_bytes, bytes)
    }

    /// May use the reserve, because the store cannot open without a segment.
    pub(super) fn create_first(&self, size: u64) -> io::Result<SegmentFile> {
        self.create(size.min(self.segment_bytes), SegmentIo::Zeroed(&|| ()))
    }

    /// As [`SegmentFiles::create_first`], but leaves the space that deletions need for their rows.
    pub(super) fn create_in_reserve(&self, size: u64) -> io::Result<SegmentFile> {
        if self.io.free_on_device(&self.dir)? < size + self.deletion_bytes {
            return Err(io::Error::from_raw_os_error(libc::ENOSPC));
        }
        self.create_first(size)
    }

    pub(super) fn create_recycled(&self, pause: &dyn Fn()) -> io::Result<SegmentFile> {
        self.create_outside_reserve(self.segment_bytes, 0, SegmentIo::Zeroed(pause))
    }

    /// Leaves space for `segments` more segments and their batches, so that a disk always fills up with recycled ones.
    pub(super) fn create_write_once(&self, segments: usize) -> io::Result<SegmentFile> {
        self.format.raise(format::WRITE_ONCE)?;
        let margin = 2 * segments as u64 * self.write_once_bytes;
        self.create_outside_reserve(self.write_once_bytes + BLOCK_SLACK, margin, SegmentIo::Buffered)
    }

    pub(super) fn create_oversize(&self, bytes: u64) -> Result<SegmentFile, StoreError> {
        let size = bytes.next_multiple_of(ALIGN as u64);
        self.create_outside_reserve(size, 0, SegmentIo::Direct).map_err(|error| {
            let path = self.dir.display().to_string();
            if error.raw_os_error() != Some(libc::ENOSPC) {
                return StoreError::Poisoned { path, what: format!("failed to create a journal segment: {error}") };
            }
            StoreError::Full { path, free: self.io.space(&self.dir).map_or(0, |(_, free)| free), needed: size }
        })
    }

    /// Creates a segment, unless less than the reserve and `margin` bytes would remain.
    fn create_outside_reserve(&self, size: u64, margin: u64, how: SegmentIo<'_>) -> io::Result<SegmentFile> {
        let committed = self.held_bytes.load(Ordering::Relaxed) + self.tail.load(Ordering::Relaxed);
        match self.io.space(&self.dir) {
            Ok((_, free)) if free < size + margin + self.reserve_bytes + committed => {
                return Err(io::Error::from_raw_os_error(libc::ENOSPC));
            }
            _ => self.lower_tail_limit(size),
        }
        self.create(size, how)
    }

    fn create(&self, size: u64, how: SegmentIo<'_>) -> io::Result<SegmentFile> {
        let (suffix, usage) = match how {
            SegmentIo::Buffered => (WRITE_ONCE_SUFFIX, FileUsage::WriteOnce),
            SegmentIo::Direct | SegmentIo::Zeroed(_) => (".seg", self.usage_of(size)),
        };
        let path = self.dir.join(format!("{:08}{suffix}", self.next_file.fetch_add(1, Ordering::Relaxed)));
        let file: Arc<dyn JournalFile> = self.io.create(&path, size, how)?.into();
        Ok(SegmentFile { path, file, usage, written: 0, erasures: 0 })
    }

    fn usage_of(&self, size: u64) -> FileUsage {
        if size == self.segment_bytes { FileUsage::Recycled } else { FileUsage::Single }
    }
}

/// Durably overwrites what was written to a recycled segment. Calls `pause` after each chunk.
pub(super) fn zero(segment: &mut SegmentFile, pause: &dyn Fn()) -> io::Result<()> {
    let len = segment.written.next_multiple_of(ALIGN as u64).min(segment.file.size());
    write_zeroes(len, &|zeroes, position| segment.file.write_at(zeroes, position), pause)?;
    segment.file.sync()?;

    segment.written = 0;
    Ok(())
}

pub(super) fn remove(file: &SegmentFile) {
    if let Err(error) = std::fs::remove_file(&file.path) {
        tracing::warn!(path = %file.path.display(), %error, "failed to remove a journal segment");
    }
}
