//! The pool of journal segment files, which are preallocated, written, sealed, ingested and recycled.

mod erasure;
mod preallocation;
mod scheduling;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use parking_lot::{Condvar, Mutex, MutexGuard};

pub(crate) use self::scheduling::Next;
use super::files::{SegmentFiles, remove};
use super::segment::{FileUsage, Segment, SegmentFile};
use crate::disk::aligned::ALIGN;
use crate::disk::format::Format;
use crate::disk::io::JournalFile;
use crate::options::StoreOptions;

/// How often a waiting committer retries creating a segment.
const RETRY: Duration = Duration::from_millis(200);
/// A segment that is sealed early after this long is followed by a recycled one, because write-once segments take more space.
const LOW_TRAFFIC: Duration = Duration::from_secs(5);

pub(crate) struct Pool {
    pub files: SegmentFiles,
    limit: usize,
    first_segment_bytes: u64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    free: Vec<SegmentFile>,
    /// Recycled segments that must be zeroed before they are free.
    stale: Vec<SegmentFile>,
    /// The number of erasures that have begun.
    erasures: u64,
    /// The files that are being written or ingested.
    in_use: usize,
    /// The files that were in use when the last erasure began, and still are.
    stale_in_use: usize,
    /// A segment from `stale` is being zeroed.
    zeroing: bool,
    /// Reserved for batches that are larger than a segment.
    oversize: Vec<SegmentFile>,
    /// See [`Pool::allow_write_once`].
    write_once_allowed: bool,
    /// The file system lacks something that write-once segments need.
    write_once_unsupported: bool,
    /// The committer is using write-once segments, and the disk has space for them.
    write_once_requested: bool,
    next_write_once: Option<SegmentFile>,
    sealed: VecDeque<Segment>,
    /// The ingester has taken a segment from `sealed` and not released it yet.
    ingesting: bool,
    /// The number of standard-size segments.
    regular: usize,
    preallocating: bool,
    /// The last preallocation failed for lack of space.
    no_space: bool,
    /// The committer is waiting for a segment, and the disk has no space for one.
    starved: bool,
    /// The ingester is waiting for disk space.
    blocked: bool,
    /// When to check for disk space to reclaim.
    reclaim_at: Option<Instant>,
    /// When to seal the active segment, which is write-once and has dead batches.
    seal_at: Option<Instant>,
    /// The active segment is being sealed for the sake of dead batches.
    sealing_early: bool,
    /// The number of threads that are waiting for background work.
    waiters: usize,
    /// When the last segment was sealed, and how long it took to fill.
    sealed_at: Option<Instant>,
    fill_time: Duration,
    stopped: bool,
}

impl State {
    fn has_waiters(&self) -> bool {
        let waited_for = self.waiters > 0 || self.blocked || self.starved || !self.sealed.is_empty();
        waited_for || self.stopped
    }

    /// Registers a file that leaves the pool.
    fn lend(&mut self, file: SegmentFile) -> SegmentFile {
        self.in_use += 1;
        SegmentFile { erasures: self.erasures, ..file }
    }

    fn lend_new(&mut self, file: SegmentFile) -> SegmentFile {
        self.regular += usize::from(file.usage == FileUsage::Recycled);
        self.lend(file)
    }

    fn is_zeroing(&self) -> bool {
        self.zeroing || !self.stale.is_empty()
    }
}

