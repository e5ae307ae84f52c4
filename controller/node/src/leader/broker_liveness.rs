//! Detects dead brokers. A broken heartbeat stream or a refused probe makes a broker a suspect, long before its session
//! expires. A suspect that does not reconnect within the grace period is dead, and the decision loop fences it. Brokers
//! that are only silent expire through `millrace_state::Sessions`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use millrace_metadata::{BrokerImage, Image, NodeId};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use crate::clock::MonotonicClock;

/// A probe that times out proves nothing.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const CONCURRENT_PROBES: usize = 32;

/// The heartbeat streams of one broker epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Connections {
    epoch: i64,
    streams: usize,
    /// When the broker became a suspect.
    suspect_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastHeartbeat {
    /// The Raft index of the broker's image.
    pub applied: u64,
    at_ms: i64,
}

/// The connection state of current and former brokers, with at most one entry each.
pub struct BrokerLiveness {
    brokers: Mutex<BTreeMap<NodeId, Connections>>,
    heartbeats: Mutex<BTreeMap<NodeId, LastHeartbeat>>,
    changed: Notify,
    clock: MonotonicClock,
    grace_ms: i64,
}

/// Counts as an open heartbeat stream until it is dropped.
pub struct StreamGuard {
    liveness: Arc<BrokerLiveness>,
    broker: NodeId,
    epoch: i64,
}

impl BrokerLiveness {
    /// A suspect that does not reconnect within `grace_ms` counts as dead.
    pub fn new(clock: MonotonicClock, grace_ms: i64) -> BrokerLiveness {
        BrokerLiveness {
            brokers: Mutex::default(),
            heartbeats: Mutex::default(),
            changed: Notify::new(),
            clock,
            grace_ms,
        }
    }

    /// Records an open heartbeat stream of this broker epoch.
    pub fn connect(self: &Arc<Self>, broker: NodeId, epoch: i64) -> StreamGuard {
        let mut brokers = self.brokers.lock();
        let state = brokers.entry(broker).or_insert(Connections { epoch, streams: 0, suspect_ms: None });
        if state.epoch != epoch {
            *state = Connections { epoch, streams: 0, suspect_ms: None };
        }
        state.streams += 1;
        state.suspect_ms = None;
        StreamGuard { liveness: Arc::clone(self), broker, epoch }
    }

    /// Records that the broker's endpoints refuse connections.
    pub fn record_refused(&self, broker: NodeId, epoch: i64) {
        let suspect_ms = Some(self.clock.now_ms());
        let mut brokers = self.brokers.lock();
        let state = brokers.entry(broker).or_insert(Connections { epoch, streams: 0, suspect_ms });
        if state.epoch == epoch && state.streams == 0 {
            state.suspect_ms = state.suspect_ms.or(suspect_ms);
            self.changed.notify_one();
        }
    }

    fn disconnect(&self, broker: NodeId, epoch: i64) {
        let mut brokers = self.brokers.lock();
        let Some(state) = brokers.get_mut(&broker).filter(|state| state.epoch == epoch) else { return };
        state.streams = state.streams.saturating_sub(1);
        if state.streams == 0 {
            state.suspect_ms = Some(self.clock.now_ms());
            self.changed.notify_one();
        }
    }

    /// Records a heartbeat. It restarts a suspect's grace period: the heartbeat may have been delayed, and so may the
    /// broker's new connection.
    pub fn record_heartbeat(&self, broker: NodeId, epoch: i64, applied: u64) {
        let now_ms = self.clock.now_ms();
        self.heartbeats.lock().insert(broker, LastHeartbeat { applied, at_ms: now_ms });
        if let Some(state) = self.brokers.lock().get_mut(&broker).filter(|state| state.epoch == epoch) {
            state.suspect_ms = state.suspect_ms.map(|_| now_ms);
        }
    }

    /// The applied index in the broker's last heartbeat, and its age in ms.
    pub fn last_heartbeat(&self, broker: NodeId) -> Option<(u64, i64)> {
        let heartbeat = self.heartbeats.lock().get(&broker).copied()?;
        Some((heartbeat.applied, self.clock.now_ms() - heartbeat.at_ms))
    }

    /// Forgets suspects when this controller becomes active: they may have left for another leader.
    pub fn reset(&self) {
        self.brokers.lock().retain(|_, state| state.streams > 0);
        self.heartbeats.lock().clear();
    }

    pub fn is_connected(&self, broker: NodeId, epoch: i64) -> bool {
        self.brokers.lock().get(&broker).is_some_and(|state| state.epoch == epoch && state.streams > 0)
    }

    /// Removes and returns the id and epoch of a suspect whose grace period has expired.
    pub fn take_dead(&self, now_ms: i64) -> Option<(NodeId, i64)> {
        let mut brokers = self.brokers.lock();
        let (&id, &state) =
            brokers.iter().find(|(_, state)| state.suspect_ms.is_some_and(|since| now_ms - since >= self.grace_ms))?;
        brokers.remove(&id);
        Some((id, state.epoch))
    }

