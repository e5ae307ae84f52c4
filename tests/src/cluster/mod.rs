//! A multi-process cluster of Millrace or Apache Kafka, with fault injection: kills, pauses, network partitions, and
//! full or slow disks. Nodes use loopback ports, unless [`Plan::namespaces`] gives each its own network.

mod admin;
mod clock;
mod delay_link;
mod disk;
pub mod failover;
pub mod features;
pub mod java_producer;
mod net;
mod plan;
pub mod share_consumer;
pub mod tiering;

pub use admin::{NewTopic, PartitionView, Quorum};
pub use clock::Clock;
pub use disk::{BreakableDisk, Ramdisk, SlowDisk};
pub use net::{Net, Plane};
pub use plan::{NodePlan, Plan, Roles};

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use rustix::process::Signal;

use crate::harness::{Broker, Dir, Peer, Spec, proc, require};
use crate::raw::Conn;
use crate::wait::pause;

/// How long a whole cluster may take to form; three JVMs on two cores need most of it.
const FORM_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long [`Cluster::on_any_broker`] retries.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a slow disk stays slow during a shutdown. At 64 KiB/s one journal segment would outlast any timeout.
const SLOW_STOP: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

struct Node {
    spec: Spec,
    roles: Roles,
    disk: Option<Ramdisk>,
    clock: Option<Clock>,
    process: Option<Broker>,
    paused: bool,
    isolated: bool,
    /// Its disk is full, so it may exit: a controller does when it cannot write the metadata log.
    may_exit: bool,
    slow: Option<SlowDisk>,
}

/// A running cluster. Dropping it, also in a panic, removes its processes, mounts and networks.
pub struct Cluster {
    // Field order matters: processes must be dropped before their networks and disks.
    nodes: BTreeMap<i32, Node>,
    net: Option<Net>,
    peer: Peer,
    /// Panics and errors logged by processes that have exited.
    logged_errors: Vec<String>,
    _dir: Dir,
}

