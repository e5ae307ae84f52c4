//! Memory that callers share. Each gets a part of it, and loses it if it is slow while another waits.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::peer::Pace;

/// Well below the timeouts of AWS's SDKs.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How often a waiting caller looks for slow peers.
const EVICTION_INTERVAL: Duration = Duration::from_millis(250);
/// A reservation must leave this multiple of its size free, so that smaller ones still fit,
const HEADROOM_FACTOR: usize = 4;
/// but at most a caller's share divided by this.
const HEADROOM_DIVISOR: usize = 16;

/// The budget, or the caller's share of it, is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exhausted;

/// Whom a reservation is charged to.
#[derive(Debug, Clone)]
pub struct Holder {
    /// A principal, or an address before authentication.
    pub caller: Arc<str>,
    pub pace: Pace,
}

#[derive(Clone)]
pub struct Budget(Arc<Shared>);

struct Shared {
    total_bytes: usize,
    share_bytes: usize,
    state: Mutex<State>,
    released: Notify,
}

#[derive(Default)]
struct State {
    bytes: usize,
    next_id: u64,
    accounts: HashMap<Arc<str>, Account>,
}

#[derive(Default)]
struct Account {
    bytes: usize,
    /// By reservation id.
    peers: HashMap<u64, Pace>,
}

/// Returns its bytes when it is dropped.
pub struct Reservation {
    budget: Budget,
    caller: Arc<str>,
    id: u64,
    bytes: usize,
}

fn share(bytes: usize) -> usize {
    bytes / 3 * 2
}

impl Budget {
    /// One caller may use two thirds of what the others leave of `total_bytes`. Its first reservation only has to fit.
    pub fn new(total_bytes: usize) -> Budget {
        let share_bytes = share(total_bytes);
        Budget(Arc::new(Shared { total_bytes, share_bytes, state: Mutex::default(), released: Notify::new() }))
    }

    /// Reserves `bytes`, or the caller's share if that is smaller.
    pub fn try_reserve(&self, holder: &Holder, bytes: usize) -> Result<Reservation, Exhausted> {
        let (bytes, needed) = self.demand(bytes);
        let mut state = self.0.state.lock();
        let own = state.accounts.get(&holder.caller).map_or(0, |account| account.bytes);
        let left_by_others = self.0.total_bytes - (state.bytes - own);
        let limit = if own == 0 { left_by_others } else { share(left_by_others) };
        if own + needed > limit {
            return Err(Exhausted);
        }

        let id = state.next_id;
        state.next_id += 1;
        state.bytes += bytes;

        let account = state.accounts.entry(holder.caller.clone()).or_default();
        account.bytes += bytes;
        account.peers.insert(id, holder.pace.clone());
        Ok(Reservation { budget: self.clone(), caller: holder.caller.clone(), id, bytes })
    }

    /// As [`Budget::try_reserve`]. On failure it disconnects the slow peers in the way, so that a retry can succeed.
    pub fn reserve_or_evict(&self, holder: &Holder, bytes: usize) -> Result<Reservation, Exhausted> {
        self.try_reserve(holder, bytes).inspect_err(|_| self.evict(holder, bytes))
    }

    /// As [`Budget::reserve_or_evict`], and waits up to 10 s.
    pub async fn reserve(&self, holder: &Holder, bytes: usize) -> Result<Reservation, Exhausted> {
        let began = Instant::now();
        let mut next_eviction = began;
        loop {
            let mut released = pin!(self.0.released.notified());
            released.as_mut().enable();

            let reserved = self.try_reserve(holder, bytes);
            if reserved.is_ok() || began.elapsed() >= MAX_WAIT {
                return reserved;
            }

            holder.pace.pause();
            if Instant::now() >= next_eviction {
                self.evict(holder, bytes);
                next_eviction = Instant::now() + EVICTION_INTERVAL;
            }
            let _ = timeout_at(next_eviction, released).await;
        }
    }

    /// The bytes to reserve, and those that must be free.
    fn demand(&self, bytes: usize) -> (usize, usize) {
        let headroom = bytes.saturating_mul(HEADROOM_FACTOR).min(self.0.share_bytes / HEADROOM_DIVISOR);
        let bytes = bytes.min(self.0.share_bytes - headroom);
        (bytes, bytes + headroom)
    }

