//! Measures failover time: the longest gap between one producer's acknowledgements, from just before a disruption until
//! well after recovery.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;

use super::Cluster;
use crate::raw::calls::produce_body;
use crate::raw::{Conn, ProducePart, sample_batch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// kill -9 of the partition's leader, which is not the active controller.
    KillLeader,
    /// kill -9 of the active controller, which does not lead the partition.
    KillController,
    /// kill -9 of a node that is both.
    KillBoth,
    /// Drops all packets to and from the partition's leader. Needs namespaces.
    IsolateLeader,
    /// Like `IsolateLeader`, for a leader that is also the active controller.
    IsolateBoth,
    /// Restarts each node with SIGTERM, and waits for a full ISR in between.
    RollingRestart,
}

impl Disruption {
    pub const ALL: [Disruption; 6] = [
        Disruption::KillLeader,
        Disruption::KillController,
        Disruption::KillBoth,
        Disruption::IsolateLeader,
        Disruption::IsolateBoth,
        Disruption::RollingRestart,
    ];

    /// Whether it needs network namespaces.
    pub fn needs_namespaces(self) -> bool {
        matches!(self, Disruption::IsolateLeader | Disruption::IsolateBoth)
    }

    pub fn name(self) -> &'static str {
        match self {
            Disruption::KillLeader => "leader killed",
            Disruption::KillController => "active controller killed",
            Disruption::KillBoth => "leader and active controller killed",
            Disruption::IsolateLeader => "leader cut off silently",
            Disruption::IsolateBoth => "leader and active controller cut off silently",
            Disruption::RollingRestart => "controlled rolling restart",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Gap {
    /// Between two acknowledgements.
    pub longest: Duration,
    /// The longest gap during each node's restart. Other disruptions have one entry.
    pub each: Vec<Duration>,
    /// Error responses and lost connections. NOT_LEADER_OR_FOLLOWER is excluded, because clients handle it. A rolling
    /// restart should cause no others.
    pub errors: Vec<String>,
}

const TIMEOUT: Duration = Duration::from_secs(90);
/// How long the producer is observed after recovery.
const OBSERVE: Duration = Duration::from_secs(2);
/// The producer's request timeout. When a leader is unresponsive, it reconnects and refreshes its metadata.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);
const NOT_LEADER: i16 = 6;
const PAUSE: Duration = Duration::from_millis(2);

/// Injects one disruption, measures the gap on partition 0, and restores the cluster. The topic must exist with a full
/// ISR. [`Disruption::KillBoth`] and [`Disruption::IsolateBoth`] need combined roles.
pub fn gap(cluster: &mut Cluster, topic: &str, disruption: Disruption) -> anyhow::Result<Gap> {
    let victim = arrange(cluster, topic, disruption)?;
    let stop = AtomicBool::new(false);
    let has_ack = AtomicBool::new(false);
    let addrs: Vec<_> = cluster.brokers().into_iter().map(|id| (id, cluster.addr(id))).collect();
    let seen = std::thread::scope(|scope| {
        let producer = scope.spawn(|| Producer { addrs, topic, stop: &stop, has_ack: &has_ack }.run());

        // Without an acknowledgement before the disruption, its gap would not be measured.
        let started = cluster.wait("a first ack", TIMEOUT, |_| Ok(has_ack.load(Ordering::Relaxed).then_some(())));
        let injected = started.and_then(|()| inject(cluster, topic, disruption, victim));
        stop.store(true, Ordering::Relaxed);
        let seen = producer.join().map_err(|_| anyhow::anyhow!("the producer panicked"))?;
        injected.map(|boundaries| (seen, boundaries))
    });
    let back = restore(cluster, topic, disruption, victim);
    let ((acks, errors), boundaries) = seen?;
    back?;
    let gaps: Vec<(Instant, Duration)> = acks.windows(2).map(|w| (w[0], w[1] - w[0])).collect();
    let within = |from: Instant, to: Instant| {
        gaps.iter().filter(|(at, gap)| *at + *gap >= from && *at <= to).map(|(_, gap)| *gap).max().unwrap_or_default()
    };
    let each: Vec<Duration> = boundaries.windows(2).map(|w| within(w[0], w[1])).collect();
    Ok(Gap { longest: each.iter().copied().max().unwrap_or_default(), each, errors })
}

/// Commits an offset, kills and restarts every node, and returns how long it took until the offset was served again.
pub fn recover_committed_offset(cluster: &mut Cluster, topic: &str) -> anyhow::Result<Duration> {
    const GROUP: &str = "recovered";
    const OFFSET: i64 = 7;
    let coordinator = |cluster: &Cluster| cluster.connect(cluster.on_any_broker(|conn| conn.coordinator(GROUP))?);
    cluster.wait("an acknowledged commit", TIMEOUT, |cluster| {
        Ok(coordinator(cluster).and_then(|mut conn| conn.commit(GROUP, topic, OFFSET)).ok().filter(|error| *error == 0))
    })?;
    cluster.ids().into_iter().try_for_each(|id| cluster.kill9(id))?;
    let start = Instant::now();
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    let (_, offset) = cluster.wait("the committed offset", TIMEOUT, |cluster| {
        let found = coordinator(cluster).and_then(|mut conn| conn.committed(GROUP, topic, 0));
        Ok(found.ok().filter(|(error, _)| *error == 0))
    })?;
    anyhow::ensure!(offset == OFFSET, "committed offset {OFFSET}, but the coordinator returned {offset}");
    Ok(start.elapsed())
}

/// Moves the leader to the same node as the active controller or to another, as required. Returns the node to disrupt.
fn arrange(cluster: &mut Cluster, topic: &str, disruption: Disruption) -> anyhow::Result<i32> {
    cluster.wait_in_sync(topic, TIMEOUT)?;
    let active = cluster.active_controller()?;
    let leader = cluster.leader(topic, 0)?;
    let wanted = match disruption {
        Disruption::KillBoth | Disruption::IsolateBoth => cluster.brokers().into_iter().find(|id| *id == active),
        Disruption::KillLeader | Disruption::KillController | Disruption::IsolateLeader if leader == active => {
            cluster.brokers().into_iter().find(|id| *id != active)
        }
        _ => Some(leader),
    };
    let wanted = wanted.context("the active controller is not a broker")?;
    if leader != wanted {
        lead(cluster, topic, wanted)?;
    }
    Ok(if disruption == Disruption::KillController { active } else { wanted })
}

/// Makes `broker` the leader of partition 0.
pub fn lead(cluster: &mut Cluster, topic: &str, broker: i32) -> anyhow::Result<()> {
    let views = cluster.leaders(topic)?;
    let mut replicas = views.first().context("no partition")?.replicas.clone();
    replicas.sort_by_key(|id| *id != broker);
    let error = cluster.on_any_broker(|conn| conn.reassign(topic, 0, Some(&replicas)))?;
    anyhow::ensure!(error == 0, "reorder the replicas of {topic}: error {error}");
    cluster.wait("another leader", TIMEOUT, |cluster| {
        cluster.on_any_broker(|conn| conn.elect_preferred())?;
        Ok(cluster.leaders(topic)?.iter().any(|view| view.index == 0 && view.leader == broker).then_some(()))
    })?;
    cluster.wait("the leader to apply its election", TIMEOUT, |cluster| {
        let views = cluster.connect(broker).and_then(|mut conn| conn.partitions(topic)).unwrap_or_default();
        Ok(views.iter().any(|view| view.index == 0 && view.leader == broker).then_some(()))
    })?;
    cluster.wait_in_sync(topic, TIMEOUT)
}

/// Returns the boundaries of the measured intervals.
fn inject(cluster: &mut Cluster, topic: &str, disruption: Disruption, victim: i32) -> anyhow::Result<Vec<Instant>> {
    const BEFORE: Duration = Duration::from_millis(700);
    std::thread::sleep(BEFORE);
    let mut boundaries = vec![Instant::now()];
    match disruption {
        Disruption::KillLeader | Disruption::KillController | Disruption::KillBoth => cluster.kill9(victim)?,
        Disruption::IsolateLeader | Disruption::IsolateBoth => cluster.isolate(victim)?,
        Disruption::RollingRestart => {
            for id in cluster.ids() {
                cluster.restart(id)?;
                cluster.wait_in_sync(topic, TIMEOUT)?;
                std::thread::sleep(OBSERVE / 4);
                boundaries.push(Instant::now());
            }
            return Ok(boundaries);
        }
    }
    // Wait for a healthy leader, then observe it for a while.
    cluster.wait("a healthy leader", TIMEOUT, |cluster| {
        let leader = cluster.leaders(topic)?.first().map_or(-1, |v| v.leader);
        Ok((leader >= 0 && cluster.is_healthy(leader)).then_some(()))
    })?;
    std::thread::sleep(OBSERVE);
    cluster.active_controller()?;
    std::thread::sleep(OBSERVE);
    boundaries.push(Instant::now());
    Ok(boundaries)
}

fn restore(cluster: &mut Cluster, topic: &str, disruption: Disruption, victim: i32) -> anyhow::Result<()> {
    match disruption {
        Disruption::IsolateLeader | Disruption::IsolateBoth => cluster.heal()?,
        Disruption::RollingRestart => {}
        Disruption::KillLeader | Disruption::KillController | Disruption::KillBoth => cluster.start_node(victim)?,
    }
    // An isolated node still has stale metadata, which would mislead the next round.
    cluster.wait("agreement on the leader", TIMEOUT, |cluster| {
        let named =
            cluster.brokers().into_iter().map(|id| Ok(cluster.connect(id)?.partitions(topic)?.first().cloned()));
        let Ok(views) = named.collect::<anyhow::Result<Vec<_>>>() else { return Ok(None) };
        Ok(views.windows(2).all(|pair| pair[0] == pair[1]).then_some(()))
    })?;
    cluster.wait_in_sync(topic, TIMEOUT)
}

/// A producer with one request in flight, routed by Metadata.
struct Producer<'a> {
    addrs: Vec<(i32, std::net::SocketAddr)>,
    topic: &'a str,
    stop: &'a AtomicBool,
    has_ack: &'a AtomicBool,
}

impl Producer<'_> {
    /// Returns the time of each acknowledgement, and the errors.
    fn run(&self) -> (Vec<Instant>, Vec<String>) {
        let (mut acks, mut errors) = (Vec::new(), Vec::new());
        let batch = sample_batch(100, 100);
        let body = produce_body(&ProducePart { topic: self.topic, partition: 0, batch: &batch }, -1, 30_000);
        let mut turn = 0;
        while !self.stop.load(Ordering::Relaxed) {
            turn += 1;
            let Some(mut conn) = self.leader(turn) else {
                std::thread::sleep(PAUSE);
                continue;
            };
            while !self.stop.load(Ordering::Relaxed) {
                match send(&mut conn, &body) {
                    Ok(0) => {
                        acks.push(Instant::now());
                        self.has_ack.store(true, Ordering::Relaxed);
                    }
                    Ok(error) => {
                        if error != NOT_LEADER {
                            errors.push(format!("error {error}"));
                        }
                        break;
                    }
                    Err(e) => {
                        errors.push(format!("{e:#}"));
                        break;
                    }
                }
                std::thread::sleep(PAUSE);
            }
        }
        // Otherwise a producer that never recovers would show no gap.
        acks.push(Instant::now());
        (acks, errors)
    }

    fn leader(&self, turn: usize) -> Option<Conn> {
        let (_, addr) = self.addrs[turn % self.addrs.len()];
        let mut conn = Conn::connect_within(addr, CONNECT_TIMEOUT, RESPONSE_TIMEOUT).ok()?;
        let leader = conn.partitions(self.topic).ok()?.first()?.leader;
        let (_, addr) = self.addrs.iter().find(|(id, _)| *id == leader)?;
        Conn::connect_within(*addr, CONNECT_TIMEOUT, RESPONSE_TIMEOUT).ok()
    }
}

fn send(conn: &mut Conn, body: &[u8]) -> anyhow::Result<i16> {
    use crate::raw::calls::{PRODUCE_VERSION, produce_response};
    let response = conn.call(crate::raw::key::PRODUCE, PRODUCE_VERSION, body)?;
    Ok(produce_response(&response)?.error)
}