impl Pool {
    pub(crate) fn new(dir: PathBuf, options: &StoreOptions, format: Arc<Format>, tail: Arc<AtomicU64>) -> Self {
        Pool {
            files: SegmentFiles::new(dir, options, format, tail),
            limit: options.segments.max(2),
            first_segment_bytes: options.first_segment_bytes,
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Registers a file found at startup.
    pub(crate) fn adopt(&self, path: &Path, file: Arc<dyn JournalFile>) -> SegmentFile {
        self.register(self.files.adopt(path, file))
    }

    fn register(&self, file: SegmentFile) -> SegmentFile {
        self.state.lock().lend_new(file)
    }

    /// Lets [`Pool::take`] return write-once segments.
    pub(crate) fn allow_write_once(&self) {
        self.state.lock().write_once_allowed = true;
    }

    /// Stops the use of write-once segments until the next start.
    pub(crate) fn disable_write_once(&self, error: &std::io::Error) {
        if !std::mem::replace(&mut self.state.lock().write_once_unsupported, true) {
            tracing::warn!(dir = %self.files.dir.display(), %error, "no fallocate or hard links: every batch is written twice");
        }
    }

    /// Creates a small segment in the reserve, for a store that has none.
    pub(crate) fn create_first(&self, size: u64) -> std::io::Result<SegmentFile> {
        Ok(self.register(self.files.create_first(size)?))
    }

    /// Creates a segment for one oversized batch, so that the committer cannot fail to write it.
    pub(crate) fn reserve(&self, bytes: u64) -> Result<(), StoreError> {
        let file = self.files.create_oversize(bytes)?;
        self.state.lock().oversize.push(file);
        Ok(())
    }

    /// Returns the next segment to write, with space for `bytes`, and if possible `write_once`. Waits for ingestion if
    /// all are in use, and for disk space if no more can be created. Returns `None` after [`Pool::stop`].
    pub(crate) fn take(self: &Arc<Self>, bytes: u64, write_once: bool) -> std::io::Result<Option<SegmentFile>> {
        let _unthrottled = self.unthrottle();
        let mut state = self.state.lock();
        let is_low_traffic = std::mem::take(&mut state.sealing_early) && state.fill_time > LOW_TRAFFIC;
        let write_once = write_once && !is_low_traffic;
        state.write_once_requested = write_once && state.write_once_allowed && !state.write_once_unsupported;
        state.next_write_once.take_if(|_| !write_once).inspect(remove);

        loop {
            state.starved = false;
            if state.stopped {
                return Ok(None);
            }

            if !self.files.fits(bytes) {
                // Takes the smallest that fits, so that a larger batch later in the queue still finds its own.
                let fitting = (0..state.oversize.len()).filter(|at| state.oversize[*at].file.size() >= bytes);
                let Some(at) = fitting.min_by_key(|at| state.oversize[*at].file.size()) else {
                    return Err(std::io::Error::other(format!("no segment was reserved for a batch of {bytes} bytes")));
                };
                let file = state.oversize.swap_remove(at);
                return Ok(Some(state.lend(file)));
            }

            let file = if state.sealed.len() + usize::from(state.ingesting) >= self.limit && !state.blocked {
                // The batches of every segment stay in memory until it is ingested. A full disk accepts no new ones.
                None
            } else if state.write_once_requested {
                state.next_write_once.take()
            } else {
                state.free.pop()
            };

            self.start_preallocation(&mut state);
            if let Some(file) = file {
                return Ok(Some(state.lend(file)));
            }

            // The deletions that would free space need the journal too.
            let size = bytes.next_multiple_of(ALIGN as u64).max(self.first_segment_bytes);
            if state.blocked
                && state.free.is_empty()
                && !state.is_zeroing()
                && let Ok(file) = MutexGuard::unlocked(&mut state, || self.files.create_in_reserve(size))
            {
                return Ok(Some(state.lend_new(file)));
            }

            if state.no_space && state.sealed.is_empty() && !state.ingesting && !state.is_zeroing() {
                // No segment exists to be recycled.
                if state.regular == 0
                    && let Ok(file) = MutexGuard::unlocked(&mut state, || self.create_first(size))
                {
                    return Ok(Some(file));
                }

                state.starved = true;
                state.reclaim_at = Some(Instant::now());
                self.changed.notify_all();
            }
            self.changed.wait_for(&mut state, RETRY);
        }
    }

    pub(crate) fn seal(&self, mut segment: Segment) {
        segment.source.written = segment.source.written.max(segment.position);
        let state = &mut *self.state.lock();
        let previous_seal = state.sealed_at.replace(Instant::now());
        state.fill_time = previous_seal.map_or(Duration::ZERO, |before| before.elapsed());
        state.seal_at = None;
        state.sealed.push_back(segment);
        self.changed.notify_all();
    }

    /// Recycles the segment that was just ingested.
    pub(crate) fn ingested(&self, file: SegmentFile) {
        self.release(file);
        self.state.lock().ingesting = false;
        self.changed.notify_all();
    }

    /// Takes back a file whose contents are not needed any more.
    pub(crate) fn release(&self, file: SegmentFile) {
        let is_recycled = file.usage == FileUsage::Recycled;
        if !is_recycled {
            remove(&file);
        }

        let state = &mut *self.state.lock();
        let is_stale = file.erasures < state.erasures;
        state.in_use -= 1;
        state.stale_in_use -= usize::from(is_stale);

        if is_recycled {
            let list = if is_stale { &mut state.stale } else { &mut state.free };
            list.push(file);
        }
        self.changed.notify_all();
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// The disk space of the standard-size segments, in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.state.lock().regular as u64 * self.files.segment_bytes
    }

    pub(crate) fn sealed(&self) -> usize {
        self.state.lock().sealed.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_oversized_batch_gets_a_segment_that_fits() {
        let dir = tempfile::tempdir().unwrap();
        let format = Arc::new(Format::new(dir.path(), None));
        let pool = Arc::new(Pool::new(dir.path().to_owned(), &StoreOptions::small(), format, Arc::default()));
        let sizes = [400_000, 450_000, 500_000];
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            for size in &sizes {
                pool.reserve(*size).unwrap();
            }
            for at in order {
                let file = pool.take(sizes[at], false).unwrap().unwrap();
                assert!(file.file.size() >= sizes[at], "{order:?}");
            }
        }
        assert!(pool.take(sizes[0], false).is_err());
    }
}