    /// A caller that is limited by its own share disconnects only its own peers.
    fn evict(&self, holder: &Holder, bytes: usize) {
        let (_, needed) = self.demand(bytes);
        let state = self.0.state.lock();
        let own = state.accounts.get(&holder.caller).map_or(0, |account| account.bytes);
        let is_within_share = own + needed <= self.0.share_bytes;

        let now = Instant::now();
        let accounts = state.accounts.iter().filter(|(caller, _)| is_within_share || **caller == holder.caller);
        for pace in accounts.flat_map(|(_, account)| account.peers.values()) {
            pace.abort_if_slow(now);
        }
    }
}

impl Reservation {
    /// Keeps as much as `buffer` takes, until its last slice is dropped.
    pub fn attach(mut self, mut buffer: Vec<u8>) -> Bytes {
        buffer.shrink_to_fit();
        self.release(self.bytes.saturating_sub(buffer.len()));
        Bytes::from_owner(ReservedBuffer { buffer, _reservation: self })
    }

    fn release(&mut self, bytes: usize) {
        let shared = &self.budget.0;
        let mut state = shared.state.lock();
        self.bytes -= bytes;
        state.bytes -= bytes;

        if let Some(account) = state.accounts.get_mut(&self.caller) {
            account.bytes -= bytes;
            if self.bytes == 0 {
                account.peers.remove(&self.id);
            }
            if account.peers.is_empty() {
                state.accounts.remove(&self.caller);
            }
        }

        drop(state);
        shared.released.notify_waiters();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

struct ReservedBuffer {
    buffer: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(caller: &str) -> Holder {
        Holder { caller: caller.into(), pace: Pace::default() }
    }

    fn is_aborted(holder: &Holder) -> bool {
        holder.pace.connection.abort.is_cancelled()
    }

    #[test]
    fn a_caller_leaves_room_for_others_and_for_its_own_small_requests() {
        let budget = Budget::new(2400);
        let held: Vec<_> = std::iter::from_fn(|| budget.try_reserve(&holder("a"), 100).ok()).collect();

        assert_eq!(held.len(), 15);
        assert!(budget.try_reserve(&holder("a"), 20).is_ok());
        assert!(budget.try_reserve(&holder("b"), 800).is_ok());

        drop(held);
        let buffer = budget.try_reserve(&holder("a"), usize::MAX).unwrap().attach(vec![0; 7]);
        assert_eq!(budget.0.state.lock().bytes, 7);
        drop(buffer);
        assert!(budget.0.state.lock().accounts.is_empty());
    }

    #[test]
    fn several_callers_together_leave_room_for_another() {
        let budget = Budget::new(27_000);
        let mut held = Vec::new();
        for caller in ["a", "b", "c"] {
            held.extend(std::iter::from_fn(|| budget.try_reserve(&holder(caller), 10).ok()));
        }

        assert!(budget.try_reserve(&holder("d"), 200).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_response_cannot_hold_the_budget() {
        let budget = Budget::new(2400);
        let throttled = holder("throttled");
        let _held = budget.try_reserve(&throttled, 1500).unwrap();
        throttled.pace.advance(0);

        let other = async {
            throttled.pace.pause();
            budget.reserve(&holder("other"), 1500).await.err()
        };
        tokio::join!(throttled.pace.throttle(MAX_WAIT), other);
        assert!(is_aborted(&throttled));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_peer_that_is_in_the_way_is_disconnected() {
        let budget = Budget::new(2400);
        let slow = holder("slow");
        let working = holder("working");
        let _held = [budget.try_reserve(&slow, 700).unwrap(), budget.try_reserve(&working, 1500).unwrap()];
        slow.pace.advance(0);

        assert_eq!(budget.reserve(&holder("working"), 500).await.err(), Some(Exhausted));
        assert!(!is_aborted(&slow));

        assert_eq!(budget.reserve(&holder("other"), 500).await.err(), Some(Exhausted));
        assert!(is_aborted(&slow) && !is_aborted(&working));
    }
}
