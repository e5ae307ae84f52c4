//! The open connections of a port. When it is full, an inactive connection is closed for a new one.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::peer::Connection;

/// A connection that was opened or used more recently is never closed for another.
const MIN_INACTIVITY: Duration = Duration::from_secs(1);
/// The same, with a request in flight or from an address with fewer connections than the average.
const LONG_INACTIVITY: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Counts as open until it is dropped or told to close.
pub(crate) struct OpenConnection {
    pub state: Arc<Connection>,
    address: IpAddr,
    opened: Instant,
    /// The time of the latest request or response data.
    used: Mutex<Option<Instant>>,
    requests: AtomicUsize,
}

/// A request, until its response has been produced.
pub(crate) struct InFlight(Arc<OpenConnection>);

impl InFlight {
    pub fn record_use(&self) {
        *self.0.used.lock() = Some(Instant::now());
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.record_use();
        self.0.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

impl OpenConnection {
    pub fn begin_request(self: &Arc<Self>) -> InFlight {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let request = InFlight(self.clone());
        request.record_use();
        request
    }

    fn is_idle(&self) -> bool {
        self.requests.load(Ordering::Relaxed) == 0
    }

    pub fn last_use(&self) -> Option<Instant> {
        *self.used.lock()
    }

    fn inactivity(&self) -> Duration {
        self.last_use().unwrap_or(self.opened).elapsed()
    }
}

pub(crate) struct Connections {
    limit: usize,
    /// Closed ones stay until the limit is reached.
    entries: Vec<Weak<OpenConnection>>,
}

impl Connections {
    pub fn new(limit: usize) -> Connections {
        Connections { limit, entries: Vec::new() }
    }

    /// Waits while the port is full of active connections.
    pub async fn add(&mut self, address: IpAddr) -> Arc<OpenConnection> {
        while self.entries.len() >= self.limit && !self.make_room() {
            sleep(POLL_INTERVAL).await;
        }

        let open = Arc::new(OpenConnection {
            state: Arc::default(),
            address,
            opened: Instant::now(),
            used: Mutex::default(),
            requests: AtomicUsize::new(0),
        });
        self.entries.push(Arc::downgrade(&open));
        open
    }

    /// Closes a connection if the port is full. An authenticated user's request is never interrupted.
    fn make_room(&mut self) -> bool {
        self.entries.retain(|entry| entry.upgrade().is_some_and(|open| !open.state.close.is_cancelled()));
        if self.entries.len() < self.limit {
            return true;
        }

        let all: Vec<_> = self.entries.iter().filter_map(Weak::upgrade).collect();
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        for open in &all {
            *counts.entry(open.address).or_default() += 1;
        }

        let can_close = |open: &&Arc<OpenConnection>| {
            let has_few = counts[&open.address] * counts.len() < all.len();
            let patience = if has_few || !open.is_idle() { LONG_INACTIVITY } else { MIN_INACTIVITY };
            open.inactivity() >= patience && (open.is_idle() || !open.state.is_authenticated())
        };
        let chosen =
            all.iter().filter(can_close).max_by_key(|open| (open.is_idle(), counts[&open.address], open.inactivity()));
        let Some(chosen) = chosen else { return false };
        chosen.state.close.cancel();
        true
    }
}
