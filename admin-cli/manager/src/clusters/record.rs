//! A cluster's durable record, and the steps that each change needs.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use millrace_aws_model::msk::ClusterState;
use serde::{Deserialize, Serialize};

use super::driver::Driver;
use super::operation::{Action, Kind, Operation};
use super::site::{self, NO_SUBNET, Site};
use super::spec::{Listener, Spec};
use crate::error::{Error, Result, ensure};
use crate::kubernetes::objects::pod_host;
use crate::ports;
use crate::resource::{Meta, resource, trim_history};

/// The controllers of a replicated cluster, and the most replicas by default.
const QUORUM: usize = 3;
/// As in MSK, and above the ids of brokers.
const DEDICATED_CONTROLLER_ID: i32 = 10_001;
/// On one machine, the address of the listeners that only the nodes and the manager use.
const LOCAL_HOST: &str = "127.0.0.1";
/// As in MSK, a public listener's port is this much higher.
const PUBLIC_PORT_OFFSET: u16 = 100;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub meta: Meta,
    pub driver: Driver,
    /// The address of the client listeners. On Kubernetes, the domain of the nodes.
    pub host: String,
    /// The specification after the last operation that ended.
    pub spec: Spec,
    /// In the order of their ids. Consecutive nodes are in consecutive subnets.
    pub nodes: Vec<Node>,
    /// The number of brokers at creation, which fixes the controllers and the default replication factor.
    pub initial_brokers: usize,
    /// The highest broker id so far. Ids are never reused.
    pub last_id: i32,
    /// Oldest first. Only the last one can be in progress.
    pub operations: Vec<Operation>,
    pub deleting: bool,
    /// What the current step waits for, or which broker is down.
    pub waits_for: Option<String>,
    /// Why the last reconciliation failed.
    pub error: Option<String>,
    /// The third controller of a cluster that was created with two brokers, or in two zones. Release 0.2.0 created none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedicated_controller: Option<Node>,
    /// The certificates for `CertificateAuthorityArnList`, as PEM by ARN.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub authorities: BTreeMap<String, String>,
    /// By the ARN of their secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scram_users: BTreeMap<String, ScramUser>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// Set if the cluster was requested as serverless.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serverless_vpcs: Option<Vec<Vpc>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ScramUser {
    pub name: String,
    /// Identifies the password that the cluster has. `None` until it is set.
    pub fingerprint: Option<String>,
    /// The entry stays until the cluster has deleted the user.
    pub is_disassociated: bool,
}

/// Only descriptive.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    pub text: String,
    pub version: String,
}

/// Only descriptive.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Vpc {
    pub subnets: Vec<String>,
    pub security_groups: Option<Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub id: i32,
    pub subnet: String,
    pub added_ms: u64,
    pub controller_port: u16,
    pub internal_port: u16,
    pub http_port: u16,
    /// Indexed by [`Listener`]. Disabled listeners have a port too, so enabling one changes no other.
    client_ports: [u16; 4],
    /// The address of its load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_host: Option<String>,
}

impl Node {
    /// On one machine, its ports are not in `taken`, and are added to it.
    fn new(id: i32, subnet: String, added_ms: u64, driver: &Driver, taken: &mut BTreeSet<u16>) -> Result<Node> {
        let mut port = |fixed: u16| if driver.site().is_some() { Ok(fixed) } else { ports::allocate(taken) };
        let [plaintext, tls, scram, iam] = site::CLIENT_PORTS;

        Ok(Node {
            id,
            subnet,
            added_ms,
            controller_port: port(site::CONTROLLER_PORT)?,
            internal_port: port(site::INTERNAL_PORT)?,
            http_port: port(site::HTTP_PORT)?,
            client_ports: [port(plaintext)?, port(tls)?, port(scram)?, port(iam)?],
            public_host: None,
        })
    }

