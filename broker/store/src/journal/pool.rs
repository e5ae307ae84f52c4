//! The pool of journal segment files, which are preallocated, written, sealed, ingested and recycled. It also schedules
//! and throttles the ingester.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::files::{SegmentFiles, remove, zero};
use super::segment::{FileUsage, Segment, SegmentFile};
use crate::disk::format::Format;
use crate::disk::io::JournalFile;
use crate::options::StoreOptions;

/// How often a waiting committer retries creating a segment.
const RETRY: Duration = Duration::from_millis(200);
/// The pause after each chunk of zeroes in a preallocated segment.
const ZERO_PAUSE: Duration = Duration::from_millis(3);
/// Reclamation starts this long after a log shrinks, to batch the changes of many logs.
const RECLAIM_DELAY: Duration = Duration::from_secs(1);
/// A segment that is sealed early after this long is followed by a recycled one, because write-once segments take more space.
const LOW_TRAFFIC: Duration = Duration::from_secs(5);

/// The ingester's next task.
pub(crate) enum Next {
    Segment(Box<Segment>),
    /// Check for disk space to reclaim.
    Reclaim,
    Stop,
}

pub(crate) struct Pool {
    pub files: SegmentFiles,
    limit: usize,
    state: Mutex<State>,
    changed: Condvar,
}

/// See [`Pool::unthrottle`].
pub(crate) struct Unthrottled<'a>(&'a Pool);

impl Drop for Unthrottled<'_> {
    fn drop(&mut self) {
        self.0.state.lock().waiters -= 1;
    }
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

    fn is_zeroing(&self) -> bool {
        self.zeroing || !self.stale.is_empty()
    }
}

