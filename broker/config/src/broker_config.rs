//! The broker's settings as the rest of the program uses them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use millrace_controller::VoterAddress;
use millrace_metadata::config::{BrokerDefaults, list_items};
use millrace_metadata::scram::ScramUser;
use millrace_security::Policy;
use millrace_security::quota::{QuotaWindows, Windows};
use millrace_security::sasl::Secret;
use millrace_security::tls::TlsSettings;

use crate::listeners::{self, Listener, OF_LISTENERS};
use crate::metrics::{Level, Names};
use crate::quorum::Roles;
use crate::reader::Reader;
use crate::replication::ReplicationConfig;
use crate::sasl::SaslConfig;

/// When a write counts as stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlushPolicy {
    Sync,
    Os,
}

/// Effective settings. Times in ms, sizes in bytes, unless a name says otherwise.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    pub node_id: i32,
    pub roles: Roles,
    /// `controller.quorum.voters`; empty if the quorum is found through `quorum_bootstrap` or is this node alone.
    pub quorum_voters: Vec<VoterAddress>,
    /// `controller.quorum.bootstrap.servers`: host and port of each.
    pub quorum_bootstrap: Vec<(String, u16)>,
    /// Whether a new controller adds itself to the quorum that it finds.
    pub quorum_auto_join: bool,
    pub quorum_fetch_timeout_ms: u64,
    /// How long the first registration may take, from the start on; `None`: as long as it takes.
    pub registration_timeout_ms: Option<u64>,
    /// Where this node's own controller listens; empty without that role.
    pub controller_listeners: Vec<Listener>,
    /// Where others reach this node's controller, where it is pinned.
    pub controllers_advertised: Vec<Listener>,
    pub rack: Option<String>,
    pub log_dirs: Vec<PathBuf>,
    /// Where the controller keeps its log; the first log directory if not set.
    pub metadata_dir: PathBuf,
    /// Listeners for clients, in their order; those of the controller are not among them.
    pub listeners: Vec<Listener>,
    /// Addresses to tell clients, where they are pinned.
    pub advertised: Vec<Listener>,
    pub inter_broker_listener: String,
    /// The listener of the controllers, of this node or of others: connections to them are as it says.
    pub controllers_listener: String,
    /// Of the listeners that use TLS, by their names; that of the controllers is among them.
    pub tls: BTreeMap<String, TlsSettings>,
    /// `host:port` each.
    pub http_listeners: Vec<String>,
    /// Whether somebody chose them; if not, the node starts without them where they cannot be had.
    pub http_pinned: bool,
    pub metrics: MetricsConfig,
    pub telemetry: TelemetryConfig,
    pub flush_policy: FlushPolicy,
    pub memory_limit: u64,
    /// Bytes per second and directory; 0 turns scrubbing off.
    pub scrub_rate: u64,
    /// Directory ids.
    pub accepted_lost_dirs: Vec<String>,
    pub unenforced: Vec<super::Unenforced>,
    pub network: NetworkConfig,
    pub sasl: SaslConfig,
    pub delegation: DelegationConfig,
    /// SCRAM users that a new cluster begins with.
    pub first_users: Vec<ScramUser>,
    pub topics: TopicsConfig,
    pub groups: GroupsConfig,
    pub replication: ReplicationConfig,
    pub fetch_max_bytes: i32,
    pub fetch_session_slots: usize,
    pub request_partition_limit: i32,
    pub request_timeout_ms: i32,
    /// `controlled.shutdown.enable`: leaderships move away before this broker stops.
    pub controlled_shutdown: bool,
    /// `leader.imbalance.check.interval.seconds`; `None` without `auto.leader.rebalance.enable`.
    pub balance_leaders_ms: Option<i64>,
    pub unclean_election_interval_ms: i64,
    pub heartbeat_interval_ms: i32,
    pub session_timeout_ms: i32,
    pub retention_check_interval_ms: i64,
    pub producer_id_expiration_ms: i32,
    pub producer_id_check_interval_ms: i32,
    /// Access rules decide, if there is one: the standard authorizer is set.
    pub access: Option<Policy>,
    /// How much unused allowance clients with quotas can save up.
    pub quota_windows: QuotaWindows,
    /// What topics get that do not say it themselves.
    pub topic_defaults: BrokerDefaults,
}

impl BrokerConfig {
    /// Whether this node's controller has no others to agree with.
    pub fn is_alone(&self) -> bool {
        self.roles.controller && self.quorum_bootstrap.is_empty() && self.quorum_voters.len() <= 1
    }

