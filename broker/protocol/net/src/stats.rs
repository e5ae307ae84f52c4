//! Metrics of the network layer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::close_reason::CloseReason;

/// Counters since the start, and the number of open connections.
#[derive(Debug, Default)]
pub struct NetStats {
    /// Connections accepted.
    pub accepted: AtomicU64,
    /// Connections open now.
    pub open: AtomicU64,
    /// Open connections by listener.
    pub listeners: BTreeMap<Arc<str>, AtomicU64>,
    /// Connections rejected by per-IP limits.
    pub rejected_per_ip: AtomicU64,
    /// Connections closed for a protocol violation or a timeout other than the idle timeout.
    pub refused: AtomicU64,
    /// Connections closed by a handler panic.
    pub panicked: AtomicU64,
    /// Connections closed by the idle timeout.
    pub idle: AtomicU64,
    /// Completed TLS handshakes.
    pub handshakes: AtomicU64,
    pub handshakes_failed: AtomicU64,
    /// Request bytes.
    pub bytes_in: AtomicU64,
    /// Response bytes.
    pub bytes_out: AtomicU64,
}

impl NetStats {
    pub fn new(listeners: impl Iterator<Item = Arc<str>>) -> Self {
        let listeners = listeners.map(|listener| (listener, AtomicU64::new(0))).collect();
        Self { listeners, ..Self::default() }
    }

    pub(super) fn count_open(&self, listener: &str) {
        self.accepted.fetch_add(1, Ordering::Relaxed);
        self.open.fetch_add(1, Ordering::Relaxed);
        if let Some(open) = self.listeners.get(listener) {
            open.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn count_close(&self, listener: &str, reason: &CloseReason) {
        self.open.fetch_sub(1, Ordering::Relaxed);
        if let Some(open) = self.listeners.get(listener) {
            open.fetch_sub(1, Ordering::Relaxed);
        }
        let counter = match reason {
            CloseReason::Eof | CloseReason::Shutdown | CloseReason::Redirected | CloseReason::Io(_) => return,
            CloseReason::Idle => &self.idle,
            CloseReason::Refused(_) => &self.refused,
            CloseReason::Panic(_) => &self.panicked,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