impl Cluster {
    /// Starts all nodes and waits until every broker's metadata lists all brokers.
    pub fn start(plan: &Plan) -> anyhow::Result<Cluster> {
        let mut cluster = plan.prepare()?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// As [`Cluster::start`], after [`Plan::prepare`].
    pub fn start_all(&mut self) -> anyhow::Result<()> {
        for id in self.ids() {
            self.spawn(id)?;
        }
        self.wait_formed(FORM_TIMEOUT)
    }

    pub fn peer(&self) -> Peer {
        self.peer
    }

    pub fn ids(&self) -> Vec<i32> {
        self.nodes.keys().copied().collect()
    }

    pub fn brokers(&self) -> Vec<i32> {
        self.nodes.iter().filter(|(_, n)| n.roles.broker()).map(|(id, _)| *id).collect()
    }

    pub fn controllers(&self) -> Vec<i32> {
        self.nodes.iter().filter(|(_, n)| n.roles.controller()).map(|(id, _)| *id).collect()
    }

    /// `host:port` of all brokers.
    pub fn bootstrap(&self) -> String {
        self.brokers().iter().map(|id| self.addr(*id).to_string()).collect::<Vec<_>>().join(",")
    }

    /// The listener for clients. Panics if there is no such node: ids come from [`Cluster::ids`].
    pub fn addr(&self, id: i32) -> SocketAddr {
        self.nodes[&id].spec.socket()
    }

    pub fn spec(&self, id: i32) -> &Spec {
        &self.nodes[&id].spec
    }

    /// The spec for the node's next start.
    pub fn spec_mut(&mut self, id: i32) -> anyhow::Result<&mut Spec> {
        Ok(&mut self.node_mut(id)?.spec)
    }

    pub fn pid(&self, id: i32) -> Option<u32> {
        self.nodes.get(&id)?.process.as_ref().map(Broker::pid)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.ids().into_iter().filter_map(|id| self.pid(id)).collect()
    }

    /// Whether the node runs, is neither paused nor isolated, and has disk space.
    pub fn is_healthy(&self, id: i32) -> bool {
        self.nodes.get(&id).is_some_and(|n| n.process.is_some() && !n.paused && !n.isolated && !n.may_exit)
    }

    fn node_mut(&mut self, id: i32) -> anyhow::Result<&mut Node> {
        self.nodes.get_mut(&id).with_context(|| format!("no node {id}"))
    }

    fn process(&self, id: i32) -> anyhow::Result<&Broker> {
        self.nodes.get(&id).and_then(|n| n.process.as_ref()).with_context(|| format!("node {id} is not running"))
    }

    /// Starts the process of a node and returns at once.
    pub fn spawn(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self.node_mut(id)?;
        anyhow::ensure!(node.process.is_none(), "node {id} is already running");
        node.process = Some(Broker::spawn(&node.spec)?);
        Ok(())
    }

    /// Starts a node that must fail at startup, and returns its output.
    pub fn start_failing(&mut self, id: i32, timeout: Duration) -> anyhow::Result<String> {
        let node = self.node_mut(id)?;
        anyhow::ensure!(node.process.is_none(), "node {id} is already running");
        let mut process = Broker::spawn(&node.spec)?;
        let begin = Instant::now();
        while process.is_running() {
            anyhow::ensure!(begin.elapsed() < timeout, "node {id} did not exit:\n{}", process.log_text());
            std::thread::sleep(POLL);
        }
        Ok(process.log_text())
    }

    /// Starts a node and waits until it has joined the cluster.
    pub fn start_node(&mut self, id: i32) -> anyhow::Result<()> {
        self.spawn(id)?;
        self.wait_up(id)
    }

    /// Sends SIGTERM and waits for the exit. Returns how long it took.
    pub fn stop(&mut self, id: i32) -> anyhow::Result<Duration> {
        self.resume(id)?;
        let broker = self.node_mut(id)?.process.take().with_context(|| format!("node {id} is not running"))?;
        self.save_logged_errors(id, &broker);
        if let Some(slow) = self.node_mut(id)?.slow.take() {
            std::thread::spawn(move || {
                std::thread::sleep(SLOW_STOP);
                drop(slow);
            });
        }
        broker.stop()
    }

    pub fn restart(&mut self, id: i32) -> anyhow::Result<()> {
        self.stop(id)?;
        self.start_node(id)
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill9(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self.node_mut(id)?;
        node.paused = false;
        node.slow = None;
        let broker = node.process.take().with_context(|| format!("node {id} is not running"))?;
        self.save_logged_errors(id, &broker);
        broker.kill9()
    }

    /// Returns once SIGSTOP has stopped the process. Its connections stay open.
    pub fn pause(&mut self, id: i32) -> anyhow::Result<()> {
        proc::suspend(self.process(id)?.pid())?;
        self.node_mut(id)?.paused = true;
        Ok(())
    }

    /// SIGCONT; no effect on a node that is not paused.
    pub fn resume(&mut self, id: i32) -> anyhow::Result<()> {
        if self.node_mut(id)?.paused {
            proc::signal(self.process(id)?.pid(), Signal::CONT)?;
            self.node_mut(id)?.paused = false;
        }
        Ok(())
    }

    fn net(&self) -> anyhow::Result<&Net> {
        self.net.as_ref().context("the nodes share one network: the plan needs namespaces()")
    }

    pub fn has_net(&self) -> bool {
        self.net.is_some()
    }

    /// Silently drops packets from `from` to `to`. The other direction stays open.
    pub fn cut(&mut self, from: i32, to: i32, plane: Plane) -> anyhow::Result<()> {
        self.net()?.cut(from, to, plane)
    }

    /// Silently drops all of a node's packets, including those of clients.
    pub fn isolate(&mut self, id: i32) -> anyhow::Result<()> {
        self.net()?.isolate(id)?;
        self.node_mut(id)?.isolated = true;
        Ok(())
    }

    /// Drops `percent` of a node's incoming packets.
    pub fn lose(&mut self, id: i32, percent: u32) -> anyhow::Result<()> {
        self.net()?.lose(id, percent)
    }

    /// Delays a node's outgoing frames by `delay` ± 50%. Needs [`Plan::delay_links`].
    pub fn delay(&mut self, id: i32, delay: Duration) -> anyhow::Result<()> {
        self.net()?.delay(id, delay)
    }

    /// Removes all network faults.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        if let Some(net) = &self.net {
            net.heal()?;
        }
        self.nodes.values_mut().for_each(|n| n.isolated = false);
        Ok(())
    }

    /// The data disk of a node, in a plan with [`Plan::ramdisk`].
    pub fn disk(&self, id: i32) -> anyhow::Result<&Ramdisk> {
        self.nodes.get(&id).and_then(|n| n.disk.as_ref()).context("the plan has no ramdisk")
    }

    /// Throttles the node's disk writes until [`Cluster::unthrottle_disk`].
    pub fn throttle_disk(&mut self, id: i32, bytes_per_second: u64) -> anyhow::Result<()> {
        let pid = self.process(id)?.pid();
        let node = self.node_mut(id)?;
        node.slow = SlowDisk::throttle(pid, node.spec.dir.path(), bytes_per_second)?;
        require::that(node.slow.is_some(), "a cgroup that throttles writes to the test directory's device");
        Ok(())
    }

