//! Derives each component's options from the broker configuration, and forwards dynamic changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_api::dispatch::Dispatcher;
use millrace_config::{BrokerConfig, GroupsConfig, ListenerLimits, LiveConfig, SaslListener};
use millrace_controller::{ControllerOptions, Dialer, PeriodicTaskOptions, RemoteOptions};
use millrace_core::Broker;
use millrace_core::clock::Clock;
use millrace_core::security::jwks::TokenKeys;
use millrace_core::storage::cleaner::Cleaner;
use millrace_core::storage::layout::METADATA;
use millrace_groups::share_types::ShareSettings;
use millrace_groups::{ConsumerSettings, DEFAULT_MAX_BATCH_BYTES, GroupSettings, StreamsSettings};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::scram::ScramUser;
use millrace_metadata::{IncarnationId, features};
use millrace_net::tls::{self, TlsListeners};
use millrace_net::{BoundListener, ConnLimits, NetOptions, Server, Timeouts};
use millrace_replica::{LogDir, MaintenanceOptions};
use millrace_security::iam::AccessKeys;
use millrace_security::sasl::{JwtValidator, SaslConfig, ScramCredentialCache};
use millrace_state::Defaults;
use millrace_tasks::restarting;

use super::endpoints::{self, ControllerTransport};
use super::file_limit;
use super::identity::Claimed;

/// The state of idempotent producers may use `memory.limit` divided by this.
const PRODUCER_MEMORY_DIVISOR: u64 = 8;
/// The idle timeout that stands for "never".
const IDLE_NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

pub fn net_options(config: &BrokerConfig) -> NetOptions {
    let net = &config.network;
    NetOptions {
        max_request_bytes: net.request_max_bytes,
        max_unauthenticated_bytes: config.sasl.max_receive_bytes,
        limits: conn_limits(config),
        listener_limits: listener_limits(config),
        inter_broker_listener: (config.listeners.len() > 1).then(|| config.inter_broker_listener.clone()),
        timeouts: Timeouts { idle: net.max_idle_ms.map_or(IDLE_NEVER, Duration::from_millis), ..Timeouts::default() },
        send_buffer: net.send_buffer,
        receive_buffer: net.receive_buffer,
        backlog: u32::try_from(net.backlog).unwrap_or_default(),
        request_memory: usize::try_from(net.queued_max_bytes).unwrap_or(usize::MAX),
        ..NetOptions::default()
    }
}

/// The credentials and keys that SASL listeners use besides their settings.
#[derive(Clone)]
pub struct SaslSources {
    scram: Arc<ScramCredentialCache>,
    /// By listener.
    token_rules: BTreeMap<String, Arc<JwtValidator>>,
    access_keys: Option<Arc<AccessKeys>>,
}

impl SaslSources {
    /// `config` has only the static settings.
    pub fn new(
        config: &BrokerConfig,
        scram: Arc<ScramCredentialCache>,
        keys: &TokenKeys,
        access_keys: Option<Arc<AccessKeys>>,
    ) -> SaslSources {
        let token_rules = config.sasl.listeners.keys().filter_map(|name| Some((name.clone(), keys.rules(name)?)));
        SaslSources {
            scram,
            token_rules: token_rules.collect(),
            // Keys that only `aws.listeners` needs must not open an OAUTHBEARER listener.
            access_keys: access_keys.filter(|_| config.sasl.access_keys.is_some()),
        }
    }

    /// The SASL configuration of each SASL listener.
    fn configs(&self, config: &BrokerConfig) -> BTreeMap<String, Arc<SaslConfig>> {
        let one = |(name, listener): (&String, &SaslListener)| {
            let lifetimes = listener.lifetimes.iter().map(|(mechanism, ms)| (*mechanism, Duration::from_millis(*ms)));
            let sasl = SaslConfig {
                mechanisms: listener.mechanisms.clone(),
                plain: listener.plain.clone(),
                scram: self.scram.clone(),
                lifetimes: lifetimes.collect(),
                tokens: self.token_rules.get(name).cloned(),
                access_keys: self.access_keys.clone(),
                clock: unix_time,
            };

            (name.clone(), Arc::new(sasl))
        };

        config.sasl.listeners.iter().map(one).collect()
    }
}

/// Updates `net` with the dynamic settings. They may lock clients out, so this must precede the first connection.
pub fn apply_dynamic_settings(net: &mut NetOptions, sasl: &SaslSources, config: &BrokerConfig) {
    net.limits = conn_limits(config);
    net.listener_limits = listener_limits(config);
    net.sasl_listeners = sasl.configs(config);
}

