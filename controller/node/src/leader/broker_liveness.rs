//! Which brokers are connected to the active controller. A connection that breaks is the first sign of a process that
//! died, long before its session runs out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use millrace_metadata::{BrokerImage, Image, NodeId};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use crate::clock::Steady;

/// A probe that gets no answer says nothing.
const PROBE_WAIT: Duration = Duration::from_millis(500);
/// Probes at the same time.
const PROBES: usize = 32;

/// A broker's connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Here {
    epoch: i64,
    streams: usize,
    /// Since when it is a suspect.
    suspect_ms: Option<i64>,
}

/// A broker's last word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beat {
    /// Raft index of its image then.
    pub applied: u64,
    at_ms: i64,
}

/// Brokers that are or were connected; at most one entry for each.
pub struct Presence {
    brokers: Mutex<BTreeMap<NodeId, Here>>,
    beats: Mutex<BTreeMap<NodeId, Beat>>,
    changed: Notify,
    clock: Steady,
    grace_ms: i64,
}

/// A connection of a broker; it ends when this is dropped.
pub struct Stay {
    presence: Arc<Presence>,
    broker: NodeId,
    epoch: i64,
}

impl Presence {
    /// A suspect that does not come back within `grace_ms` counts as dead.
    pub fn new(clock: Steady, grace_ms: i64) -> Presence {
        Presence { brokers: Mutex::default(), beats: Mutex::default(), changed: Notify::new(), clock, grace_ms }
    }

    /// The broker is connected, in this epoch.
    pub fn come(self: &Arc<Self>, broker: NodeId, epoch: i64) -> Stay {
        let mut brokers = self.brokers.lock();
        let here = brokers.entry(broker).or_insert(Here { epoch, streams: 0, suspect_ms: None });
        if here.epoch != epoch {
            *here = Here { epoch, streams: 0, suspect_ms: None };
        }
        here.streams += 1;
        here.suspect_ms = None;
        Stay { presence: Arc::clone(self), broker, epoch }
    }

    /// Nothing listens at the broker's address.
    pub fn refused(&self, broker: NodeId, epoch: i64) {
        let suspect_ms = Some(self.clock.now_ms());
        let mut brokers = self.brokers.lock();
        let here = brokers.entry(broker).or_insert(Here { epoch, streams: 0, suspect_ms });
        if here.epoch == epoch && here.streams == 0 {
            here.suspect_ms = here.suspect_ms.or(suspect_ms);
            self.changed.notify_one();
        }
    }

    fn leave(&self, broker: NodeId, epoch: i64) {
        let mut brokers = self.brokers.lock();
        let Some(here) = brokers.get_mut(&broker).filter(|here| here.epoch == epoch) else { return };
        here.streams = here.streams.saturating_sub(1);
        if here.streams == 0 {
            here.suspect_ms = Some(self.clock.now_ms());
            self.changed.notify_one();
        }
    }

    /// The broker was heard of. If it is a suspect, it gets its time to come back anew: what it said may have waited, as
    /// its new connection does.
    pub fn note(&self, broker: NodeId, epoch: i64, applied: u64) {
        let now_ms = self.clock.now_ms();
        self.beats.lock().insert(broker, Beat { applied, at_ms: now_ms });
        if let Some(here) = self.brokers.lock().get_mut(&broker).filter(|here| here.epoch == epoch) {
            here.suspect_ms = here.suspect_ms.map(|_| now_ms);
        }
    }

    /// What the broker last said, and how many ms ago.
    pub fn last_beat(&self, broker: NodeId) -> Option<(u64, i64)> {
        let beat = self.beats.lock().get(&broker).copied()?;
        Some((beat.applied, self.clock.now_ms() - beat.at_ms))
    }

    /// This controller begins anew: whoever left when it did not lead may be with another one.
    pub fn begin(&self) {
        self.brokers.lock().retain(|_, here| here.streams > 0);
        self.beats.lock().clear();
    }

    pub fn is_here(&self, broker: NodeId, epoch: i64) -> bool {
        self.brokers.lock().get(&broker).is_some_and(|here| here.epoch == epoch && here.streams > 0)
    }