impl Pool {
    pub(crate) fn new(dir: PathBuf, options: &StoreOptions, format: Arc<Format>, tail: Arc<AtomicU64>) -> Self {
        Pool {
            files: SegmentFiles::new(dir, options, format, tail),
            limit: options.segments.max(2),
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Registers a file found at startup.
    pub(crate) fn adopt(&self, path: &Path, file: Arc<dyn JournalFile>) -> SegmentFile {
        self.register(self.files.adopt(path, file))
    }

    fn register(&self, file: SegmentFile) -> SegmentFile {
        let state = &mut *self.state.lock();
        state.regular += usize::from(file.usage == FileUsage::Recycled);
        state.lend(file)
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

    /// Creates the small first segment of a new store.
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

            let file = match state.write_once_requested {
                // The batches of every segment stay in memory until it is ingested.
                _ if state.sealed.len() + usize::from(state.ingesting) >= self.limit => None,
                true => state.next_write_once.take(),
                false => state.free.pop(),
            };

            self.start_preallocation(&mut state);
            if let Some(file) = file {
                return Ok(Some(state.lend(file)));
            }

            if state.no_space && state.sealed.is_empty() && !state.ingesting && !state.is_zeroing() {
                state.starved = true;
                state.reclaim_at = Some(Instant::now());
                self.changed.notify_all();
            }
            self.changed.wait_for(&mut state, RETRY);
        }
    }

    /// Zeroes a stale segment in the background, or preallocates one if none is free and the limit allows.
    pub(crate) fn prepare(self: &Arc<Self>) {
        self.start_preallocation(&mut self.state.lock());
    }

    fn start_preallocation(self: &Arc<Self>, state: &mut State) {
        let preallocate = match state.write_once_requested {
            _ if state.preallocating || state.stopped => return,
            // One recycled segment must exist in case the disk fills up.
            true if state.regular > 0 && state.next_write_once.is_none() => Pool::preallocate_write_once,
            _ if !state.stale.is_empty() => Pool::zero_stale,
            true if state.regular > 0 => return,
            _ if state.free.is_empty() && state.regular < self.limit => Pool::preallocate_recycled,
            _ => return,
        };

        let pool = self.clone();
        let run = move || {
            preallocate(&pool);
            pool.state.lock().preallocating = false;
            pool.changed.notify_all();
        };

        // If the thread cannot start, the existing segments must suffice until the next call.
        state.preallocating = std::thread::Builder::new().name("store-segment".into()).spawn(run).is_ok();
        state.write_once_requested &= state.preallocating;
    }

    fn preallocate_recycled(&self) {
        let pause = || self.throttle(Instant::now() + ZERO_PAUSE);
        let created = self.files.create_recycled(&pause);
        let state = &mut *self.state.lock();
        state.no_space = created.as_ref().is_err_and(|e| e.raw_os_error() == Some(libc::ENOSPC));
        state.write_once_requested &= created.is_ok();

        match created {
            Ok(file) => {
                state.regular += 1;
                state.free.push(file);
            }
            Err(_) if state.no_space => {}
            Err(error) => {
                tracing::warn!(dir = %self.files.dir.display(), %error, "failed to preallocate a journal segment")
            }
        }
    }

    fn zero_stale(&self) {
        let mut state = self.state.lock();
        let Some(mut file) = state.stale.pop() else { return };
        state.zeroing = true;

        let pause = || self.throttle(Instant::now() + ZERO_PAUSE);
        match MutexGuard::unlocked(&mut state, || zero(&mut file, &pause)) {
            Ok(()) => state.free.push(file),
            Err(error) => {
                tracing::warn!(path = %file.path.display(), %error, "failed to erase a journal segment; removing it");
                state.regular -= 1;
                remove(&file);
            }
        }
        state.zeroing = false;
    }

    fn preallocate_write_once(&self) {
        match self.files.create_write_once(self.limit) {
            Ok(file) => self.state.lock().next_write_once = Some(file),
            Err(error) => {
                // The committer takes a recycled segment instead.
                self.state.lock().write_once_requested = false;
                match error.kind() {
                    std::io::ErrorKind::StorageFull => {}
                    std::io::ErrorKind::Unsupported => self.disable_write_once(&error),
                    _ => {
                        tracing::warn!(dir = %self.files.dir.display(), %error, "failed to create a write-once segment")
                    }
                }
            }
        }
    }

    pub(crate) fn seal(&self, mut segment: Segment) {
        segment.source.written = segment.source.written.max(segment.position);
        let state = &mut *self.state.lock();
        state.fill_time = state.sealed_at.replace(Instant::now()).map_or(Duration::ZERO, |before| before.elapsed());
        state.seal_at = None;
        state.sealed.push_back(segment);
        self.changed.notify_all();
    }

    /// Called when batches of the active write-once segment die. Their space is freed only once it is a data file.
    pub(crate) fn schedule_seal(&self, delay: Duration) {
        self.state.lock().seal_at.get_or_insert_with(|| Instant::now() + delay);
    }

    /// See [`Pool::schedule_seal`].
    pub(crate) fn seal_at(&self) -> Option<Instant> {
        self.state.lock().seal_at
    }

    /// Called before the active segment is sealed for the sake of dead batches.
    pub(crate) fn begin_early_seal(&self) {
        let state = &mut *self.state.lock();
        state.seal_at = None;
        state.sealing_early = true;
    }

    /// How long the last sealed segment took to fill; zero if it was the first.
    pub(crate) fn fill_time(&self) -> Duration {
        self.state.lock().fill_time
    }

    /// Sleeps until `due` to leave disk bandwidth to the journal, unless a thread is waiting for background work.
    pub(crate) fn throttle(&self, due: Instant) {
        // A timeout and a wakeup both end the sleep.
        let _ = self.changed.wait_while_until(&mut self.state.lock(), |state| !state.has_waiters(), due);
    }

    /// Whether a thread is waiting for background work.
    pub(crate) fn has_waiters(&self) -> bool {
        self.state.lock().has_waiters()
    }

    /// Disables [`Pool::throttle`] while the guard lives.
    pub(crate) fn unthrottle(&self) -> Unthrottled<'_> {
        self.state.lock().waiters += 1;
        self.changed.notify_all();
        Unthrottled(self)
    }