/// Wall-clock time since the Unix epoch.
pub fn unix_time() -> Duration {
    Duration::from_millis(u64::try_from(Clock.now_ms()).unwrap_or_default())
}

fn conn_limits(config: &BrokerConfig) -> ConnLimits {
    let net = &config.network;
    ConnLimits {
        total: net.max_connections.min(file_limit::for_connections(config.log_dirs.len())),
        per_ip: net.max_connections_per_ip,
        overrides: net.per_ip_overrides.clone(),
        per_second: net.max_creation_rate,
    }
}

fn listener_limits(config: &BrokerConfig) -> BTreeMap<String, ConnLimits> {
    let limits = |own: &ListenerLimits| {
        let none = ConnLimits::default();
        ConnLimits {
            total: own.max_connections.unwrap_or(none.total),
            per_second: own.max_creation_rate.unwrap_or(none.per_second),
            ..none
        }
    };
    config.network.listener_limits.iter().map(|(name, own)| (name.clone(), limits(own))).collect()
}

/// Pushes dynamic configuration to the listeners, which do not read it on each use.
pub async fn follow_settings(live: Arc<LiveConfig>, server: Arc<Server<Dispatcher>>, sasl: SaslSources) {
    let mut changes = live.subscribe();
    // The configuration may have changed since the components were built.
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let config = changes.borrow_and_update().clone();
        server.set_limits(conn_limits(&config));
        server.set_listener_limits(&listener_limits(&config));
        server.set_sasl(&sasl.configs(&config));
    }
}

/// Reloads changed certificates until dropped.
pub async fn reload_certificates(listeners: Arc<TlsListeners>, live: Arc<LiveConfig>) {
    restarting("certificate-reload", live, move |live| tls::watch(listeners.clone(), live)).await;
}

pub fn controller_options(
    config: &BrokerConfig,
    claimed: &Claimed,
    transport: ControllerTransport,
    restored: Option<Vec<u8>>,
) -> ControllerOptions {
    ControllerOptions {
        cluster_id: claimed.cluster_id.clone(),
        had_cluster: claimed.was_used(),
        defaults: Defaults {
            num_partitions: config.topics.num_partitions,
            replication_factor: config.topics.default_replication_factor,
            topic: config.topic_defaults.clone(),
            token_lifetime_ms: config.delegation.max_lifetime_ms,
            token_renewal_ms: config.delegation.renewal_ms,
            ..Defaults::default()
        },
        voters: config.quorum_voters.clone(),
        bootstrap: config.quorum_bootstrap.clone(),
        auto_join: config.quorum_auto_join,
        first_users: first_users(config, claimed),
        advertised: endpoints::advertised_controller(config),
        listener: transport.socket.map(Arc::new),
        clients: Some(transport.clients),
        tls: transport.tls,
        sasl: transport.sasl,
        authorizer: transport.authorizer,
        restored: restored.map(Arc::from),
        fetch_timeout_ms: config.quorum_fetch_timeout_ms,
        broker_session_timeout_ms: i64::from(config.session_timeout_ms),
        periodic_tasks: PeriodicTaskOptions {
            balance_every_ms: config.balance_leaders_ms,
            unclean_every_ms: config.unclean_election_interval_ms,
            tokens_every_ms: config.delegation.check_interval_ms,
            ..PeriodicTaskOptions::default()
        },
        ..ControllerOptions::new(config.node_id, config.metadata_dir.join(METADATA))
    }
}

/// `--add-scram` applies only when the cluster is bootstrapped.
fn first_users(config: &BrokerConfig, claimed: &Claimed) -> Vec<ScramUser> {
    if claimed.was_used() && !config.initial_users.is_empty() {
        tracing::info!("--add-scram has no effect: the cluster already exists; change users with kafka-configs.sh");
        return Vec::new();
    }
    config.initial_users.clone()
}

/// How a broker-only node connects to the controllers.
pub fn remote_options(
    config: &BrokerConfig,
    cluster_id: Option<String>,
    transport: ControllerTransport,
) -> RemoteOptions {
    let voters = config.quorum_voters.iter().map(|voter| (voter.host.clone(), voter.port));
    let servers = config.quorum_bootstrap.iter().cloned().chain(voters).collect();
    let dialer =
        Dialer::new(transport.tls, config.node_id, endpoints::inter_broker_host(config)).with_sasl(transport.sasl);
    RemoteOptions { servers, cluster_id, features: features::TABLE, dialer }
}

