//! Client quotas by user, client id and IP address (KIP-13, 124, 219, 599, 612).
//!
//! Each connection caches its [`Meters`], so requests contend on a lock only if they share a quota. Without quotas, a
//! request costs one atomic load.

mod bucket_registry;
mod meters;
mod resolver;
mod token_bucket;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use millrace_metadata::quota::{QuotaKey, Quotas as Facts};

use bucket_registry::Shelf;
pub use meters::{Meter, Meters, Remembered};
use resolver::AddressRates;
use token_bucket::Limit;

/// Determines the burst size: `samples` (`quota.window.num`) times `seconds` (`quota.window.size.seconds`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    pub samples: u32,
    pub seconds: u32,
}

impl Windows {
    /// Seconds in all samples but the last, which Kafka treats as incomplete.
    fn whole(self) -> f64 {
        f64::from(self.samples.saturating_sub(1).max(1)) * f64::from(self.seconds)
    }

    fn all(self) -> f64 {
        f64::from(self.samples) * f64::from(self.seconds)
    }
}

/// A broker's quota window settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaWindows {
    pub clients: Windows,
    /// For controller mutations (`controller.quota.window.…`).
    pub mutations: Windows,
}

/// The configured quotas and their usage.
#[derive(Debug)]
pub struct Quotas {
    windows: QuotaWindows,
    /// Version of `config`, or 0 while there are no user or client id quotas.
    turn: AtomicU64,
    rules: ArcSwap<Rules>,
    shelf: Shelf,
}

#[derive(Debug, Default)]
struct Rules {
    turn: u64,
    clients: Arc<Facts>,
    addresses: AddressRates,
}

impl Quotas {
    /// Starts without quotas.
    pub fn new(windows: QuotaWindows) -> Self {
        Self { windows, turn: AtomicU64::new(0), rules: ArcSwap::default(), shelf: Shelf::default() }
    }

    /// Replaces all quotas. Earlier usage still counts.
    pub fn follow(&self, facts: &Arc<Facts>) {
        let turn = self.rules.load().turn + 1;
        let addresses = AddressRates::of(facts);
        let of_clients =
            facts.values().any(|limits| limits.iter().any(|(key, _)| key != QuotaKey::ConnectionCreationRate));
        self.rules.store(Arc::new(Rules { turn, clients: facts.clone(), addresses }));
        self.turn.store(if of_clients { turn } else { 0 }, Ordering::Release);
    }

    /// The client's meters, or `None` if no quota applies. `cache` belongs to the connection.
    pub fn meters(
        &self,
        remembered: &Remembered,
        user: &str,
        client: &str,
        now_ms: impl FnOnce() -> i64,
    ) -> Option<Arc<Meters>> {
        let turn = self.turn.load(Ordering::Acquire);
        if turn == 0 {
            return None;
        }
        remembered.get(turn, client, || {
            let (rules, now_ms) = (self.rules.load(), now_ms());
            let meter = |key| {
                let found = resolver::find(&rules.clients, key, user, client)?;
                let (limit, start) = self.limit(key, found.rate);
                let bucket = self.shelf.bucket((key, found.user, found.client), (limit, start), now_ms);
                Some(Meter::new(bucket, limit, self.longest(key)))
            };
            Meters::new(rules.turn, client, meter)
        })
    }

    /// Records a new connection from `ip`. Above the connection creation rate, returns the delay in ms as `Err`.
    pub fn connect(&self, ip: IpAddr, now_ms: impl FnOnce() -> i64) -> Result<(), u64> {
        let rules = self.rules.load();
        if rules.addresses.is_empty() {
            return Ok(());
        }
        let ip = ip.to_canonical();
        let Some(rate) = rules.addresses.get(ip) else { return Ok(()) };
        let (key, now_ms) = (QuotaKey::ConnectionCreationRate, now_ms());
        let (limit, start) = self.limit(key, rate);
        let bucket = self.shelf.bucket((key, Some(&ip.to_string()), None), (limit, start), now_ms);
        Meter::new(bucket, limit, self.longest(key)).take_if_there(1.0, now_ms)
    }

    /// The limit and the initial level of a new bucket. Buckets start full, except for byte rates: a burst of ten
    /// seconds' traffic is what those quotas protect other clients from.
    fn limit(&self, key: QuotaKey, rate: f64) -> (Limit, f64) {
        let seconds = match key {
            QuotaKey::ControllerMutationRate => self.windows.mutations.all(),
            _ => self.windows.clients.whole(),
        };
        let most = rate * seconds;
        let start = match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => rate * self.window() / 2.0,
            _ => most,
        };
        (Limit { rate, most }, start)
    }

    fn window(&self) -> f64 {
        f64::from(self.windows.clients.seconds)
    }

    /// Caps the throttle time at one window, except for byte rates and controller mutations (`boundedThrottleTime`).
    fn longest(&self, key: QuotaKey) -> Option<u64> {
        let bounded = matches!(key, QuotaKey::RequestPercentage | QuotaKey::ConnectionCreationRate);
        bounded.then(|| u64::from(self.windows.clients.seconds) * 1000)
    }
}

#[cfg(test)]
mod tests;