    pub fn unthrottle_disk(&mut self, id: i32) -> anyhow::Result<()> {
        self.node_mut(id)?.slow = None;
        Ok(())
    }

    /// Sets a node's wall clock `seconds` ahead of the machine's. Needs [`Plan::clocks`].
    pub fn set_clock(&mut self, id: i32, seconds: i64) -> anyhow::Result<()> {
        let clock = self.nodes.get(&id).and_then(|n| n.clock.as_ref());
        clock.context("the plan has no clocks")?.set(seconds)
    }

    pub fn reset_clocks(&mut self) -> anyhow::Result<()> {
        self.nodes.values().filter_map(|n| n.clock.as_ref()).try_for_each(|clock| clock.set(0))
    }

    /// Connects to one broker with short timeouts.
    pub fn connect(&self, id: i32) -> anyhow::Result<Conn> {
        Conn::connect_within(self.addr(id), CONNECT_TIMEOUT, RESPONSE_TIMEOUT)
    }

    /// Connects to one broker for slow requests.
    pub fn connect_long_timeout(&self, id: i32) -> anyhow::Result<Conn> {
        Conn::connect(self.addr(id))
    }

    /// Runs `request` on the healthy brokers in turn until it succeeds.
    pub fn on_any_broker<T>(&self, mut request: impl FnMut(&mut Conn) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let begin = Instant::now();
        let mut last = anyhow::anyhow!("no broker is healthy");
        loop {
            for id in self.brokers().into_iter().filter(|id| self.is_healthy(*id)) {
                match self.connect(id).and_then(|mut conn| request(&mut conn)) {
                    Ok(response) => return Ok(response),
                    Err(e) => last = e,
                }
            }
            if begin.elapsed() > RETRY_TIMEOUT {
                return Err(last.context(format!("no broker responded within {RETRY_TIMEOUT:?}")));
            }
            std::thread::sleep(POLL);
        }
    }

    /// Waits until a started node has joined the cluster.
    pub fn wait_up(&mut self, id: i32) -> anyhow::Result<()> {
        if !self.nodes[&id].roles.broker() {
            return self.wait_voter(id);
        }
        self.wait("a started broker", FORM_TIMEOUT, |cluster| Ok(cluster.lists_itself(id).then_some(())))
    }

    /// As [`Cluster::wait_up`], for a combined node that cannot join while it is cut from the active controller.
    /// Returns whether it has joined.
    pub fn wait_up_or_cut_off(&mut self, id: i32) -> anyhow::Result<bool> {
        self.wait("a started broker, or its report of the cut", FORM_TIMEOUT, |cluster| {
            if cluster.log_text(id).contains("no contact with the active controller") {
                return Ok(Some(false));
            }
            Ok(cluster.lists_itself(id).then_some(true))
        })
    }

    fn lists_itself(&self, id: i32) -> bool {
        self.connect(id).and_then(|mut conn| conn.brokers()).is_ok_and(|named| named.contains(&id))
    }

    /// A controller-only node serves no clients, so wait until the quorum's leader reports it as caught up.
    fn wait_voter(&mut self, id: i32) -> anyhow::Result<()> {
        self.wait("a started controller", FORM_TIMEOUT, |cluster| {
            let quorum = cluster.on_any_broker(|conn| conn.quorum())?;
            let end = quorum.voters.iter().map(|(_, end)| *end).max().unwrap_or(0);
            const BEHIND: i64 = 50;
            let near = quorum.voters.iter().any(|(voter, at)| *voter == id && *at >= 0 && at + BEHIND >= end);
            Ok((near && quorum.leader >= 0).then_some(()))
        })
    }

    /// Waits until every healthy broker's metadata lists all healthy brokers.
    pub fn wait_formed(&mut self, timeout: Duration) -> anyhow::Result<()> {
        self.wait("all brokers in every broker's metadata", timeout, |cluster| {
            let up: Vec<i32> = cluster.brokers().into_iter().filter(|id| cluster.is_healthy(*id)).collect();
            let whole = up.iter().all(|id| {
                let named = cluster.connect(*id).and_then(|mut conn| conn.brokers());
                named.is_ok_and(|named| up.iter().all(|id| named.contains(id)))
            });
            Ok(whole.then_some(()))
        })
    }

    /// Waits until a controller appears as an observer of the quorum.
    pub fn wait_observer(&mut self, id: i32, timeout: Duration) -> anyhow::Result<()> {
        self.wait("the controller to become an observer", timeout, |cluster| {
            let quorum = cluster.on_any_broker(|conn| conn.quorum())?;
            Ok(quorum.observers.iter().any(|(known, _)| *known == id).then_some(()))
        })
    }