    /// The listener of this node's own controller, if it has one.
    pub fn controller_listener(&self) -> Option<&Listener> {
        self.controller_listeners.iter().find(|listener| listener.name == self.controllers_listener)
    }
}

/// What a scrape shows (`metrics.…`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricsConfig {
    pub level: Level,
    pub names: Names,
    /// Names of topics, and beginnings of names that end with `*`.
    pub excluded: Vec<String>,
    pub max_series: usize,
}

/// What an OpenTelemetry collector is sent (`otlp.…`).
#[derive(Debug, Clone, PartialEq)]
pub struct TelemetryConfig {
    /// Its address, with `http://` or `https://`.
    pub endpoint: Option<String>,
    /// Share of the requests that are traced.
    pub traced: f64,
}

/// Sockets and requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConfig {
    pub backlog: i32,
    /// `None`: as the system has it.
    pub send_buffer: Option<usize>,
    pub receive_buffer: Option<usize>,
    pub request_max_bytes: usize,
    /// Bytes of requests in memory at one time.
    pub queued_max_bytes: u64,
    /// `None`: never closed for idleness.
    pub max_idle_ms: Option<u64>,
    pub max_connections: usize,
    pub max_connections_per_ip: usize,
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// Accepted connections per second.
    pub max_creation_rate: u32,
    /// What single listeners have for themselves, by their names.
    pub of_listeners: BTreeMap<String, ListenerLimits>,
}

/// Limits of one listener (`listener.name.<name>.…`); those of the broker hold as well.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerLimits {
    pub max_connections: Option<usize>,
    /// Accepted connections per second.
    pub max_creation_rate: Option<u32>,
}

/// Delegation tokens (`delegation.token.…`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationConfig {
    /// What proves tokens follows from it; `None`: there are none.
    pub secret: Option<Secret>,
    pub max_lifetime_ms: i64,
    /// How long a token lives from when it was made or renewed.
    pub renewal_ms: i64,
    /// How often expired ones are looked for.
    pub check_interval_ms: i64,
}

/// Creation and deletion of topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicsConfig {
    pub auto_create: bool,
    pub delete_enable: bool,
    pub num_partitions: i32,
    pub default_replication_factor: i16,
}

/// The classic group protocol and the offsets topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupsConfig {
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub max_size: i32,
    pub offset_metadata_max_bytes: i32,
    pub offsets_commit_timeout_ms: i32,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_partitions: i32,
    pub offsets_replication_factor: i16,
    /// Whether somebody chose the replication factor; if not, it is lowered to the number of brokers.
    pub offsets_replication_pinned: bool,
    pub offsets_segment_bytes: i32,
}

/// Share of `memory.limit` that requests may take when `queued.max.request.bytes` is not set.
const REQUEST_SHARE: u64 = 4;
const MINUTE_MS: i64 = 60_000;

pub(super) fn network(read: &Reader<'_>, listeners: &[Listener]) -> Result<NetworkConfig, String> {
    let buffer = |key: &str| usize::try_from(read.number::<i64>(key)).ok();
    let queued = read.number::<i64>("queued.max.request.bytes");
    let memory: u64 = read.number("memory.limit");
    Ok(NetworkConfig {
        backlog: read.number("socket.listen.backlog.size"),
        send_buffer: buffer("socket.send.buffer.bytes"),
        receive_buffer: buffer("socket.receive.buffer.bytes"),
        request_max_bytes: read.limit("socket.request.max.bytes"),
        queued_max_bytes: u64::try_from(queued).ok().filter(|n| *n > 0).unwrap_or(memory / REQUEST_SHARE),
        max_idle_ms: u64::try_from(read.number::<i64>("connections.max.idle.ms")).ok(),
        max_connections: read.limit("max.connections"),
        max_connections_per_ip: read.limit("max.connections.per.ip"),
        per_ip_overrides: per_ip(&read.text("max.connections.per.ip.overrides"))?,
        max_creation_rate: read.number("max.connection.creation.rate"),
        of_listeners: listeners.iter().filter_map(|l| Some((l.name.clone(), limits(read, &l.name)?))).collect(),
    })
}

fn limits(read: &Reader<'_>, listener: &str) -> Option<ListenerLimits> {
    let [rate, connections] = OF_LISTENERS.map(|key| {
        let own = read.optional(&format!("listener.name.{}.{key}", listener.to_ascii_lowercase()))?;
        own.parse::<u32>().ok()
    });
    let limits = ListenerLimits { max_connections: connections.map(|n| n as usize), max_creation_rate: rate };
    (rate.is_some() || connections.is_some()).then_some(limits)
}

