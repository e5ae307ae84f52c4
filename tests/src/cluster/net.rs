//! One network namespace per node, connected to the test process by a bridge.
//!
//! ```text
//! tests ── bridge 10.a.b.1 ─┬─ veth ── namespace of node 1, 10.a.b.11
//!                           ├─ veth ── namespace of node 2, 10.a.b.12
//! ```
//! To inject delays, a [`DelayLink`] replaces the veth pair. Partitions and packet loss are nftables rules in the
//! receiver's namespace, so packets vanish and the sender gets no error.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context;

use super::delay_link::DelayLink;
use crate::harness::require;

/// Every node uses these ports in its own namespace.
pub(super) const BROKER_PORT: u16 = 9092;
pub(super) const CONTROLLER_PORT: u16 = 9093;

/// The traffic that a network partition blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plane {
    All,
    /// The listener for clients and brokers.
    Brokers,
    /// The controller listener.
    Controllers,
}

const NAMES: &str = "millrace";
const TABLE: &str = "inet faults";

/// The namespaces and the bridge of one cluster; removed when dropped.
pub struct Net {
    tag: String,
    /// The second and third byte of every address.
    subnet: (u8, u8),
    /// The last byte of each node's address.
    hosts: BTreeMap<i32, u8>,
    /// Empty unless the plan has delay links.
    delay_links: BTreeMap<i32, DelayLink>,
}

impl Net {
    /// With `delay_links`, outgoing frames can be delayed.
    pub fn build(nodes: &[i32], delay_links: bool) -> anyhow::Result<Net> {
        static BUILT: AtomicU32 = AtomicU32::new(0);
        require::root();
        ["ip", "nft"].into_iter().for_each(require::program);
        require::that(!delay_links || fs::exists("/dev/net/tun")?, "/dev/net/tun");
        sweep();
        let number = BUILT.fetch_add(1, Ordering::Relaxed);
        let tag = format!("{}x{number}", std::process::id());
        let subnet = free_subnet(std::process::id().wrapping_mul(31).wrapping_add(number))?;
        let hosts = nodes.iter().zip(11..).map(|(id, host)| (*id, host)).collect();
        let mut net = Net { tag, subnet, hosts, delay_links: BTreeMap::new() };
        let bridge = net.bridge();
        run(&["ip", "link", "add", &bridge, "type", "bridge"]).context("a bridge (needs root)")?;
        run(&["ip", "addr", "add", &format!("{}/24", net.address(1)), "dev", &bridge])?;
        run(&["ip", "link", "set", &bridge, "up"])?;
        for id in nodes {
            net.add(*id, delay_links)?;
        }
        Ok(net)
    }

    fn add(&mut self, id: i32, delayed: bool) -> anyhow::Result<()> {
        let (namespace, bridge, ip) = (self.namespace(id)?, self.bridge(), self.ip(id)?);
        let (outer, inner) = (self.outer(self.hosts[&id]), "eth0");
        run(&["ip", "netns", "add", &namespace])?;
        if delayed {
            let node = format!("mw{}n{}", self.tag, self.hosts[&id]);
            self.delay_links.insert(id, DelayLink::new(&node, &outer).context("a TAP device")?);
            run(&["ip", "link", "set", &node, "netns", &namespace, "name", inner])?;
        } else {
            run(&["ip", "link", "add", &outer, "type", "veth", "peer", "name", inner, "netns", &namespace])?;
        }
        run(&["ip", "link", "set", &outer, "master", &bridge, "up"])?;
        run(&["ip", "-n", &namespace, "addr", "add", &format!("{ip}/24"), "dev", inner])?;
        run(&["ip", "-n", &namespace, "link", "set", inner, "up"])?;
        run(&["ip", "-n", &namespace, "link", "set", "lo", "up"])?;
        let rules = [
            format!("add table {TABLE}"),
            format!("add chain {TABLE} in {{ type filter hook input priority 0; }}"),
            format!("add chain {TABLE} out {{ type filter hook output priority 0; }}"),
        ];
        rules.iter().try_for_each(|rule| self.nft(id, rule))
    }

    fn outer(&self, host: u8) -> String {
        format!("mv{}n{host}", self.tag)
    }

    fn bridge(&self) -> String {
        format!("mb{}", self.tag)
    }

    fn namespace(&self, id: i32) -> anyhow::Result<String> {
        anyhow::ensure!(self.hosts.contains_key(&id), "no node {id}");
        Ok(format!("{NAMES}-{}-{id}", self.tag))
    }

