//! The journal's segment files: made ahead, written, sealed, ingested, used again.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use parking_lot::{Condvar, Mutex};

use super::segment::{Segment, SegmentFile};
use crate::disk::aligned::ALIGN;
use crate::disk::io::{JournalFile, JournalIo};
use crate::options::StoreOptions;

/// How long the committer waits for a segment before it looks whether one can be made after all.
const RETRY: Duration = Duration::from_millis(200);
/// Pause after each piece of zeroes in a segment that is made ahead.
const ZERO_REST: Duration = Duration::from_millis(3);
/// After logs were shortened, others that are shortened as well are waited for before space is given back.
const GATHER: Duration = Duration::from_secs(1);

/// What the ingestion thread does next.
pub(crate) enum Next {
    Segment(Segment),
    /// See whether there is space to give back.
    Look,
    Stop,
}

pub(crate) struct Pool {
    dir: PathBuf,
    io: Arc<dyn JournalIo>,
    segment_bytes: u64,
    reserve_bytes: u64,
    limit: usize,
    /// See [`Pool::promise`].
    promised: AtomicU64,
    /// Bytes of batches that were taken and are not in RocksDB yet, where all of them must find their place …
    tail: Arc<AtomicU64>,
    /// … and how many there may be for that, by the free space that was seen last.
    ceiling: AtomicU64,
    state: Mutex<State>,
    changed: Condvar,
}

/// See [`Pool::promise`].
pub(crate) struct Promise<'a>(&'a AtomicU64, u64);

impl Drop for Promise<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// See [`Pool::hurry`].
pub(crate) struct Hurry<'a>(&'a Pool);

impl Drop for Hurry<'_> {
    fn drop(&mut self) {
        self.0.state.lock().hurried -= 1;
    }
}

#[derive(Default)]
struct State {
    free: Vec<SegmentFile>,
    /// Reserved for batches that are larger than a segment.
    oversize: Vec<SegmentFile>,
    sealed: VecDeque<Segment>,
    /// One has been taken out of `sealed` and not been released yet.
    ingesting: bool,
    /// Ordinary segments that exist or are being made.
    ordinary: usize,
    making: bool,
    /// The last attempt to make one failed for lack of space.
    no_space: bool,
    /// The committer waits for a segment, and there is no space for one.
    starved: bool,
    /// Ingestion waits for space.
    blocked: bool,
    /// When there may be space to give back.
    look: Option<Instant>,
    /// How many wait for what is done in the background.
    hurried: usize,
    /// When a segment was sealed last, and how long it took to fill.
    sealed_at: Option<Instant>,
    fill: Duration,
    next_file: u64,
    stopped: bool,
}

impl State {
    fn is_pressed(&self) -> bool {
        let waited_for = self.hurried > 0 || self.blocked || self.starved || !self.sealed.is_empty();
        waited_for || self.stopped
    }
}

