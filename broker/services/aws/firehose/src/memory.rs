//! The memory of deliveries. Users take turns, and no task holds a reservation while it waits for another.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_delivery::failure::{Code, Failure};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::documents::DeliveryStream;

const PERMIT_BYTES: usize = 1024;
/// One reservation takes at most the external pool divided by this.
const EXTERNAL_SHARES: usize = 3;
/// A peer is slow if its response takes longer.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// How long a reservation waits before it evicts slow peers.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);
const LONG_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Pool {
    /// `aws.firehose.memory.bytes`, for work that waits only for this cluster and for S3.
    Local,
    /// Half as much again, for work that waits for Lambda, a user's endpoint or an external schema registry.
    External,
    /// The part of `External` for deliveries whose peer is slow. It leaves one share to the others.
    Slow,
}

pub struct Memory {
    local: Semaphore,
    external: Semaphore,
    slow: Semaphore,
    eviction: Notify,
    /// Only one reservation of a user is in a pool's queue, so it delays another user's by at most that one. Of
    /// [`Pool::Slow`], a user has one share.
    turns: Mutex<HashMap<(Pool, String), Weak<Semaphore>>>,
    local_permits: usize,
    share_permits: usize,
}

pub struct Reservation<'a> {
    memory: &'a Memory,
    permits: u32,
    _held: Option<SemaphorePermit<'a>>,
    user: &'a str,
    slow: Option<SlowPermits<'a>>,
}

/// Of the user's share, and of the pool.
type SlowPermits<'a> = (OwnedSemaphorePermit, SemaphorePermit<'a>);

impl Memory {
    pub fn new(bytes: usize) -> Memory {
        let local_permits = (bytes / PERMIT_BYTES).clamp(2 * EXTERNAL_SHARES, u32::MAX as usize);
        let share_permits = local_permits / 2 / EXTERNAL_SHARES;
        Memory {
            local: Semaphore::new(local_permits),
            external: Semaphore::new(share_permits * EXTERNAL_SHARES),
            slow: Semaphore::new(share_permits * (EXTERNAL_SHARES - 1)),
            eviction: Notify::new(),
            turns: Mutex::default(),
            local_permits,
            share_permits,
        }
    }

    /// The largest reservation, in bytes.
    pub fn limit(&self, pool: Pool) -> usize {
        (if pool == Pool::Local { self.local_permits } else { self.share_permits }) * PERMIT_BYTES
    }

    pub fn reserved_bytes(&self) -> usize {
        let free = self.local.available_permits() + self.external.available_permits();
        (self.local_permits + self.share_permits * EXTERNAL_SHARES - free) * PERMIT_BYTES
    }

    /// Reserves `bytes`, or the pool's limit if that is smaller. A long wait is logged.
    pub async fn reserve<'a>(&'a self, stream: &'a DeliveryStream, pool: Pool, bytes: usize) -> Reservation<'a> {
        let mut reservation = pin!(self.acquire(stream.creator.as_deref().unwrap_or_default(), pool, bytes));
        if let Ok(reservation) = timeout(LONG_WAIT, &mut reservation).await {
            return reservation;
        }

        tracing::warn!(stream = stream.name, bytes, "a delivery waits for memory; raise aws.firehose.memory.bytes");
        reservation.await
    }

    fn turn_of(&self, user: &str, pool: Pool) -> Arc<Semaphore> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);

        let known = turns.entry((pool, user.to_owned())).or_default();
        let permits = if pool == Pool::Slow { self.share_permits } else { 1 };
        let turn = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(permits)));
        *known = Arc::downgrade(&turn);
        turn
    }

    async fn acquire_slow(&self, user: &str, permits: u32) -> Option<SlowPermits<'_>> {
        let own = self.turn_of(user, Pool::Slow).acquire_many_owned(permits).await.ok()?;
        Some((own, self.slow.acquire_many(permits).await.ok()?))
    }

    async fn acquire<'a>(&'a self, user: &'a str, pool: Pool, bytes: usize) -> Reservation<'a> {
        let permits = bytes.min(self.limit(pool)).div_ceil(PERMIT_BYTES) as u32;
        let (slow, _turn) = match pool {
            Pool::Slow => (self.acquire_slow(user, permits).await, None),
            Pool::Local | Pool::External => (None, Some(self.turn_of(user, pool).acquire_owned().await)),
        };

        let semaphore = if pool == Pool::Local { &self.local } else { &self.external };
        let mut acquired = pin!(semaphore.acquire_many(permits));
        loop {
            if let Ok(held) = timeout(EVICTION_INTERVAL, &mut acquired).await {
                return Reservation { memory: self, permits, _held: held.ok(), user, slow };
            }
            if pool != Pool::Local {
                self.eviction.notify_waiters();
            }
        }
    }
}

impl Reservation<'_> {
    /// Waits for a peer's response, and records whether it is slow. The reservation then moves to [`Pool::Slow`].
    ///
    /// # Errors
    /// [`Code::Evicted`] if that pool is full while another delivery waits for memory.
    pub async fn wait_for<T>(&mut self, response: impl Future<Output = T>, is_slow: &AtomicBool) -> Result<T, Failure> {
        let mut response = pin!(response);
        let early = timeout(SLOW_AFTER, &mut response).await;
        is_slow.store(early.is_err(), Ordering::Relaxed);
        if let Ok(output) = early {
            return Ok(output);
        }

        if self.slow.is_none() {
            tokio::select! {
                biased;
                output = &mut response => return Ok(output),
                permits = self.memory.acquire_slow(self.user, self.permits) => self.slow = permits,
                () = self.memory.eviction.notified() => return Err(evicted()),
            }
        }
        Ok(response.await)
    }
}

fn evicted() -> Failure {
    let message = format!(
        "no response within {SLOW_AFTER:?} while other deliveries needed the memory, so the request will be repeated; \
         raise aws.firehose.memory.bytes"
    );
    Failure::new(Code::Evicted, message)
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn slow_peers_of_one_user_leave_a_share() {
        let memory = Memory::new(6 << 20);
        let _held = memory.acquire("ann", Pool::Slow, usize::MAX).await;

        let mut second = pin!(memory.acquire("ann", Pool::Slow, usize::MAX));
        assert!(poll!(&mut second).is_pending());
        assert!(poll!(pin!(memory.acquire("bob", Pool::Slow, usize::MAX))).is_ready());
    }

    #[tokio::test]
    async fn a_backlog_delays_another_user_by_one_reservation() {
        for pool in [Pool::Local, Pool::External, Pool::Slow] {
            let memory = Memory::new(6 << 20);
            let served = Mutex::new(Vec::new());

            let users = ["ann"; 20].into_iter().chain(["bob"]);
            join_all(users.map(async |user| {
                let _held = memory.acquire(user, pool, usize::MAX).await;
                served.lock().push(user);
                tokio::task::yield_now().await;
            }))
            .await;

            let before = served.lock().iter().position(|user| *user == "bob").unwrap();
            assert!(before <= EXTERNAL_SHARES + 2, "{pool:?}: {before}");
        }
    }
}
