//! Limits the memory of requests that are being read or handled.
//!
//! Separate pools prevent starvation: heartbeats and fetches proceed while producers wait for memory, and very large
//! frames and unauthenticated clients compete only among themselves. A frame reserves its whole size at once, so two
//! partly read frames cannot deadlock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

use crate::options::{KIB, SMALL_FRAME_BYTES};

/// Frames above this size use the pool for large frames.
const NORMAL_FRAME_BYTES: usize = 2 * KIB * KIB;

/// A Produce request with a record is larger. The requests that end a backup's pause of commits are not, so they never
/// wait for the producers that wait for them.
const TINY_FRAME_BYTES: usize = 80;
const TINY_POOL_BYTES: usize = 16 * KIB * KIB;

/// Pool size for frames of at most [`SMALL_FRAME_BYTES`].
const SMALL_POOL_BYTES: usize = 16 * KIB * KIB;

/// Pool size for all frames of unauthenticated clients.
const UNAUTHENTICATED_POOL_BYTES: usize = 16 * KIB * KIB;

/// Bytes per semaphore permit.
const UNIT: usize = KIB;

/// The memory pools that all connections share.
#[derive(Debug)]
pub struct RequestMemory {
    tiny: Arc<Pool>,
    small: Arc<Pool>,
    normal: Arc<Pool>,
    large: Arc<Pool>,
    unauthenticated: Arc<Pool>,
}

#[derive(Debug)]
struct Pool {
    permits: Arc<Semaphore>,
    units: usize,
    waiting: AtomicUsize,
}

/// Memory that a frame holds until dropped.
#[derive(Debug)]
pub struct Reservation {
    _permit: OwnedSemaphorePermit,
    pool: Arc<Pool>,
}

impl Reservation {
    /// Whether other frames wait for the same pool.
    pub fn is_contended(&self) -> bool {
        self.pool.waiting.load(Ordering::Relaxed) > 0
    }
}

impl Pool {
    fn new(bytes: usize) -> Arc<Self> {
        let units = bytes.div_ceil(UNIT).clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(Self { permits: Arc::new(Semaphore::new(units)), units, waiting: AtomicUsize::new(0) })
    }
}

impl RequestMemory {
    /// Provides `bytes` for frames above 16 KiB, plus memory for one frame of `max_request` bytes.
    pub fn new(bytes: usize, max_request: usize) -> Self {
        Self {
            tiny: Pool::new(TINY_POOL_BYTES),
            small: Pool::new(SMALL_POOL_BYTES),
            normal: Pool::new(bytes.max(NORMAL_FRAME_BYTES)),
            large: Pool::new(max_request.max(NORMAL_FRAME_BYTES)),
            unauthenticated: Pool::new(UNAUTHENTICATED_POOL_BYTES),
        }
    }

    /// Starts reserving memory for a frame of `bytes`.
    pub fn reserve(&self, bytes: usize, authenticated: bool) -> PendingReservation {
        let pool = if !authenticated {
            &self.unauthenticated
        } else if bytes <= TINY_FRAME_BYTES {
            &self.tiny
        } else if bytes <= SMALL_FRAME_BYTES {
            &self.small
        } else if bytes <= NORMAL_FRAME_BYTES {
            &self.normal
        } else {
            &self.large
        };

        PendingReservation { units: bytes.div_ceil(UNIT).clamp(1, pool.units) as u32, pool: pool.clone(), queued: None }
    }

    /// Approximate number of reserved bytes.
    pub fn used(&self) -> usize {
        [&self.tiny, &self.small, &self.normal, &self.large, &self.unauthenticated]
            .iter()
            .map(|pool| (pool.units - pool.permits.available_permits()) * UNIT)
            .sum()
    }
}

/// A frame that waits for memory, in FIFO order.
#[derive(Debug)]
pub struct PendingReservation {
    pool: Arc<Pool>,
    units: u32,
    queued: Option<Box<PollSemaphore>>,
}

impl PendingReservation {
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Reservation> {
        if self.queued.is_none() {
            if let Ok(permit) = self.pool.permits.clone().try_acquire_many_owned(self.units) {
                return Poll::Ready(self.reservation(permit));
            }
            self.pool.waiting.fetch_add(1, Ordering::Relaxed);
        }

        let queue = self.queued.get_or_insert_with(|| Box::new(PollSemaphore::new(self.pool.permits.clone())));
        match ready!(queue.poll_acquire_many(cx, self.units)) {
            Some(permit) => Poll::Ready(self.reservation(permit)),
            // The semaphore is never closed.
            None => Poll::Pending,
        }
    }

    fn reservation(&self, permit: OwnedSemaphorePermit) -> Reservation {
        Reservation { _permit: permit, pool: self.pool.clone() }
    }
}

impl Drop for PendingReservation {
    fn drop(&mut self) {
        if self.queued.is_some() {
            self.pool.waiting.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[tokio::test]
    async fn pools_do_not_starve_each_other() {
        let memory = RequestMemory::new(4 * KIB * KIB, 8 * KIB * KIB);
        let mut held = Vec::new();
        for _ in 0..2 {
            let mut reserving = memory.reserve(2 * KIB * KIB, true);
            held.push(poll_fn(|cx| reserving.poll(cx)).await);
        }
        let mut third = memory.reserve(2 * KIB * KIB, true);
        let pending = poll_fn(|cx| Poll::Ready(third.poll(cx).is_pending())).await;
        assert!(pending && held[0].is_contended());
        for (size, authenticated) in [(100, true), (8 * KIB * KIB, true), (500 * KIB, false)] {
            let mut other = memory.reserve(size, authenticated);
            drop(poll_fn(|cx| other.poll(cx)).await);
        }
        held.pop();
        drop(poll_fn(|cx| third.poll(cx)).await);
        drop(third);
        assert!(!held[0].is_contended());
        drop(held);
        assert_eq!(memory.used(), 0);
    }
}