    /// A suspect whose grace is over: broker and epoch. It is forgotten with this.
    pub fn take_dead(&self, now_ms: i64) -> Option<(NodeId, i64)> {
        let mut brokers = self.brokers.lock();
        let over = |here: &Here| here.suspect_ms.is_some_and(|since| now_ms - since >= self.grace_ms);
        let (id, here) = brokers.iter().find(|(_, here)| over(here)).map(|(id, here)| (*id, *here))?;
        brokers.remove(&id);
        Some((id, here.epoch))
    }

    /// The brokers whose connections have broken and whose grace is not over yet.
    pub fn suspects(&self) -> Vec<NodeId> {
        self.brokers.lock().iter().filter(|(_, here)| here.suspect_ms.is_some()).map(|(id, _)| *id).collect()
    }

    /// When the next grace is over, in ms of the steady clock.
    pub fn next_ms(&self) -> Option<i64> {
        self.brokers.lock().values().filter_map(|here| here.suspect_ms).min().map(|since| since + self.grace_ms)
    }

    /// Returns when a broker became a suspect.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for Stay {
    fn drop(&mut self) {
        self.presence.leave(self.broker, self.epoch);
    }
}

/// Asks at the addresses of brokers that should be alive whether anybody listens there: a new active controller finds
/// out in this way who died with its predecessor. A refusal makes a suspect, which may still come.
pub async fn probe(image: Arc<Image>, me: NodeId, presence: Arc<Presence>) {
    let absent = |b: &&Arc<BrokerImage>| b.id != me && !presence.is_here(b.id, b.epoch);
    let brokers: Vec<Arc<BrokerImage>> = image.live_brokers().filter(absent).cloned().collect();
    let probes = brokers.into_iter().map(|broker| {
        let presence = Arc::clone(&presence);
        async move {
            if is_dead(&broker).await {
                presence.refused(broker.id, broker.epoch);
            }
        }
    });
    futures::stream::iter(probes).buffer_unordered(PROBES).collect::<()>().await;
}

/// Whether the broker's machine says that nobody listens at any of the broker's addresses.
async fn is_dead(broker: &BrokerImage) -> bool {
    for endpoint in &broker.endpoints {
        let connecting = TcpStream::connect((endpoint.host.as_str(), endpoint.port));
        match tokio::time::timeout(PROBE_WAIT, connecting).await {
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
    fn a_broken_connection_makes_a_suspect_and_a_new_one_clears_it() {
        let clock = Steady::new();
        let presence = Arc::new(Presence::new(clock, 200));
        let first = presence.come(1, 7);
        let second = presence.come(1, 7);
        drop(first);
        assert_eq!(presence.next_ms(), None);
        drop(second);
        let over = presence.next_ms().unwrap();
        assert!(over >= 200 && presence.take_dead(over - 1).is_none());
        let third = presence.come(1, 7);
        assert_eq!((presence.next_ms(), presence.take_dead(LATE)), (None, None));
        drop(third);
        assert_eq!(presence.take_dead(LATE), Some((1, 7)));
        assert_eq!(presence.take_dead(LATE), None);
    }

    #[test]
    fn whoever_is_heard_of_has_his_time_to_come_back_anew() {
        let clock = Steady::new();
        let presence = Arc::new(Presence::new(clock, 200));
        drop(presence.come(1, 7));
        let over = presence.next_ms().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(2));
        presence.note(1, 6, 0);
        assert_eq!(presence.next_ms(), Some(over), "that was an earlier one");
        presence.note(1, 7, 0);
        assert!(presence.take_dead(over).is_none());
        assert_eq!(presence.take_dead(LATE), Some((1, 7)));
    }

    #[test]
    fn only_the_present_incarnation_counts() {
        let presence = Arc::new(Presence::new(Steady::new(), 0));
        let old = presence.come(1, 7);
        let new = presence.come(1, 8);
        drop(old);
        assert!(presence.is_here(1, 8) && presence.take_dead(LATE).is_none());
        presence.refused(1, 8);
        presence.refused(2, 3);
        assert_eq!((presence.take_dead(LATE), presence.take_dead(LATE)), (Some((2, 3)), None));
        drop(new);
        assert_eq!(presence.take_dead(LATE), Some((1, 8)));
    }

    #[tokio::test]
    async fn only_a_refusal_proves_a_death() {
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
        assert!(!is_dead(&broker).await);
        drop(listener);
        assert!(is_dead(&broker).await);
    }
}
