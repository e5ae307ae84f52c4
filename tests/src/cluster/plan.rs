//! The configuration of a test cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use super::net::{BROKER_PORT, CONTROLLER_PORT};
use super::{Clock, Cluster, Net, Node, Ramdisk};
use crate::harness::{Dir, Peer, Spec};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    Combined,
    Broker,
    Controller,
    /// A controller that joins an existing quorum.
    Joining,
}

impl Roles {
    pub fn broker(self) -> bool {
        matches!(self, Roles::Combined | Roles::Broker)
    }

    pub fn controller(self) -> bool {
        self != Roles::Broker
    }

    fn setting(self) -> &'static str {
        match self {
            Roles::Combined => "broker,controller",
            Roles::Broker => "broker",
            Roles::Controller | Roles::Joining => "controller",
        }
    }
}

/// One node of a plan.
#[derive(Clone, Debug)]
pub struct NodePlan {
    pub id: i32,
    pub roles: Roles,
    /// Only for this node.
    pub settings: Vec<(String, String)>,
}

/// The nodes of a cluster and their common settings.
#[derive(Clone, Debug)]
pub struct Plan {
    pub peer: Peer,
    pub nodes: Vec<NodePlan>,
    pub settings: Vec<(String, String)>,
    wrapper: Vec<String>,
    env: Vec<(String, String)>,
    namespaces: bool,
    named: bool,
    dynamic: bool,
    separate_addresses: bool,
    clocks: bool,
    delay_links: bool,
    ramdisk_mib: Option<u64>,
    heap_mib: u32,
    binary: Option<PathBuf>,
}

impl Plan {
    /// `count` nodes with combined roles, with ids from 1.
    pub fn combined(peer: Peer, count: i32) -> Plan {
        Plan::of(peer, (1..=count).map(|id| (id, Roles::Combined)).collect())
    }

    /// Brokers with ids from 1, and controllers with ids from 101.
    pub fn split(peer: Peer, brokers: i32, controllers: i32) -> Plan {
        let brokers = (1..=brokers).map(|id| (id, Roles::Broker));
        let controllers = (1..=controllers).map(|n| (100 + n, Roles::Controller));
        Plan::of(peer, controllers.chain(brokers).collect())
    }

    fn of(peer: Peer, nodes: Vec<(i32, Roles)>) -> Plan {
        let nodes: Vec<NodePlan> =
            nodes.into_iter().map(|(id, roles)| NodePlan { id, roles, settings: Vec::new() }).collect();
        let brokers = nodes.iter().filter(|n| n.roles.broker()).count();
        let factor = brokers.min(3).to_string();
        let min_isr = if brokers >= 3 { "2" } else { "1" };
        let plan = Plan {
            peer,
            nodes,
            settings: Vec::new(),
            wrapper: Vec::new(),
            env: Vec::new(),
            namespaces: false,
            named: false,
            dynamic: false,
            separate_addresses: false,
            clocks: false,
            delay_links: false,
            ramdisk_mib: None,
            heap_mib: 512,
            binary: None,
        };
        let plan = plan
            .set("offsets.topic.replication.factor", &factor)
            .set("default.replication.factor", &factor)
            .set("min.insync.replicas", min_isr)
            .set("group.initial.rebalance.delay.ms", "0");
        match peer {
            Peer::Millrace => plan,
            Peer::Kafka => plan
                .set("transaction.state.log.replication.factor", &factor)
                .set("transaction.state.log.min.isr", min_isr)
                .set("share.coordinator.state.topic.replication.factor", &factor)
                .set("share.coordinator.state.topic.min.isr", min_isr),
        }
    }

    /// Adds a broker-only node.
    #[must_use]
    pub fn broker(self, id: i32) -> Plan {
        self.and(id, Roles::Broker)
    }

    /// Adds an initial voter that is also a broker.
    #[must_use]
    pub fn combined_node(self, id: i32) -> Plan {
        self.and(id, Roles::Combined)
    }

    /// Adds a controller that is not an initial voter. It finds the quorum through the bootstrap servers.
    #[must_use]
    pub fn controller(self, id: i32) -> Plan {
        self.and(id, Roles::Joining)
    }

    fn and(mut self, id: i32, roles: Roles) -> Plan {
        self.nodes.push(NodePlan { id, roles, settings: Vec::new() });
        self
    }

    /// A setting of all nodes.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Plan {
        self.settings.retain(|(k, _)| k != key);
        self.settings.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Keeps the active controller through a stall of the machine, for tests that expect no election.
    pub fn stable_controller(self) -> Plan {
        self.set("controller.quorum.fetch.timeout.ms", "10000")
    }

    /// A setting of one node.
    #[must_use]
    pub fn set_on(mut self, id: i32, key: &str, value: &str) -> Plan {
        for node in self.nodes.iter_mut().filter(|n| n.id == id) {
            node.settings.push((key.to_owned(), value.to_owned()));
        }
        self
    }

    /// A prefix for every command line. It must `exec` the command.
    #[must_use]
    pub fn wrap<S: Into<String>>(mut self, words: impl IntoIterator<Item = S>) -> Plan {
        self.wrapper.extend(words.into_iter().map(Into::into));
        self
    }