    fn address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, self.subnet.0, self.subnet.1, host)
    }

    pub fn ip(&self, id: i32) -> anyhow::Result<Ipv4Addr> {
        Ok(self.address(*self.hosts.get(&id).with_context(|| format!("no node {id}"))?))
    }

    /// The command prefix that runs a program in a node's namespace.
    pub fn wrapper(&self, id: i32) -> Vec<String> {
        ["ip", "netns", "exec", &format!("{NAMES}-{}-{id}", self.tag)].map(str::to_owned).to_vec()
    }

    fn nft(&self, id: i32, rule: &str) -> anyhow::Result<()> {
        let namespace = self.namespace(id)?;
        run(&["ip", "netns", "exec", &namespace, "nft", rule])
    }

    pub fn cut(&self, from: i32, to: i32, plane: Plane) -> anyhow::Result<()> {
        let source = self.ip(from)?;
        let ports = match plane {
            Plane::All => return self.nft(to, &format!("add rule {TABLE} in ip saddr {source} drop")),
            Plane::Brokers => BROKER_PORT,
            Plane::Controllers => CONTROLLER_PORT,
        };
        for side in ["dport", "sport"] {
            self.nft(to, &format!("add rule {TABLE} in ip saddr {source} tcp {side} {ports} drop"))?;
        }
        Ok(())
    }

    pub fn isolate(&self, id: i32) -> anyhow::Result<()> {
        self.nft(id, &format!("add rule {TABLE} in iifname != \"lo\" drop"))?;
        self.nft(id, &format!("add rule {TABLE} out oifname != \"lo\" drop"))
    }

    pub fn lose(&self, id: i32, percent: u32) -> anyhow::Result<()> {
        self.nft(id, &format!("add rule {TABLE} in iifname != \"lo\" numgen random mod 100 < {percent} drop"))
    }

    pub fn delay(&self, id: i32, delay: Duration) -> anyhow::Result<()> {
        self.delay_links.get(&id).context("the plan has no delay links")?.delay(delay);
        Ok(())
    }

    pub fn heal(&self) -> anyhow::Result<()> {
        for id in self.hosts.keys() {
            self.nft(*id, &format!("flush table {TABLE}"))?;
        }
        self.delay_links.values().for_each(|link| link.delay(Duration::ZERO));
        Ok(())
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        for (id, host) in &self.hosts {
            // The kernel deletes namespaces asynchronously. Without their link they are harmless.
            let _ = run(&["ip", "link", "del", &self.outer(*host)]);
            let _ = run(&["ip", "-n", &format!("{NAMES}-{}-{id}", self.tag), "link", "del", "eth0"]);
            let _ = run(&["ip", "netns", "del", &format!("{NAMES}-{}-{id}", self.tag)]);
        }
        let _ = run(&["ip", "link", "del", &self.bridge()]);
    }
}

/// Removes the namespaces and links of killed test processes. Their names contain the process id.
fn sweep() {
    let left = |name: &str| {
        let pid: String = name.chars().take_while(char::is_ascii_digit).collect();
        !pid.is_empty() && !fs::exists(format!("/proc/{pid}")).unwrap_or(true)
    };
    for name in names(&["ip", "netns", "list"]) {
        if name.strip_prefix(&format!("{NAMES}-")).is_some_and(left) {
            for pid in names(&["ip", "netns", "pids", &name]) {
                let _ = run(&["kill", "-9", &pid]);
            }
            let _ = run(&["ip", "netns", "del", &name]);
        }
    }
    for line in names(&["ls", "/sys/class/net"]) {
        if ["mb", "mv"].iter().any(|kind| line.strip_prefix(kind).is_some_and(left)) {
            let _ = run(&["ip", "link", "del", &line]);
        }
    }
}

/// The first word of each line that a command prints.
fn names(words: &[&str]) -> Vec<String> {
    let out = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output();
    let text = out.map(|o| String::from_utf8_lossy(&o.stdout).into_owned()).unwrap_or_default();
    text.lines().filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
}

/// A /24 inside 10.200.0.0–10.249.255.255 that no interface has.
fn free_subnet(start: u32) -> anyhow::Result<(u8, u8)> {
    const FIRST: u32 = 200;
    const COUNT: u32 = 50 * 256;
    let out = Command::new("ip").args(["-o", "addr"]).stdin(Stdio::null()).output()?;
    let taken = String::from_utf8_lossy(&out.stdout).into_owned();
    let free = (0..COUNT).map(|step| (start.wrapping_add(step)) % COUNT).find_map(|n| {
        let (a, b) = ((FIRST + n / 256) as u8, (n % 256) as u8);
        (!taken.contains(&format!(" 10.{a}.{b}."))).then_some((a, b))
    });
    free.context("no free subnet")
}

fn run(words: &[&str]) -> anyhow::Result<()> {
    let out = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output().context(words.join(" "))?;
    anyhow::ensure!(out.status.success(), "{}: {}", words.join(" "), String::from_utf8_lossy(&out.stderr).trim());
    Ok(())
}