fn per_ip(text: &str) -> Result<BTreeMap<IpAddr, usize>, String> {
    let mut map = BTreeMap::new();
    for item in list_items(text) {
        let parsed =
            item.rsplit_once(':').and_then(|(ip, count)| Some((ip.trim().parse().ok()?, count.trim().parse().ok()?)));
        let Some((ip, count)) = parsed else {
            return Err(format!(
                "max.connections.per.ip.overrides: {item} is not an address and a count, as 10.0.0.1:5"
            ));
        };
        map.insert(ip, count);
    }
    Ok(map)
}

pub(super) fn delegation(read: &Reader<'_>) -> DelegationConfig {
    let secret =
        ["delegation.token.secret.key", "delegation.token.master.key"].into_iter().find_map(|k| read.optional(k));
    DelegationConfig {
        secret: secret.map(Secret::new),
        max_lifetime_ms: read.number("delegation.token.max.lifetime.ms"),
        renewal_ms: read.number("delegation.token.expiry.time.ms"),
        check_interval_ms: read.number("delegation.token.expiry.check.interval.ms"),
    }
}

pub(super) fn metrics(read: &Reader<'_>) -> MetricsConfig {
    let names = read.list("metrics.names");
    let has = |name: &str| names.iter().any(|item| item == name);
    MetricsConfig {
        level: Level::parse(&read.text("metrics.level")).unwrap_or_default(),
        names: Names { own: has("millrace"), jmx: has("jmx"), msk: has("msk") },
        excluded: read.list("metrics.exclude.topics"),
        max_series: read.number("metrics.max.series"),
    }
}

pub(super) fn telemetry(read: &Reader<'_>) -> Result<TelemetryConfig, String> {
    let endpoint = read.optional("otlp.endpoint");
    let is_address = |text: &String| {
        let address = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
        address.is_some_and(|address| listeners::is_address(address.trim_end_matches('/')))
    };
    match &endpoint {
        // It would stand in the log, and mean nothing.
        Some(secret) if secret.contains('@') => {
            Err("otlp.endpoint has no place for a user and a password; put them into OTEL_EXPORTER_OTLP_HEADERS"
                .to_owned())
        }
        Some(other) if !is_address(other) => {
            Err(format!("otlp.endpoint={other}: write it as http://host:4317, or https://host:4317 for TLS"))
        }
        _ => Ok(TelemetryConfig { endpoint, traced: read.number("otlp.traces.ratio") }),
    }
}

pub(super) fn topics(read: &Reader<'_>) -> TopicsConfig {
    TopicsConfig {
        auto_create: read.flag("auto.create.topics.enable"),
        delete_enable: read.flag("delete.topic.enable"),
        num_partitions: read.number("num.partitions"),
        default_replication_factor: read.number("default.replication.factor"),
    }
}

pub(super) fn groups(read: &Reader<'_>, replication_pinned: bool) -> GroupsConfig {
    GroupsConfig {
        min_session_timeout_ms: read.number("group.min.session.timeout.ms"),
        max_session_timeout_ms: read.number("group.max.session.timeout.ms"),
        initial_rebalance_delay_ms: read.number("group.initial.rebalance.delay.ms"),
        max_size: read.number("group.max.size"),
        offset_metadata_max_bytes: read.number("offset.metadata.max.bytes"),
        offsets_commit_timeout_ms: read.number("offsets.commit.timeout.ms"),
        offsets_retention_ms: read.number::<i64>("offsets.retention.minutes").saturating_mul(MINUTE_MS),
        offsets_retention_check_interval_ms: read.number("offsets.retention.check.interval.ms"),
        offsets_partitions: read.number("offsets.topic.num.partitions"),
        offsets_replication_factor: read.number("offsets.topic.replication.factor"),
        offsets_replication_pinned: replication_pinned,
        offsets_segment_bytes: read.number("offsets.topic.segment.bytes"),
    }
}

pub(super) fn quota_windows(read: &Reader<'_>) -> QuotaWindows {
    let windows = |of: &str| Windows {
        samples: read.number(&format!("{of}quota.window.num")),
        seconds: read.number(&format!("{of}quota.window.size.seconds")),
    };
    QuotaWindows { clients: windows(""), mutations: windows("controller.") }
}

/// What `super.users` and `allow.everyone.if.no.acl.found` say, if an authorizer is set.
pub(super) fn access(read: &Reader<'_>) -> Result<Option<Policy>, String> {
    let policy = Policy::new(&read.text("super.users"), read.flag("allow.everyone.if.no.acl.found"))?;
    Ok((!read.text("authorizer.class.name").is_empty()).then_some(policy))
}
