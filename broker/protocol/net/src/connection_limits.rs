//! Limits on total connections, connections per IP address and the creation rate. They can change at run time. Each
//! listener has its own limiter, which applies before the broker's.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use millrace_security::LogRateLimit;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Window over which the creation rate is measured.
const WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnLimits {
    /// `max.connections`
    pub total: usize,
    /// `max.connections.per.ip`
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`
    pub overrides: BTreeMap<IpAddr, usize>,
    /// `max.connection.creation.rate`
    pub per_second: u32,
}

impl Default for ConnLimits {
    fn default() -> Self {
        let unlimited = i32::MAX as usize;
        Self { total: unlimited, per_ip: unlimited, overrides: BTreeMap::new(), per_second: i32::MAX as u32 }
    }
}

/// Counts connections and enforces the limits.
#[derive(Debug)]
pub struct ConnectionLimiter {
    limits: ArcSwap<ConnLimits>,
    counts: Mutex<Counts>,
    /// Notified when a connection closes or the limits change.
    capacity_changed: Notify,
    window: Duration,
    log_limit: LogRateLimit,
}

#[derive(Debug)]
struct Counts {
    open: usize,
    per_ip: HashMap<IpAddr, usize>,
    window: Instant,
    accepted: u32,
}

impl ConnectionLimiter {
    pub fn new(limits: ConnLimits) -> Arc<Self> {
        Self::with_window(limits, WINDOW)
    }

    fn with_window(limits: ConnLimits, window: Duration) -> Arc<Self> {
        let counts = Counts { open: 0, per_ip: HashMap::new(), window: Instant::now(), accepted: 0 };
        let limits = ArcSwap::from_pointee(limits);
        let counts = Mutex::new(counts);
        Arc::new(Self { limits, counts, capacity_changed: Notify::new(), window, log_limit: LogRateLimit::new() })
    }

    /// Replaces the limits. Existing connections stay open.
    pub fn set(&self, limits: ConnLimits) {
        self.limits.store(Arc::new(limits));
        self.capacity_changed.notify_waiters();
    }

    /// Waits for a connection slot, allowing `reserve` slots above the total limit. Meanwhile, further clients wait in
    /// the listen backlog.
    pub async fn acquire(self: &Arc<Self>, reserve: usize) -> Slot {
        loop {
            let mut capacity_changed = std::pin::pin!(self.capacity_changed.notified());
            capacity_changed.as_mut().enable();
            match self.try_acquire(reserve) {
                Ok(()) => return Slot(self.clone()),
                Err(None) => {
                    if self.log_limit.allows() {
                        tracing::info!(
                            max = self.limits.load().total,
                            "connection limit reached; new connections wait (max.connections, or the open file limit)"
                        );
                    }
                    capacity_changed.await;
                }
                Err(Some(later)) => drop(tokio::time::timeout_at(later, capacity_changed).await),
            }
        }
    }

    /// If only the creation rate is exceeded, the error holds the start of the next window.
    fn try_acquire(&self, reserve: usize) -> Result<(), Option<Instant>> {
        let limits = self.limits.load();
        let mut counts = self.counts.lock();
        if counts.open >= limits.total.saturating_add(reserve) {
            return Err(None);
        }

        let now = Instant::now();
        if now >= counts.window + self.window {
            counts.window = now;
            counts.accepted = 0;
        }
        if counts.accepted >= limits.per_second {
            return Err(Some(counts.window + self.window));
        }

        counts.accepted += 1;
        counts.open += 1;
        Ok(())
    }

    /// Takes a slot for the IP address, or returns `None` if the address is at its limit.
    pub fn acquire_ip(self: &Arc<Self>, ip: IpAddr) -> Option<IpSlot> {
        let ip = ip.to_canonical();
        let limits = self.limits.load();
        let limit = limits.overrides.get(&ip).copied().unwrap_or(limits.per_ip);
        let mut counts = self.counts.lock();
        let open = counts.per_ip.entry(ip).or_insert(0);
        if *open >= limit {
            if *open == 0 {
                counts.per_ip.remove(&ip);
            }
            return None;
        }

        *open += 1;
        Some(IpSlot { limiter: self.clone(), ip })
    }
}

/// Counts against the total limit until dropped.
#[derive(Debug)]
pub struct Slot(Arc<ConnectionLimiter>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.counts.lock().open -= 1;
        self.0.capacity_changed.notify_one();
    }
}

/// Counts against the per-IP limit until dropped.
#[derive(Debug)]
pub struct IpSlot {
    limiter: Arc<ConnectionLimiter>,
    ip: IpAddr,
}

impl Drop for IpSlot {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts.lock();
        if let Some(open) = counts.per_ip.get_mut(&self.ip) {
            *open -= 1;
            if *open == 0 {
                counts.per_ip.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test]
    async fn total_limit_is_enforced_and_can_be_raised() {
        let limiter = ConnectionLimiter::new(ConnLimits { total: 1, ..ConnLimits::default() });
        let first = limiter.acquire(0).await;
        let waiting = tokio::spawn({
            let limiter = limiter.clone();
            async move { limiter.acquire(0).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(first);
        let second = waiting.await.unwrap();
        limiter.set(ConnLimits { total: 2, ..ConnLimits::default() });
        let third = limiter.acquire(0).await;
        drop((second, third));
        assert_eq!(limiter.counts.lock().open, 0);
    }

    #[tokio::test]
    async fn brokers_connect_when_clients_hold_every_slot() {
        let limiter = ConnectionLimiter::new(ConnLimits { total: 1, ..ConnLimits::default() });
        let client = limiter.acquire(0).await;
        let brokers = (limiter.acquire(2).await, limiter.acquire(2).await);
        assert!(limiter.try_acquire(2).is_err());
        drop(client);
        assert!(limiter.try_acquire(0).is_err() && limiter.try_acquire(2).is_ok());
        drop(brokers);
    }

    #[tokio::test(start_paused = true)]
    async fn creation_rate_is_limited() {
        let window = Duration::from_millis(40);
        let limiter = ConnectionLimiter::with_window(ConnLimits { per_second: 3, ..ConnLimits::default() }, window);
        let began = Instant::now();
        let mut held = Vec::new();
        for _ in 0..7 {
            held.push((limiter.acquire(0).await, limiter.acquire_ip(ip(1)).unwrap()));
        }
        assert_eq!(began.elapsed(), 2 * window, "the fourth and the seventh wait");
    }

    #[tokio::test]
    async fn per_ip_limit_is_enforced() {
        let overrides = BTreeMap::from([(ip(2), 2), (ip(3), 0)]);
        let limiter = ConnectionLimiter::new(ConnLimits { per_ip: 1, overrides, ..ConnLimits::default() });
        let one = limiter.acquire_ip(ip(1)).unwrap();
        assert!(limiter.acquire_ip(ip(1)).is_none());
        assert!(limiter.acquire_ip("::ffff:10.0.0.1".parse().unwrap()).is_none());
        let two = (limiter.acquire_ip(ip(2)).unwrap(), limiter.acquire_ip(ip(2)).unwrap());
        assert!(limiter.acquire_ip(ip(2)).is_none());
        assert!(limiter.acquire_ip(ip(3)).is_none());
        drop((one, two));
        assert!(limiter.counts.lock().per_ip.is_empty());
    }
}