    pub fn role(&self) -> &'static str {
        if self.is_broker() { "broker" } else { "controller" }
    }

    pub fn is_broker(&self) -> bool {
        self.id != DEDICATED_CONTROLLER_ID
    }

    pub fn port(&self, listener: Listener) -> u16 {
        self.client_ports[listener as usize]
    }

    pub fn public_port(&self, listener: Listener) -> u16 {
        self.port(listener) + PUBLIC_PORT_OFFSET
    }

    pub fn ports(&self) -> impl Iterator<Item = u16> + use<> {
        self.client_ports.into_iter().chain([self.controller_port, self.internal_port, self.http_port])
    }
}

resource!(Cluster);

impl Cluster {
    /// A cluster whose creation is in progress. Its ports are not in `taken`.
    pub fn new(meta: Meta, driver: Driver, host: String, spec: Spec, mut taken: BTreeSet<u16>) -> Result<Cluster> {
        let has_two_zones = driver.site().is_some() && spec.subnets().len() == QUORUM - 1;
        let needs_controller = spec.number_of_broker_nodes == QUORUM - 1 || has_two_zones;
        let controller = || Node::new(DEDICATED_CONTROLLER_ID, NO_SUBNET.into(), meta.created_ms, &driver, &mut taken);
        let dedicated_controller = needs_controller.then(controller).transpose()?;

        let mut cluster = Cluster {
            meta,
            driver,
            host,
            initial_brokers: spec.number_of_broker_nodes,
            spec: spec.clone(),
            nodes: Vec::new(),
            last_id: 0,
            operations: Vec::new(),
            deleting: false,
            waits_for: None,
            error: None,
            dedicated_controller,
            authorities: BTreeMap::new(),
            scram_users: BTreeMap::new(),
            policy: None,
            serverless_vpcs: None,
        };

        cluster.begin(Kind::Create, spec, &[], taken)?;
        Ok(cluster)
    }

    pub fn controllers(&self) -> impl Iterator<Item = &Node> {
        let combined = match self.dedicated_controller {
            Some(_) => QUORUM - 1,
            None if self.initial_brokers >= QUORUM => QUORUM,
            None => 1,
        };
        self.nodes.iter().take(combined).chain(&self.dedicated_controller)
    }

