//! Fault injection for journal I/O, used by this crate's tests and those of its dependents.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::disk::aligned::ALIGN;
use crate::disk::io::{DiskIo, JournalFile, JournalIo, SegmentIo};

/// The faults to inject, shared by all files of a [`FaultyIo`].
#[derive(Default)]
pub struct Faults {
    /// How many more writes succeed; unlimited if negative.
    writes_left: AtomicI64,
    syncs_left: AtomicI64,
    /// A failing write leaves this many of its bytes on the disk (rounded down to blocks).
    torn_bytes: AtomicU64,
    full: AtomicBool,
    writes: AtomicU64,
    syncs: AtomicU64,
    sync_delay: Mutex<Duration>,
    held: Mutex<bool>,
    released: Condvar,
}

impl Faults {
    /// Blocks journal writes until called with false.
    pub fn hold_writes(&self, held: bool) {
        *self.held.lock() = held;
        self.released.notify_all();
    }

    /// Lets `n` more writes succeed, then fails all. The first `torn_bytes` of the first failed write reach the disk.
    pub fn fail_writes_after(&self, n: u32, torn_bytes: u64) {
        self.torn_bytes.store(torn_bytes, Ordering::SeqCst);
        self.writes_left.store(i64::from(n), Ordering::SeqCst);
    }

    /// Lets `n` more syncs succeed, then fails all.
    pub fn fail_syncs_after(&self, n: u32) {
        self.syncs_left.store(i64::from(n), Ordering::SeqCst);
    }

    /// Makes each sync take this much longer.
    pub fn delay_syncs(&self, delay: Duration) {
        *self.sync_delay.lock() = delay;
    }

    /// Reports no free space, and fails segment creation.
    pub fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::SeqCst);
    }

    /// Stops failing writes, syncs and segment creation.
    pub fn clear(&self) {
        self.writes_left.store(-1, Ordering::SeqCst);
        self.syncs_left.store(-1, Ordering::SeqCst);
        self.full.store(false, Ordering::SeqCst);
    }

    /// The number of writes that have started.
    pub fn writes(&self) -> u64 {
        self.writes.load(Ordering::SeqCst)
    }

    /// The number of successful syncs.
    pub fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::SeqCst)
    }
}

fn spend(left: &AtomicI64) -> bool {
    left.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| (n > 0).then_some(n - 1)).is_ok()
        || left.load(Ordering::SeqCst) < 0
}

/// [`DiskIo`] with injected [`Faults`].
#[derive(Clone)]
pub struct FaultyIo {
    pub faults: Arc<Faults>,
}

impl FaultyIo {
    pub fn new() -> Self {
        let faults = Faults::default();
        faults.clear();
        FaultyIo { faults: Arc::new(faults) }
    }
}

impl Default for FaultyIo {
    fn default() -> Self {
        Self::new()
    }
}

struct FaultyFile {
    file: Box<dyn JournalFile>,
    faults: Arc<Faults>,
}

impl JournalIo for FaultyIo {
    fn create(&self, path: &Path, size: u64, how: SegmentIo<'_>) -> io::Result<Box<dyn JournalFile>> {
        if self.faults.full.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(libc::ENOSPC));
        }
        let file = DiskIo.create(path, size, how)?;
        Ok(Box::new(FaultyFile { file, faults: self.faults.clone() }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn JournalFile>> {
        Ok(Box::new(FaultyFile { file: DiskIo.open(path)?, faults: self.faults.clone() }))
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        let (total, free) = DiskIo.space(path)?;
        Ok((total, if self.faults.full.load(Ordering::SeqCst) { 0 } else { free }))
    }
}

impl JournalFile for FaultyFile {
    fn size(&self) -> u64 {
        self.file.size()
    }

    fn unallocated_bytes(&self) -> u64 {
        self.file.unallocated_bytes()
    }

    fn allocate(&self) -> io::Result<()> {
        self.file.allocate()
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.faults.writes.fetch_add(1, Ordering::SeqCst);
        self.faults.released.wait_while(&mut self.faults.held.lock(), |held| *held);
        if spend(&self.faults.writes_left) {
            return self.file.write_at(bytes, position);
        }
        let torn = self.faults.torn_bytes.swap(0, Ordering::SeqCst) as usize / ALIGN * ALIGN;
        self.file.write_at(&bytes[..torn.min(bytes.len())], position)?;
        Err(io::Error::from_raw_os_error(libc::EIO))
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(bytes, position)
    }

    fn sync(&self) -> io::Result<()> {
        if !spend(&self.faults.syncs_left) {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }

        let delay = *self.faults.sync_delay.lock();
        std::thread::sleep(delay);
        self.file.sync()?;
        self.faults.syncs.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}