    /// Polls `ready`, and fails early if a node exits unexpectedly.
    pub fn wait<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut ready: impl FnMut(&mut Cluster) -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<T> {
        let begin = Instant::now();
        loop {
            let polled = Instant::now();
            if let Some(found) = ready(self)? {
                return Ok(found);
            }
            self.fail_if_dead()?;
            anyhow::ensure!(begin.elapsed() < timeout, "{what}: not within {timeout:?}\n{}", self.logs());
            std::thread::sleep(pause(begin, polled).max(POLL));
        }
    }

    /// Fails if a node has exited unexpectedly.
    pub fn fail_if_dead(&mut self) -> anyhow::Result<()> {
        for (id, node) in &mut self.nodes {
            if let Some(process) = &mut node.process
                && !node.may_exit
                && !process.is_running()
            {
                anyhow::bail!("node {id} exited unexpectedly\n{}", process.log_text());
            }
        }
        Ok(())
    }

    /// Fills the disk of a node, which may then exit. Until [`Cluster::free_disks`], that fails no wait.
    pub fn fill_disk(&mut self, id: i32) -> anyhow::Result<()> {
        self.node_mut(id)?.may_exit = true;
        self.disk(id)?.fill()
    }

    /// Undoes [`Cluster::fill_disk`]. Fails if a node exited whose disk was not full.
    pub fn free_disks(&mut self) -> anyhow::Result<()> {
        self.nodes.values().filter_map(|node| node.disk.as_ref()).try_for_each(Ramdisk::free)?;
        self.fail_if_dead()?;
        // A node exits some seconds after it logs one of these errors.
        let is_stopping = |log: String| log.contains("the controller is stopping") || log.contains("storage failed");
        for process in self.nodes.values_mut().filter(|node| node.may_exit).filter_map(|node| node.process.as_mut()) {
            if is_stopping(process.log_text()) {
                let exited = || Ok((!process.is_running()).then_some(()));
                proc::wait_for("the exit of a node whose disk was full", Duration::from_secs(60), exited)?;
            }
        }
        self.reap()?;
        self.nodes.values_mut().for_each(|node| node.may_exit = false);
        Ok(())
    }

    /// Returns the nodes that exited on their own, and allows them to be started again.
    pub fn reap(&mut self) -> anyhow::Result<Vec<i32>> {
        let mut ended = Vec::new();
        for id in self.ids() {
            let node = self.node_mut(id)?;
            if node.process.as_mut().is_some_and(|p| !p.is_running())
                && let Some(broker) = node.process.take()
            {
                self.save_logged_errors(id, &broker);
                ended.push(id);
            }
        }
        Ok(ended)
    }

    /// A node's output since its last start. Empty if it is not running.
    pub fn log_text(&self, id: i32) -> String {
        self.nodes.get(&id).and_then(|n| n.process.as_ref()).map(Broker::log_text).unwrap_or_default()
    }

    /// Every running node's output since its last start.
    pub fn log_texts(&self) -> String {
        self.nodes.values().filter_map(|n| Some(n.process.as_ref()?.log_text())).collect()
    }

    /// The last lines of every node's log.
    pub fn logs(&self) -> String {
        const LINES: usize = 15;
        let mut out = String::new();
        for (id, node) in &self.nodes {
            let text = node.process.as_ref().map(Broker::log_text).unwrap_or_else(|| "not running".to_owned());
            let lines: Vec<&str> = text.lines().collect();
            out += &format!("--- node {id}\n{}\n", lines[lines.len().saturating_sub(LINES)..].join("\n"));
        }
        out
    }

    fn save_logged_errors(&mut self, id: i32, broker: &Broker) {
        self.logged_errors.extend(logged_errors(id, broker));
    }

    /// Panics and ERROR lines logged so far. Injected faults may cause a WARN, but neither of these.
    pub fn logged_errors(&self) -> Vec<String> {
        let running = self.nodes.iter().filter_map(|(id, n)| Some((*id, n.process.as_ref()?)));
        self.logged_errors.iter().cloned().chain(running.flat_map(|(id, b)| logged_errors(id, b))).collect()
    }
}

fn logged_errors(id: i32, broker: &Broker) -> Vec<String> {
    if broker.spec.peer == Peer::Kafka {
        return Vec::new();
    }
    let text = broker.log_text();
    let bad = |line: &&str| line.contains("panicked at") || line.contains(" ERROR ");
    text.lines().filter(bad).map(|line| format!("node {id}: {line}")).collect()
}