impl Pool {
    pub(crate) fn new(dir: PathBuf, options: &StoreOptions, tail: Arc<AtomicU64>) -> Self {
        Pool {
            dir,
            io: options.io.clone(),
            segment_bytes: options.segment_bytes,
            reserve_bytes: options.reserve_bytes,
            limit: options.segments.max(2),
            promised: AtomicU64::new(0),
            tail,
            ceiling: AtomicU64::new(u64::MAX),
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Registers a file that was found at start; `next_file` stays above its number.
    pub(crate) fn adopt(&self, path: &Path, file: Arc<dyn JournalFile>) -> SegmentFile {
        let state = &mut *self.state.lock();
        let single_use = file.size() != self.segment_bytes;
        if !single_use {
            state.ordinary += 1;
        }
        let number = path.file_stem().and_then(|s| s.to_str()).and_then(|s| s.parse::<u64>().ok()).unwrap_or(0);
        state.next_file = state.next_file.max(number + 1);
        SegmentFile { path: path.to_owned(), file, single_use }
    }

    /// Makes a segment, unless it would take of the reserve.
    fn create_beside_reserve(&self, size: u64, rest: Option<&dyn Fn()>) -> std::io::Result<SegmentFile> {
        let spoken_for = self.promised.load(Ordering::Relaxed) + self.tail.load(Ordering::Relaxed);
        match self.io.space(&self.dir) {
            Ok((_, free)) if free < size + self.reserve_bytes + spoken_for => {
                return Err(std::io::Error::from_raw_os_error(libc::ENOSPC));
            }
            _ => self.lower_ceiling(size),
        }
        self.create(size, rest)
    }

    /// Whether there is space for `bytes` more in RocksDB, besides all that was taken before.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.tail.load(Ordering::Relaxed) + bytes <= self.ceiling.load(Ordering::Relaxed)
    }

    /// `bytes` are free for what was taken, and is.
    pub(crate) fn set_ceiling(&self, bytes: u64) {
        self.ceiling.store(bytes, Ordering::Relaxed);
    }

    /// Some of the free space is in use now.
    pub(crate) fn lower_ceiling(&self, bytes: u64) {
        self.ceiling.update(Ordering::Relaxed, Ordering::Relaxed, |ceiling| ceiling.saturating_sub(bytes));
    }

    fn create(&self, size: u64, rest: Option<&dyn Fn()>) -> std::io::Result<SegmentFile> {
        let path = {
            let state = &mut *self.state.lock();
            state.next_file += 1;
            self.dir.join(format!("{:08}.seg", state.next_file - 1))
        };
        let file: Arc<dyn JournalFile> = self.io.create(&path, size, rest)?.into();
        Ok(SegmentFile { path, file, single_use: size != self.segment_bytes })
    }

    /// The small segment of a fresh store.
    pub(crate) fn create_first(&self, size: u64) -> std::io::Result<SegmentFile> {
        let file = self.create(size.min(self.segment_bytes), Some(&|| ()))?;
        if !file.single_use {
            self.state.lock().ordinary += 1;
        }
        Ok(file)
    }

    pub(crate) fn fits(&self, bytes: u64) -> bool {
        bytes <= self.segment_bytes
    }

    /// Makes room for one batch that is larger than a segment, so that the committer cannot fail for it.
    pub(crate) fn reserve(&self, bytes: u64) -> Result<(), StoreError> {
        let size = bytes.next_multiple_of(ALIGN as u64);
        let path = self.dir.display().to_string();
        match self.create_beside_reserve(size, None) {
            Ok(file) => {
                self.state.lock().oversize.push(file);
                Ok(())
            }
            Err(e) if e.raw_os_error() == Some(libc::ENOSPC) => {
                let free = self.io.space(&self.dir).map_or(0, |(_, free)| free);
                Err(StoreError::Full { path, free, needed: size })
            }
            Err(e) => Err(StoreError::Poisoned { path, what: format!("cannot make a journal segment: {e}") }),
        }
    }

    /// The next segment to write to, with room for `bytes`. Waits for ingestion when all are in use, and for space when
    /// there is none for another one; `None` after [`Pool::stop`].
    pub(crate) fn take(self: &Arc<Self>, bytes: u64) -> std::io::Result<Option<SegmentFile>> {
        let _hurry = self.hurry();
        let mut state = self.state.lock();
        loop {
            state.starved = false;
            if state.stopped {
                return Ok(None);
            }
            if bytes > self.segment_bytes {
                // The smallest one, so that a larger batch behind this one finds its own.
                let fitting = (0..state.oversize.len()).filter(|at| state.oversize[*at].file.size() >= bytes);
                return match fitting.min_by_key(|at| state.oversize[*at].file.size()) {
                    Some(at) => Ok(Some(state.oversize.swap_remove(at))),
                    None => Err(std::io::Error::other(format!("no segment was reserved for a batch of {bytes} bytes"))),
                };
            }
            if let Some(file) = state.free.pop() {
                self.make_ahead(&mut state);
                return Ok(Some(file));
            }
            self.make_ahead(&mut state);
            if state.no_space && state.sealed.is_empty() && !state.ingesting {
                state.starved = true;
                state.look = Some(Instant::now());
                self.changed.notify_all();
            }
            self.changed.wait_for(&mut state, RETRY);
        }
    }

    /// Has a segment made in the background if none is free and there may be one more.
    pub(crate) fn prepare(self: &Arc<Self>) {
        self.make_ahead(&mut self.state.lock());
    }

    fn make_ahead(self: &Arc<Self>, state: &mut State) {
        if state.making || state.stopped || !state.free.is_empty() || state.ordinary >= self.limit {
            return;
        }
        let pool = self.clone();
        let maker = move || {
            let rest = || pool.linger(Instant::now() + ZERO_REST);
            let made = pool.create_beside_reserve(pool.segment_bytes, Some(&rest));
            let state = &mut *pool.state.lock();
            state.making = false;
            state.no_space = made.as_ref().is_err_and(|e| e.raw_os_error() == Some(libc::ENOSPC));
            match made {
                Ok(file) => {
                    state.ordinary += 1;
                    state.free.push(file);
                }
                Err(_) if state.no_space => {}
                Err(error) => {
                    tracing::warn!(dir = %pool.dir.display(), %error, "cannot make a journal segment ahead")
                }
            }
            pool.changed.notify_all();
        };
        // Without a thread the segments that exist have to do; the next call tries again.
        state.making = std::thread::Builder::new().name("store-segment".into()).spawn(maker).is_ok();
    }

    pub(crate) fn seal(&self, segment: Segment) {
        let state = &mut *self.state.lock();
        state.fill = state.sealed_at.replace(Instant::now()).map_or(Duration::ZERO, |before| before.elapsed());
        state.sealed.push_back(segment);
        self.changed.notify_all();
    }

    /// How long the segment that was sealed last took to fill; zero if it was the first.
    pub(crate) fn fill(&self) -> Duration {
        self.state.lock().fill
    }

    /// Leaves the disk to others until `due`, unless somebody waits for what the caller does.
    pub(crate) fn linger(&self, due: Instant) {
        // Whether it was time or somebody waits does not matter.
        let _ = self.changed.wait_while_until(&mut self.state.lock(), |state| !state.is_pressed(), due);
    }

    /// Whether somebody waits for what is done in the background.
    pub(crate) fn is_pressed(&self) -> bool {
        self.state.lock().is_pressed()
    }

    /// No segment takes the space that somebody has found free and is about to use, while the answer is kept.
    pub(crate) fn promise(&self, bytes: u64) -> Promise<'_> {
        self.promised.fetch_add(bytes, Ordering::Relaxed);
        Promise(&self.promised, bytes)
    }