    /// The brokers and the dedicated controller.
    pub fn all_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().chain(&self.dedicated_controller)
    }

    pub fn replication_factor(&self) -> usize {
        self.initial_brokers.min(QUORUM)
    }

    pub fn node(&self, id: i32) -> Result<&Node> {
        let missing = || Error::Invalid(format!("cluster {} has no broker {id}", self.meta.name));
        self.all_nodes().find(|node| node.id == id).ok_or_else(missing)
    }

    pub fn site(&self) -> Result<&Site> {
        self.driver.site().ok_or_else(|| Error::Failed(format!("cluster {} is not on Kubernetes", self.meta.name)))
    }

    /// Where clients reach a node.
    pub fn client_host(&self, node: &Node) -> String {
        self.driver.site().map_or_else(|| self.host.clone(), |site| pod_host(&site.program(node.id), &self.host))
    }

    /// Where the other nodes and the manager reach a node.
    pub fn internal_host(&self, node: &Node) -> String {
        if self.driver.site().is_some() { self.client_host(node) } else { LOCAL_HOST.to_owned() }
    }

    pub fn http_address(&self, node: &Node) -> String {
        format!("{}:{}", self.internal_host(node), node.http_port)
    }

    /// The address of a broker's public listeners, if it is to have them.
    pub fn public_host<'a>(&self, node: &'a Node) -> Option<&'a str> {
        node.public_host.as_deref().filter(|_| self.goal().is_public())
    }

    /// The name of the Service for the AWS APIs, on Kubernetes.
    pub fn aws_host(&self) -> Option<String> {
        self.driver.site().map(|site| self.host.replacen(&site.name, &site.aws_service(), 1))
    }

    /// The names in the certificate of the internal listeners.
    pub fn node_hosts(&self) -> Vec<String> {
        vec![if self.driver.site().is_some() { format!("*.{}", self.host) } else { LOCAL_HOST.to_owned() }]
    }

    /// The names in the certificate of the client listeners.
    pub fn server_hosts(&self) -> Vec<String> {
        let mut hosts = vec![self.host.clone(), "localhost".to_owned()];
        if let Some(aws_host) = self.aws_host() {
            hosts.extend(self.node_hosts().into_iter().chain([aws_host]));
        }
        hosts
    }

    pub fn rack<'a>(&'a self, node: &'a Node) -> &'a str {
        self.driver.site().and_then(|site| site.zones.get(&node.subnet)).unwrap_or(&node.subnet)
    }

    pub fn is_creating(&self) -> bool {
        self.state() == ClusterState::Creating
    }

    /// The operation in progress.
    pub fn operation(&self) -> Option<&Operation> {
        self.operations.last().filter(|operation| operation.ended_ms.is_none())
    }

    /// The specification that a broker starts with.
    pub fn goal(&self) -> &Spec {
        self.operation().map_or(&self.spec, Operation::goal)
    }

    /// The cluster without its operation, until it is the node's turn. If Kubernetes restarts the node earlier, it then
    /// keeps the settings that are known to work.
    pub fn as_seen_by(&self, node: &Node) -> Cow<'_, Cluster> {
        if self.operation().is_some_and(|operation| operation.restarts_later(node.id)) {
            Cow::Owned(Cluster { operations: Vec::new(), ..self.clone() })
        } else {
            Cow::Borrowed(self)
        }
    }

    /// The brokers that the operation in progress is adding.
    pub fn added_nodes(&self) -> &[Node] {
        let is_growing = self.operation().is_some_and(|operation| operation.kind == Kind::IncreaseBrokerCount);
        self.nodes.get(self.spec.number_of_broker_nodes..).filter(|_| is_growing).unwrap_or_default()
    }

    /// Why the creation failed.
    pub fn failure(&self) -> Option<&str> {
        self.operations.last().filter(|operation| operation.kind == Kind::Create)?.error.as_deref()
    }

    pub fn state(&self) -> ClusterState {
        match self.operation().map(|operation| operation.kind) {
            _ if self.deleting => ClusterState::Deleting,
            Some(Kind::Create) => ClusterState::Creating,
            Some(Kind::RebootNode) => ClusterState::RebootingBroker,
            Some(_) => ClusterState::Updating,
            None if self.failure().is_some() => ClusterState::Failed,
            None if self.detail().is_some() => ClusterState::Healing,
            None => ClusterState::Active,
        }
    }

    /// Explains the state.
    pub fn detail(&self) -> Option<&str> {
        self.error.as_deref().or(self.failure()).or(self.waits_for.as_deref())
    }

    /// The value for `bootstrap.servers`. It leaves out brokers that are still being added.
    pub fn bootstrap(&self, listener: Listener) -> String {
        let nodes = self.nodes.iter().take(self.spec.number_of_broker_nodes);
        nodes.map(|node| format!("{}:{}", self.client_host(node), node.port(listener))).collect::<Vec<_>>().join(",")
    }

    /// The same for the public listeners. `None` unless the cluster is public.
    pub fn public_bootstrap(&self, listener: Listener) -> Option<String> {
        let nodes = self.nodes.iter().take(self.spec.number_of_broker_nodes);
        let server = |node: &Node| Some(format!("{}:{}", node.public_host.as_ref()?, node.public_port(listener)));

        self.spec.is_public().then(|| nodes.filter_map(server).collect::<Vec<_>>().join(","))
    }

    /// Checks that the brokers are meant to serve clients.
    pub fn check_serving(&self) -> Result<()> {
        let name = &self.meta.name;
        let state = self.state();
        let is_serving = !matches!(state, ClusterState::Creating | ClusterState::Deleting | ClusterState::Failed);
        ensure!(is_serving, "cluster {name} is {state}, so it has no bootstrap brokers");
        Ok(())
    }

    /// Checks that an operation can start.
    pub fn check_changeable(&self) -> Result<()> {
        let name = &self.meta.name;
        let state = self.state();
        let is_idle = matches!(state, ClusterState::Active | ClusterState::Healing);
        ensure!(is_idle, "cluster {name} is {state}, and only an ACTIVE cluster can change");
        Ok(())
    }

    /// Starts an operation towards `target` and returns its ARN. `reboot` lists the brokers of a [`Kind::RebootNode`].
    pub fn begin(&mut self, kind: Kind, target: Spec, reboot: &[i32], taken: BTreeSet<u16>) -> Result<String> {
        self.check_changeable()?;
        ensure!(
            !target.is_public() || self.driver.site().is_some(),
            "ConnectivityInfo cannot enable public access on one machine: the manager's --broker-host sets the address"
        );
        target.check()?;
        let now_ms = crate::process::now_ms();
        self.add_nodes(&target, taken, now_ms)?;

        let ids = || self.nodes.iter().map(|node| node.id);
        let actions = match kind {
            Kind::Create if target.configuration_info.is_some() => vec![Action::Start, Action::Configure],
            Kind::Create | Kind::IncreaseBrokerCount => vec![Action::Start],
            Kind::DecreaseBrokerCount => {
                let count = target.number_of_broker_nodes;
                let minimum = self.replication_factor();
                ensure!(
                    count >= minimum,
                    "the cluster keeps {minimum} replicas, so it needs {minimum} brokers or more"
                );
                let leaving = || ids().skip(count).rev();
                leaving().map(Action::Drain).chain(leaving().map(Action::Remove)).collect()
            }
            Kind::UpdateBrokerType if self.driver.site().is_some() => {
                self.all_nodes().map(|node| Action::Restart(node.id)).collect()
            }
            Kind::UpdateBrokerType | Kind::UpdateSecurity => ids().map(Action::Restart).collect(),
            // A new storage mode can wait for the replicas, unless they need the larger volume to catch up.
            Kind::UpdateStorage
                if target.is_tiered() != self.spec.is_tiered() && target.volume_gib() == self.spec.volume_gib() =>
            {
                ids().map(Action::Restart).collect()
            }
            Kind::UpdateBrokerStorage | Kind::UpdateStorage => ids().map(Action::Resize).collect(),
            Kind::UpdateClusterConfiguration => vec![Action::Configure],
            Kind::UpdateClusterKafkaVersion => self.upgrade(&target),
            Kind::UpdateConnectivity if target.is_public() != self.spec.is_public() => {
                ids().map(Action::Restart).collect()
            }
            Kind::UpdateConnectivity | Kind::UpdateRebalancing => vec![Action::Start],
            Kind::UpdateMonitoring => vec![Action::SetMetrics],
            Kind::RebootNode => {
                reboot.iter().map(|id| Ok(Action::Restart(self.node(*id)?.id))).collect::<Result<_>>()?
            }
        };

        let arn = self.meta.operation_arn();
        self.operations.push(Operation::new(arn.clone(), kind, self.spec.clone(), target, actions, now_ms));
        trim_history(&mut self.operations);
        Ok(arn)
    }

    /// Changes the operation in progress, and ends it once no step is open.
    pub fn advance(&mut self, change: impl FnOnce(&mut Operation)) {
        let Some(operation) = self.operations.last_mut().filter(|operation| operation.ended_ms.is_none()) else {
            return;
        };
        change(operation);
        self.waits_for = None;
        if operation.step().is_none() {
            operation.ended_ms = Some(crate::process::now_ms());
            self.spec = operation.goal().clone();
            self.meta.renew_version();
        }
    }

    fn upgrade(&self, target: &Spec) -> Vec<Action> {
        let restarted = self.all_nodes().filter(|_| target.image != self.spec.image);
        let is_configured = target.configuration_info != self.spec.configuration_info;
        let last = if is_configured { Action::Configure } else { Action::Start };

        restarted.map(|node| Action::Restart(node.id)).chain([last]).collect()
    }

    fn add_nodes(&mut self, target: &Spec, mut taken: BTreeSet<u16>, added_ms: u64) -> Result<()> {
        for subnet in target.subnets().iter().cycle().take(target.number_of_broker_nodes).skip(self.nodes.len()) {
            self.last_id += 1;
            self.nodes.push(Node::new(self.last_id, subnet.clone(), added_ms, &self.driver, &mut taken)?);
        }

        Ok(())
    }
}