    /// The suspects that have not been declared dead yet.
    pub fn suspects(&self) -> Vec<NodeId> {
        self.brokers.lock().iter().filter(|(_, state)| state.suspect_ms.is_some()).map(|(id, _)| *id).collect()
    }

    /// When the next grace period expires, on the monotonic clock.
    pub fn next_expiry_ms(&self) -> Option<i64> {
        self.brokers.lock().values().filter_map(|state| state.suspect_ms).min().map(|since| since + self.grace_ms)
    }

    /// Returns when a broker becomes a suspect.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.liveness.disconnect(self.broker, self.epoch);
    }
}

/// Probes the endpoints of unfenced brokers that have not connected. This is how a new active controller finds brokers
/// that died with its predecessor. A refused connection makes the broker a suspect, which may still reconnect.
pub async fn probe(image: Arc<Image>, me: NodeId, liveness: Arc<BrokerLiveness>) {
    let brokers: Vec<Arc<BrokerImage>> =
        image.live_brokers().filter(|b| b.id != me && !liveness.is_connected(b.id, b.epoch)).cloned().collect();
    let probes = brokers.into_iter().map(|broker| {
        let liveness = Arc::clone(&liveness);
        async move {
            if refuses_all_connections(&broker).await {
                liveness.record_refused(broker.id, broker.epoch);
            }
        }
    });
    futures::stream::iter(probes).buffer_unordered(CONCURRENT_PROBES).collect::<()>().await;
}

/// Whether every endpoint of the broker refuses connections.
async fn refuses_all_connections(broker: &BrokerImage) -> bool {
    for endpoint in &broker.endpoints {
        let connecting = TcpStream::connect((endpoint.host.as_str(), endpoint.port));
        match tokio::time::timeout(PROBE_TIMEOUT, connecting).await {
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {}
            _ => return false,
        }
    }
    !broker.endpoints.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: i64 = 1_000_000;

    #[test]
    fn disconnect_makes_a_suspect_and_reconnect_clears_it() {
        let clock = MonotonicClock::new();
        let liveness = Arc::new(BrokerLiveness::new(clock, 200));
        let first = liveness.connect(1, 7);
        let second = liveness.connect(1, 7);
        drop(first);
        assert_eq!(liveness.next_expiry_ms(), None);
        drop(second);
        let expired = liveness.next_expiry_ms().unwrap();
        assert!(expired >= 200 && liveness.take_dead(expired - 1).is_none());
        let third = liveness.connect(1, 7);
        assert_eq!((liveness.next_expiry_ms(), liveness.take_dead(LATE)), (None, None));
        drop(third);
        assert_eq!(liveness.take_dead(LATE), Some((1, 7)));
        assert_eq!(liveness.take_dead(LATE), None);
    }

    #[test]
    fn heartbeat_restarts_the_grace_period() {
        let clock = MonotonicClock::new();
        let liveness = Arc::new(BrokerLiveness::new(clock, 200));
        drop(liveness.connect(1, 7));
        let expired = liveness.next_expiry_ms().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(2));
        liveness.record_heartbeat(1, 6, 0);
        assert_eq!(liveness.next_expiry_ms(), Some(expired), "a heartbeat of an earlier epoch does not count");
        liveness.record_heartbeat(1, 7, 0);
        assert!(liveness.take_dead(expired).is_none());
        assert_eq!(liveness.take_dead(LATE), Some((1, 7)));
    }

    #[test]
    fn only_the_current_broker_epoch_counts() {
        let liveness = Arc::new(BrokerLiveness::new(MonotonicClock::new(), 0));
        let old = liveness.connect(1, 7);
        let new = liveness.connect(1, 8);
        drop(old);
        assert!(liveness.is_connected(1, 8) && liveness.take_dead(LATE).is_none());
        liveness.record_refused(1, 8);
        liveness.record_refused(2, 3);
        assert_eq!((liveness.take_dead(LATE), liveness.take_dead(LATE)), (Some((2, 3)), None));
        drop(new);
        assert_eq!(liveness.take_dead(LATE), Some((1, 8)));
    }

    #[tokio::test]
    async fn probe_needs_a_refused_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint = |port| millrace_metadata::record::Endpoint {
            listener: "PLAINTEXT".into(),
            host: "127.0.0.1".into(),
            port,
            security_protocol: 0,
        };
        let mut image = Image::default();
        let registration = crate::tests::registration(1);
        image.apply(&millrace_metadata::Record::RegisterBroker {
            registration: Box::new(millrace_metadata::record::BrokerRegistration {
                endpoints: vec![endpoint(port)],
                ..registration
            }),
            epoch: 1,
            fenced: false,
            in_controlled_shutdown: false,
            index: 1,
            shutdown_at: 0,
        });
        let broker = image.broker(1).unwrap().clone();
        assert!(!refuses_all_connections(&broker).await);
        drop(listener);
        assert!(refuses_all_connections(&broker).await);
    }
}