    /// Waits for the oldest sealed segment or another task. Returns `Reclaim` after `timeout`.
    pub(crate) fn next(&self, timeout: Option<Duration>) -> Next {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        let mut state = self.state.lock();
        loop {
            if state.stopped {
                return Next::Stop;
            }
            if let Some(segment) = state.sealed.pop_front() {
                state.ingesting = true;
                return Next::Segment(Box::new(segment));
            }

            match [deadline, state.reclaim_at].into_iter().flatten().min() {
                Some(due) if due <= Instant::now() => {
                    state.reclaim_at = None;
                    return Next::Reclaim;
                }
                // The loop checks again after a wakeup or a timeout.
                Some(due) => drop(self.changed.wait_until(&mut state, due)),
                None => self.changed.wait(&mut state),
            }
        }
    }

    /// Called when a log has shrunk or been deleted.
    pub(crate) fn schedule_reclaim(&self) {
        self.state.lock().reclaim_at.get_or_insert_with(|| Instant::now() + RECLAIM_DELAY);
        self.changed.notify_all();
    }

    /// Called when an append did not fit.
    pub(crate) fn reclaim_now(&self) {
        self.state.lock().reclaim_at = Some(Instant::now());
        self.changed.notify_all();
    }

    pub(crate) fn set_blocked(&self, blocked: bool) {
        self.state.lock().blocked = blocked;
    }

    /// Whether accepted batches are waiting for disk space.
    pub(crate) fn is_blocked(&self) -> bool {
        let state = self.state.lock();
        state.blocked || state.starved
    }

    /// Recycles the segment that was just ingested.
    pub(crate) fn ingested(&self, file: SegmentFile) {
        self.release(file);
        self.state.lock().ingesting = false;
        self.changed.notify_all();
    }

    /// Waits up to `time` until all sealed segments are ingested, and returns whether they are.
    pub(crate) fn wait_ingested(&self, time: Duration) -> bool {
        let _unthrottled = self.unthrottle();
        let mut state = self.state.lock();
        let busy = |state: &mut State| state.ingesting || !state.sealed.is_empty();
        !self.changed.wait_while_for(&mut state, busy, time).timed_out()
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

    /// Marks the contents of all segments as stale. Each is zeroed or removed once it is not in use.
    pub(crate) fn begin_erasure(&self) {
        let state = &mut *self.state.lock();
        state.erasures += 1;
        state.stale_in_use = state.in_use;
        state.stale.extend(state.free.extract_if(.., |file| file.written > 0));
    }

    /// Whether an erasure waits for this file.
    pub(crate) fn is_stale(&self, file: &SegmentFile) -> bool {
        file.erasures < self.state.lock().erasures
    }

    /// Whether an unused segment has stale contents.
    pub(crate) fn is_zeroing(&self) -> bool {
        self.state.lock().is_zeroing()
    }

    /// Whether no segment has stale contents.
    pub(crate) fn is_erased(&self) -> bool {
        let state = self.state.lock();
        state.stale_in_use == 0 && !state.is_zeroing()
    }

    /// Sleeps for up to `time`, and returns whether the pool is stopped.
    pub(crate) fn pause(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.stopped {
            self.changed.wait_for(&mut state, time);
        }
        state.stopped
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// After [`Pool::stop`], waits for a running preallocation, so that the next open finds no partial segment.
    pub(crate) fn wait_preallocated(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| state.preallocating);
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
            sizes.iter().for_each(|size| pool.reserve(*size).unwrap());
            for at in order {
                let file = pool.take(sizes[at], false).unwrap().unwrap();
                assert!(file.file.size() >= sizes[at], "{order:?}");
            }
        }
        assert!(pool.take(sizes[0], false).is_err());
    }
}