    /// Nobody lingers while the answer is kept.
    pub(crate) fn hurry(&self) -> Hurry<'_> {
        self.state.lock().hurried += 1;
        self.changed.notify_all();
        Hurry(self)
    }

    /// The oldest sealed segment, or what else there is to do; waits for it, at most for `rest`.
    pub(crate) fn next(&self, rest: Option<Duration>) -> Next {
        let rest = rest.map(|rest| Instant::now() + rest);
        let mut state = self.state.lock();
        loop {
            if state.stopped {
                return Next::Stop;
            }
            if let Some(segment) = state.sealed.pop_front() {
                state.ingesting = true;
                return Next::Segment(segment);
            }
            match [rest, state.look].into_iter().flatten().min() {
                Some(due) if due <= Instant::now() => {
                    state.look = None;
                    return Next::Look;
                }
                // Who woke or whether it was time is seen above.
                Some(due) => drop(self.changed.wait_until(&mut state, due)),
                None => self.changed.wait(&mut state),
            }
        }
    }

    /// Logs were shortened or deleted, so that there may be space to give back.
    pub(crate) fn look_soon(&self) {
        self.state.lock().look.get_or_insert_with(|| Instant::now() + GATHER);
        self.changed.notify_all();
    }

    /// Something did not fit.
    pub(crate) fn look_now(&self) {
        self.state.lock().look = Some(Instant::now());
        self.changed.notify_all();
    }

    pub(crate) fn set_blocked(&self, blocked: bool) {
        self.state.lock().blocked = blocked;
    }

    /// Whether something that was taken waits for space.
    pub(crate) fn is_blocked(&self) -> bool {
        let state = self.state.lock();
        state.blocked || state.starved
    }

    /// The segment taken last is in RocksDB.
    pub(crate) fn ingested(&self, file: SegmentFile) {
        self.state.lock().ingesting = false;
        self.release(file);
    }

    /// Waits until no sealed segment is left, at most `time`; returns whether that is so.
    pub(crate) fn wait_ingested(&self, time: Duration) -> bool {
        let _hurry = self.hurry();
        let mut state = self.state.lock();
        let busy = |state: &mut State| state.ingesting || !state.sealed.is_empty();
        !self.changed.wait_while_for(&mut state, busy, time).timed_out()
    }

    /// Makes a file available for writing.
    pub(crate) fn release(&self, file: SegmentFile) {
        let state = &mut *self.state.lock();
        if file.single_use {
            if let Err(error) = std::fs::remove_file(&file.path) {
                tracing::warn!(path = %file.path.display(), %error, "cannot remove a journal segment");
            }
        } else {
            state.free.push(file);
        }
        self.changed.notify_all();
    }

    /// Sleeps, but not beyond a stop; returns whether it was stopped.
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

    /// After [`Pool::stop`]: waits for a segment that is being made, which whoever opens the directory next must not
    /// meet half finished.
    pub(crate) fn wait_made(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| state.making);
    }

    /// Disk space of the ordinary segments, bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.state.lock().ordinary as u64 * self.segment_bytes
    }

    pub(crate) fn sealed(&self) -> usize {
        self.state.lock().sealed.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_batch_larger_than_a_segment_finds_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let pool = Arc::new(Pool::new(dir.path().to_owned(), &StoreOptions::small(), Arc::default()));
        let sizes = [400_000, 450_000, 500_000];
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            sizes.iter().for_each(|size| pool.reserve(*size).unwrap());
            for at in order {
                let file = pool.take(sizes[at]).unwrap().unwrap();
                assert!(file.file.size() >= sizes[at], "{order:?}");
            }
        }
        assert!(pool.take(sizes[0]).is_err());
    }
}