    /// An environment variable of every process.
    #[must_use]
    pub fn env(mut self, key: &str, value: &str) -> Plan {
        self.env.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Client listeners use the name `localhost` instead of an IP address, as is common in practice.
    #[must_use]
    pub fn named(mut self) -> Plan {
        self.named = true;
        self
    }

    /// Uses a dynamic quorum (KIP-853), which Apache Kafka must be given when its storage is formatted.
    #[must_use]
    pub fn dynamic(mut self) -> Plan {
        self.dynamic = true;
        self
    }

    /// Gives each node the address `127.0.0.<id>`.
    #[must_use]
    pub fn separate_addresses(mut self) -> Plan {
        self.separate_addresses = true;
        self
    }

    /// A network namespace for each node; needs root, `ip` and `nft`.
    #[must_use]
    pub fn namespaces(mut self) -> Plan {
        self.namespaces = true;
        self
    }

    /// The data of each node on a tmpfs of this size, which can be filled; needs root.
    #[must_use]
    pub fn ramdisk(mut self, mib: u64) -> Plan {
        self.ramdisk_mib = Some(mib);
        self
    }

    /// A network namespace for each node, with links that can delay frames.
    #[must_use]
    pub fn delay_links(mut self) -> Plan {
        self.delay_links = true;
        self.namespaces()
    }

    /// Each process has a wall clock that can be set.
    #[must_use]
    pub fn clocks(mut self) -> Plan {
        self.clocks = true;
        self
    }

    /// JVM heap of Kafka nodes.
    #[must_use]
    pub fn heap_mib(mut self, mib: u32) -> Plan {
        self.heap_mib = mib;
        self
    }

    /// Starts all nodes from this binary instead of the latest build.
    #[must_use]
    pub fn binary(mut self, path: &Path) -> Plan {
        self.binary = Some(path.to_owned());
        self
    }

    /// Creates the cluster's directories, networks and settings without starting a node.
    pub fn prepare(&self) -> anyhow::Result<Cluster> {
        let ids: Vec<i32> = self.nodes.iter().map(|n| n.id).collect();
        let net = self.namespaces.then(|| Net::build(&ids, self.delay_links)).transpose()?;
        let dir = Dir::temp()?;
        let mut specs = Vec::new();
        for node in &self.nodes {
            let mut spec = Spec::new(self.peer)?;
            spec.settings.clear();
            spec.dir = Dir::Kept(dir.path().join(format!("node-{}", node.id)));
            spec.heap_mib = self.heap_mib;
            spec.env = self.env.clone();
            spec.binary = self.binary.clone();
            // Faults cause warnings, so accept all delay_links. `Cluster::logged_errors` finds those that no fault explains.
            spec.expected_log = vec![String::new()];
            if self.separate_addresses {
                spec.host = IpAddr::from([127, 0, 0, u8::try_from(node.id)?]);
            }
            if let Some(net) = &net {
                spec.host = IpAddr::V4(net.ip(node.id)?);
                (spec.port, spec.controller_port) = (BROKER_PORT, CONTROLLER_PORT);
                spec.wrapper = net.wrapper(node.id);
            }
            spec.wrapper.extend(self.wrapper.iter().cloned());
            specs.push(spec);
        }
        let voters = self.voters(&specs);
        let mut nodes = BTreeMap::new();
        for (node, spec) in self.nodes.iter().zip(specs) {
            let mut spec = self.configure(node, spec, &voters);
            let disk = match self.ramdisk_mib {
                None => None,
                Some(mib) => {
                    let disk = Ramdisk::mount(&spec.dir.path().join("disk"), mib)?;
                    spec = spec.set("log.dirs", &disk.path().join("data").display().to_string());
                    Some(disk)
                }
            };
            let clock = self.clocks.then(|| Clock::new(spec.dir.path())).transpose()?;
            spec.env.extend(clock.iter().flat_map(Clock::env));
            let node_state = Node {
                spec,
                roles: node.roles,
                disk,
                clock,
                process: None,
                paused: false,
                isolated: false,
                may_exit: false,
                slow: None,
            };
            nodes.insert(node.id, node_state);
        }
        Ok(Cluster { nodes, net, peer: self.peer, logged_errors: Vec::new(), _dir: dir })
    }

    fn voters(&self, specs: &[Spec]) -> String {
        let initial_voter = |roles: Roles| matches!(roles, Roles::Combined | Roles::Controller);
        let voters = self.nodes.iter().zip(specs).filter(|(node, _)| initial_voter(node.roles));
        let voters = voters.map(|(node, spec)| format!("{}@{}:{}", node.id, spec.host, spec.controller_port));
        voters.collect::<Vec<_>>().join(",")
    }

    fn configure(&self, node: &NodePlan, spec: Spec, voters: &str) -> Spec {
        let client = if self.named {
            format!("PLAINTEXT://localhost:{}", spec.port)
        } else {
            format!("PLAINTEXT://{}", spec.addr())
        };
        let controller = format!("CONTROLLER://{}:{}", spec.host, spec.controller_port);
        let listeners = match node.roles {
            Roles::Combined => format!("{client},{controller}"),
            Roles::Broker => client,
            Roles::Controller | Roles::Joining => controller,
        };
        let mut spec = spec
            .set("process.roles", node.roles.setting())
            .set("node.id", &node.id.to_string())
            .set("listeners", &listeners)
            .set("controller.listener.names", "CONTROLLER")
            .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT");
        spec = match node.roles {
            roles if self.dynamic || roles == Roles::Joining => {
                let addresses: Vec<&str> = voters.split(',').filter_map(|v| Some(v.split_once('@')?.1)).collect();
                spec.set("controller.quorum.bootstrap.servers", &addresses.join(","))
            }
            _ => spec.set("controller.quorum.voters", voters),
        };
        if node.roles.broker() {
            spec = spec.set("inter.broker.listener.name", "PLAINTEXT");
        }
        for (key, value) in self.settings.iter().chain(&node.settings) {
            spec = spec.set(key, value);
        }
        spec
    }
}