pub fn registration(
    config: &BrokerConfig,
    dirs: &[Arc<LogDir>],
    bound: &[BoundListener],
    incarnation: IncarnationId,
) -> BrokerRegistration {
    BrokerRegistration {
        id: config.node_id,
        incarnation,
        endpoints: endpoints::registered(config, bound),
        rack: config.rack.clone(),
        dirs: dirs.iter().map(|dir| dir.id()).collect(),
        features: features::ranges(features::TABLE),
    }
}

/// The limit for a coordinator's batches in its internal topic. A limit below the default is meant for producers.
pub fn coordinator_batch_bytes(topic: &TopicConfig) -> usize {
    let configured = usize::try_from(topic.max_message_bytes.min(topic.segment_bytes)).unwrap_or_default();
    configured.max(DEFAULT_MAX_BATCH_BYTES)
}

/// `topic` is the configuration of the offsets topic.
pub fn group_settings(config: &BrokerConfig, topic: &TopicConfig) -> GroupSettings {
    let GroupsConfig {
        min_session_timeout_ms,
        max_session_timeout_ms,
        initial_rebalance_delay_ms,
        max_size,
        offset_metadata_max_bytes,
        offsets_commit_timeout_ms,
        offsets_retention_ms,
        offsets_retention_check_interval_ms,
        ref consumer,
        ref streams,
        ..
    } = config.groups;

    GroupSettings {
        min_session_timeout_ms,
        max_session_timeout_ms,
        initial_rebalance_delay_ms,
        max_size: usize::try_from(max_size).unwrap_or_default(),
        offset_metadata_max_bytes: usize::try_from(offset_metadata_max_bytes).unwrap_or_default(),
        offsets_retention_ms,
        retention_check_interval_ms: offsets_retention_check_interval_ms,
        commit_timeout_ms: u64::try_from(offsets_commit_timeout_ms).unwrap_or_default(),
        max_batch_bytes: coordinator_batch_bytes(topic),
        share: ShareSettings {
            session_timeout_ms: config.share.session_timeout_ms,
            heartbeat_interval_ms: config.share.heartbeat_interval_ms,
            assignment_interval_ms: config.share.assignment_interval_ms,
            max_size: config.share.max_size,
        },
        consumer: ConsumerSettings {
            session_timeout_ms: consumer.session_timeout_ms,
            heartbeat_interval_ms: consumer.heartbeat_interval_ms,
            assignment_interval_ms: consumer.assignment_interval_ms,
            regex_refresh_interval_ms: consumer.regex_refresh_interval_ms,
            max_size: consumer.max_size,
            assignors: consumer.assignors.clone(),
            may_upgrade: matches!(&*consumer.migration_policy, "upgrade" | "bidirectional"),
            may_downgrade: matches!(&*consumer.migration_policy, "downgrade" | "bidirectional"),
        },
        streams: StreamsSettings {
            session_timeout_ms: streams.session_timeout_ms,
            heartbeat_interval_ms: streams.heartbeat_interval_ms,
            assignment_interval_ms: streams.assignment_interval_ms,
            initial_delay_ms: streams.initial_delay_ms,
            standby_replicas: streams.standby_replicas,
            task_offset_interval_ms: streams.task_offset_interval_ms,
            acceptable_recovery_lag: streams.acceptable_recovery_lag,
            required_tags: streams.required_tags.clone(),
            max_size: streams.max_size,
        },
        bounds: config.groups.bounds.clone(),
    }
}

/// Runs retention, producer expiry and other periodic maintenance until dropped.
pub async fn maintain(broker: Arc<Broker>) {
    let live = broker.config.clone();
    let clock = broker.clock;
    let options = move || {
        let config = live.current();
        MaintenanceOptions {
            initial_delay_ms: config.initial_task_delay_ms,
            retention_check_interval_ms: config.retention_check_interval_ms.max(1) as u64,
            producer_expiry_check_interval_ms: config.producer_id_check_interval_ms.max(1) as u64,
            producer_expiration_ms: i64::from(config.producer_id_expiration_ms),
            producer_state_bytes: config.memory_limit / PRODUCER_MEMORY_DIVISOR,
        }
    };

    let _cleaner = Cleaner::start(broker.clone())
        .inspect_err(|error| tracing::error!(%error, "failed to start the log cleaner; compacted topics will grow"));
    broker.replicas.clone().maintain(move || clock.now_ms(), options).await;
}
