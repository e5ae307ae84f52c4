//! What the network layer counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::close_reason::End;

/// Counters since the start, and the number of open connections.
#[derive(Debug, Default)]
pub struct NetStats {
    /// Connections accepted.
    pub accepted: AtomicU64,
    /// Connections open now.
    pub open: AtomicU64,
    /// The same, by listener.
    pub listeners: BTreeMap<Arc<str>, AtomicU64>,
    /// Connections turned away for `max.connections.per.ip`.
    pub turned_away: AtomicU64,
    /// Connections that we ended because the client broke the protocol or
    /// dawdled.
    pub refused: AtomicU64,
    /// Connections ended by a handler's panic.
    pub panicked: AtomicU64,
    /// Connections ended for silence.
    pub idle: AtomicU64,
    /// TLS handshakes that came to their end.
    pub handshakes: AtomicU64,
    /// Those that failed.
    pub handshakes_failed: AtomicU64,
    /// Bytes of requests.
    pub bytes_in: AtomicU64,
    /// Bytes of answers.
    pub bytes_out: AtomicU64,
}

impl NetStats {
    /// Counters for these listeners.
    pub fn new(listeners: impl Iterator<Item = Arc<str>>) -> Self {
        let listeners = listeners.map(|listener| (listener, AtomicU64::new(0))).collect();
        Self { listeners, ..Self::default() }
    }

    pub(super) fn count_begin(&self, listener: &str) {
        self.accepted.fetch_add(1, Ordering::Relaxed);
        self.open.fetch_add(1, Ordering::Relaxed);
        if let Some(open) = self.listeners.get(listener) {
            open.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn count_end(&self, listener: &str, end: &End) {
        self.open.fetch_sub(1, Ordering::Relaxed);
        if let Some(open) = self.listeners.get(listener) {
            open.fetch_sub(1, Ordering::Relaxed);
        }
        let counter = match end {
            End::Eof | End::Shutdown | End::Parted | End::Io(_) => return,
            End::Idle => &self.idle,
            End::Refused(_) => &self.refused,
            End::Panic(_) => &self.panicked,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
