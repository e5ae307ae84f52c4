//! Journal file I/O, behind a trait so that tests can inject faults.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::aligned::{ALIGN, AlignedBuf};

/// Bytes per write when zeroing a new segment.
const ZERO_CHUNK: usize = 256 << 10;

/// Creates and opens segment files.
pub trait JournalIo: Send + Sync {
    /// Durably creates and allocates a file of `size` bytes. With `pause`, also zeroes it, so that later syncs write no
    /// file system metadata, and calls `pause` after each chunk.
    fn create(&self, path: &Path, size: u64, pause: Option<&dyn Fn()>) -> io::Result<Box<dyn JournalFile>>;
    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>>;
    /// Total and available bytes of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<(u64, u64)>;
}

/// One segment. Buffers and positions are aligned to [`ALIGN`].
pub trait JournalFile: Send + Sync {
    fn size(&self) -> u64;
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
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

impl JournalIo for DiskIo {
    fn create(&self, path: &Path, size: u64, pause: Option<&dyn Fn()>) -> io::Result<Box<dyn JournalFile>> {
        let created = (|| {
            let (file, direct) = open_file(path, true)?;
            // Not posix_fallocate: its fallback writes single bytes, which direct I/O rejects.
            let allocated = match fallocate(&file, FallocateFlags::empty(), 0, size) {
                Ok(()) => true,
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => false,
                Err(error) => return Err(error.into()),
            };
            if !allocated || (direct && pause.is_some()) {
                let zeroes = AlignedBuf::new(ZERO_CHUNK.min(size as usize));
                let mut at = 0;
                while at < size {
                    let n = (size - at).min(zeroes.len() as u64) as usize;
                    file.write_all_at(&zeroes.as_slice()[..n], at)?;
                    at += n as u64;
                    pause.inspect(|pause| pause());
                }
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
    fn create(&self, _: &Path, _: u64, _: Option<&dyn Fn()>) -> io::Result<Box<dyn JournalFile>> {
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

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, position)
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
