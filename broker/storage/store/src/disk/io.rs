//! Journal file I/O, behind a trait so that tests can inject faults.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::aligned::{ALIGN, AlignedBuf};

/// Bytes per write when zeroing a segment.
const ZERO_CHUNK: usize = 256 << 10;
/// The unit of `st_blocks`, in bytes.
pub(super) const STAT_BLOCK: u64 = 512;

/// How a new segment is prepared and written.
#[derive(Clone, Copy)]
pub enum SegmentIo<'a> {
    /// Direct I/O.
    Direct,
    /// Direct I/O over zeroes, so that syncs write no file system metadata. Calls the function after each chunk of zeroes.
    Zeroed(&'a dyn Fn()),
    /// Through the page cache, where the data stays for readers.
    Buffered,
}

/// Creates and opens segment files.
pub trait JournalIo: Send + Sync {
    /// Durably creates and allocates a file of `size` bytes.
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>>;
    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>>;
    /// Total and available bytes of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<(u64, u64)>;
    /// The available bytes, regardless of a configured limit.
    fn free_on_device(&self, path: &Path) -> io::Result<u64> {
        Ok(self.space(path)?.1)
    }
}

/// One segment. Buffers and positions are aligned to [`ALIGN`].
pub trait JournalFile: Send + Sync {
    fn size(&self) -> u64;
    /// The part of the size that has no disk space.
    fn unallocated_bytes(&self) -> u64 {
        0
    }
    /// Gives that part disk space, if the file system can. The contents stay.
    fn allocate(&self) -> io::Result<()> {
        Ok(())
    }
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    /// Writes `parts` back to back into a [`SegmentIo::Buffered`] file. Nothing needs to be aligned.
    fn write_parts_at(&self, parts: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.write_at(&parts.iter().map(|part| &**part).collect::<Vec<_>>().concat(), position)
    }
    /// Starts to write buffered bytes to the device, without waiting for it.
    fn start_writeback(&self, _bytes: Range<u64>) {}
    /// Fills `bytes`, or stops at the end of the file.
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize>;
    /// Blocks until every write is on the device.
    fn sync(&self) -> io::Result<()>;
}

/// Direct I/O, or buffered I/O where the file system rejects it (tmpfs, some network file systems).
pub struct DiskIo;

struct DiskFile {
    file: File,
    size: u64,
}

fn open_file(path: &Path, create: bool) -> io::Result<(File, bool)> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(create);
    match options.clone().custom_flags(libc::O_DIRECT).open(path) {
        Ok(file) => Ok((file, true)),
        Err(e) if Errno::from_io_error(&e) == Some(Errno::INVAL) => {
            // The refused open may have created the file.
            options.create_new(false).create(create);
            Ok((options.open(path)?, false))
        }
        Err(e) => Err(e),
    }
}

/// Returns false if the file system cannot reserve space.
fn try_allocate(file: &File, size: u64) -> io::Result<bool> {
    // Not posix_fallocate: its fallback writes single bytes, which direct I/O rejects.
    match fallocate(file, FallocateFlags::empty(), 0, size) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Passes `len` zeroes to `write` in chunks, each with its position, and calls `pause` after each.
pub(crate) fn write_zeroes(len: u64, write: &dyn Fn(&[u8], u64) -> io::Result<()>, pause: &dyn Fn()) -> io::Result<()> {
    let zeroes = AlignedBuf::new(ZERO_CHUNK);
    for position in (0..len).step_by(ZERO_CHUNK) {
        write(&zeroes.as_slice()[..ZERO_CHUNK.min((len - position) as usize)], position)?;
        pause();
    }
    Ok(())
}

impl JournalIo for DiskIo {
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>> {
        let created = (|| {
            let (file, direct) = match how {
                SegmentIo::Direct | SegmentIo::Zeroed(_) => open_file(path, true)?,
                SegmentIo::Buffered => (File::create_new(path)?, false),
            };
            let pause = if let SegmentIo::Zeroed(pause) = how { Some(pause) } else { None };

            let allocated = try_allocate(&file, size)?;
            if !allocated && matches!(how, SegmentIo::Buffered) {
                // Without allocated space, a full disk would fail a journal write.
                return Err(io::ErrorKind::Unsupported.into());
            }

            if !allocated || (direct && pause.is_some()) {
                write_zeroes(size, &|zeroes, position| file.write_all_at(zeroes, position), pause.unwrap_or(&|| ()))?;
            }

            file.sync_all()?;
            if let Some(parent) = path.parent() {
                File::open(parent)?.sync_all()?;
            }
            Ok(Box::new(DiskFile { file, size }) as Box<dyn JournalFile>)
        })();

        if created.is_err() {
            // Frees the partial file's space. The caller gets the original error.
            let _ = std::fs::remove_file(path);
        }
        created
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        DiskFile::of(open_file(path, false)?.0)
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        millrace_kv::rocks::disk_space(path)
    }
}

/// Opens segments for reading only.
pub(crate) struct ReadOnlyIo;

impl JournalIo for ReadOnlyIo {
    fn create(&self, _: &Path, _: u64, _: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        DiskFile::of(File::open(path)?)
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        DiskIo.space(path)
    }
}

impl DiskFile {
    fn of(file: File) -> io::Result<Box<dyn JournalFile>> {
        let size = file.metadata()?.len() / ALIGN as u64 * ALIGN as u64;
        Ok(Box::new(DiskFile { file, size }))
    }
}

impl JournalFile for DiskFile {
    fn size(&self) -> u64 {
        self.size
    }

    fn unallocated_bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |file| self.size.saturating_sub(file.blocks() * STAT_BLOCK))
    }

    fn allocate(&self) -> io::Result<()> {
        try_allocate(&self.file, self.size).map(drop)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, position)
    }

    fn write_parts_at(&self, mut parts: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        while !parts.is_empty() {
            let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(&self.file, parts, position))?;
            IoSlice::advance_slices(&mut parts, written);
            if written == 0 && !parts.is_empty() {
                return Err(io::ErrorKind::WriteZero.into());
            }
            position += written as u64;
        }
        Ok(())
    }

    fn start_writeback(&self, bytes: Range<u64>) {
        sync_range(&self.file, bytes, libc::SYNC_FILE_RANGE_WRITE);
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < bytes.len() {
            match self.file.read_at(&mut bytes[done..], position + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Calls `sync_file_range`. Errors are ignored, so `flags` may wait only if the file is synced through another descriptor.
pub(crate) fn sync_range(file: &File, bytes: Range<u64>, flags: libc::c_uint) {
    let from = bytes.start as libc::off64_t;
    let len = (bytes.end - bytes.start) as libc::off64_t;
    // SAFETY: the descriptor is open.
    let _ = unsafe { libc::sync_file_range(file.as_raw_fd(), from, len, flags) };
}
