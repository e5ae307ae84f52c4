//! The broker's startup sequence.
//!
//! ```text
//! bind sockets ─▶ lock directories ─▶ open stores         ┐
//!                                 └─▶ connect controllers ┴▶ replicas ─▶ register ─▶ apply metadata ─▶ unfenced
//!     ─▶ accept connections ─▶ load groups ─▶ ready
//! ```
//! The broker accepts connections before it is ready. Committed offsets count as loaded only when the followers are
//! known to have them, and after a crash of all brokers the followers must first fetch from this one.
//!
//! A busy port or a foreign directory is detected before anything is written. Directories are formatted last, when the
//! controllers have supplied the cluster id and hold the metadata.

use std::sync::Arc;
use std::time::Duration;

use millrace_api::dispatch::Dispatcher;
use millrace_config::{BrokerConfig, CONSOLE_LISTENER, LiveConfig, flush};
use millrace_controller::{Controller, ControllerLink, StartError as ControllerError};
use millrace_core::broker::BrokerParts;
use millrace_core::coordinator::Coordinators;
use millrace_core::replication::{self, Replication};
use millrace_core::security::Security;
use millrace_core::security::jwks::TokenKeys;
use millrace_core::tiering::bucket::Tiering;
use millrace_core::transactions::marker_sender;
use millrace_core::{Broker, LeaderLease};
use millrace_logging::Loggers;
use millrace_metadata::Image;
use millrace_metadata::record::BrokerRegistration;
use millrace_net::tls::TlsListeners;
use millrace_net::{BoundListener, NetOptions};
use millrace_replica::{ReplicaManager, ReplicaOptions};
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::{DelegationTokenCache, Mechanism, ScramCredentialCache};
use tokio::sync::watch;

use super::access_keys::KeyFile;
use super::coordinators;
use super::endpoints::{self, ControllerTransport};
use super::full_dirs::FullDirs;
use super::identity::{self, Claimed, DataDirs};
use super::lifecycle::{BrokerState, Lifecycle, LifecycleHandle, Timing};
use super::metadata_applier::MetadataApplier;
use super::readiness::BrokerReadiness;
use super::rebuild::Rebuild;
use super::redundancy::BrokerRedundancy;
pub use super::running::Running;
use super::running::{PROGRAM, metadata_log_failure};
use super::stale_store::Recorder;
use super::stores::{self, Opened};
use super::tasks::{Tasks, follow_access_keys, start_links, start_storage_tasks, start_tiering};
use super::{StartError, options, restored};
use crate::http::HttpServer;
use crate::metrics::{NodeSources, RunningBroker, Scraper};
use crate::revisions;
use crate::services::Services;
use crate::services::aws::consumers::StoredConsumers;
use crate::telemetry::{Export, Identity};

/// The components that exist before the broker registers.
struct Components {
    live: Arc<LiveConfig>,
    config: Arc<BrokerConfig>,
    controller: Arc<ControllerLink>,
    replicas: Arc<ReplicaManager>,
    tiering: Option<Arc<Tiering>>,
    authorizer: Arc<Authorizer>,
    access_keys: Option<KeyFile>,
    quotas: Arc<Quotas>,
    tokens: Arc<DelegationTokenCache>,
    clean: bool,
    rebuild: Arc<Rebuild>,
    deadline: Option<Deadline>,
    tls: Arc<TlsListeners>,
    keys: TokenKeys,
}

/// The deadline from `initial.broker.registration.timeout.ms`, counted from startup.
#[derive(Clone, Copy)]
struct Deadline {
    ms: u64,
    until: tokio::time::Instant,
}

impl Deadline {
    fn of(config: &BrokerConfig) -> Option<Deadline> {
        let ms = config.registration_timeout_ms?;
        Some(Deadline { ms, until: tokio::time::Instant::now() + Duration::from_millis(ms) })
    }
}

/// Runs a startup step under the registration deadline.
async fn within<T>(
    deadline: Option<Deadline>,
    step: impl Future<Output = Result<T, StartError>>,
) -> Result<T, StartError> {
    let Some(Deadline { ms, until }) = deadline else { return step.await };
    let timed_out = |_| {
        let why = format!(
            "this broker was not registered within {ms} ms; start a majority of the controllers, correct their addresses, or raise initial.broker.registration.timeout.ms"
        );
        StartError::part("controller", why)
    };
    tokio::time::timeout_at(until, step).await.map_err(timed_out)?
}

/// Starts a broker, and returns when it is unfenced and accepts connections.
pub async fn start(
    live: Arc<LiveConfig>,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
) -> Result<Running, StartError> {
    let config = live.current();
    let deadline = Deadline::of(&config);
    let net = options::net_options(&config);
    let tls = Arc::new(endpoints::load_tls(&config)?);
    let bound = endpoints::bind(&config, &net, &tls).await?;
    endpoints::check_sasl_plaintext(&config, &bound)?;

    let http = HttpServer::open_with_tls(&config, PROGRAM, loggers.clone(), tls.get(CONSOLE_LISTENER).cloned()).await?;
    let services = Services::bind(&config).await?;
    let keys = config.sasl.listeners.iter().filter_map(|(name, sasl)| Some((name, sasl.tokens.as_ref()?)));
    let keys = TokenKeys::load(keys).await.map_err(|why| StartError::part("OAUTHBEARER keys", why))?;
    let (transport, clients) = ControllerTransport::open(&config, &tls)?;
    let claimed =
        identity::claim(identity::configured_dirs(&config), config.node_id, cluster_id.as_deref(), &mut rand::random)?;

    // Reload certificates while waiting for the controllers too: a bad certificate may be what blocks the connection.
    let mut certificates = Tasks(vec![tokio::spawn(options::reload_certificates(tls.clone(), live.clone()))]);
    let (mut base, data, recorder) = within(deadline, open_components(live, claimed, transport)).await?;
    base.deadline = deadline;
    base.tls = tls;
    base.keys = keys;

    let clients = clients.serve(base.live.clone(), net.clone(), base.controller.clone(), loggers.clone());
    let controller = base.controller.clone();
    let mut running = tokio::select! {
        running = Box::pin(serve(base, data, recorder, Ports { bound, http, services }, net, loggers)) => running?,
        // The registration would otherwise wait for ever.
        error = metadata_log_failure(&controller) => return Err(error),
    };
    running.controller_clients = Some(clients);
    running.tasks.0.append(&mut certificates.0);
    Ok(running)
}

/// Starts the local controller or connects to remote ones. Waits for them without a timeout.
async fn connect_controllers(
    config: &BrokerConfig,
    claimed: &Claimed,
    transport: ControllerTransport,
) -> Result<ControllerLink, StartError> {
    let part = |error: &dyn std::fmt::Display| StartError::part("controller", error);
    // A broker also reads it now, so that it does not wait for the controllers only to fail.
    let restored = restored::read(config)?;
    if config.roles.controller {
        let starting = Controller::start(options::controller_options(config, claimed, transport, restored));
        let controller = tokio::spawn(starting).await.map_err(|error| part(&error))?;
        return Ok(ControllerLink::local(controller.map_err(|error| part(&error))?));
    }

    ControllerLink::connect(options::remote_options(config, claimed.cluster_id.clone(), transport)).await.map_err(|error| match error {
        ControllerError::WrongCluster { found, wanted, .. } => part(&format!(
            "the controllers belong to cluster {found}, but this broker belongs to {wanted}; correct controller.quorum.bootstrap.servers or controller.quorum.voters, or choose other directories with log.dirs"
        )),
        error => part(&error),
    })
}

/// Opens the stores during the controller election if the cluster id is known or this is the only node. Otherwise it
/// first waits for the controllers to supply the id.
async fn open_components(
    live: Arc<LiveConfig>,
    claimed: Claimed,
    transport: ControllerTransport,
) -> Result<(Components, DataDirs, Recorder), StartError> {
    let config = live.current();
    let has_bearer =
        config.sasl.listeners.values().any(|listener| listener.mechanisms.contains(&Mechanism::OauthBearer));
    let key_file = config.sasl.access_keys.as_deref();
    let access_keys = KeyFile::open(
        key_file.or(config.aws.access_keys.as_deref()),
        has_bearer && key_file.is_some(),
        config.managed_cluster_arn.as_deref(),
    )?;
    let open = || tokio::task::block_in_place(|| stores::open(&claimed.dirs, &config));

    let (controller, attempts) = if claimed.cluster_id.is_some() || config.is_only_controller() {
        // The order matters: opening blocks this task.
        let (link, stores) = tokio::join!(connect_controllers(&config, &claimed, transport), async { open() });
        (link?, stores)
    } else {
        (connect_controllers(&config, &claimed, transport).await?, open())
    };

    // A directory that has an identity must have a store, so a new one is formatted only after its store has opened.
    stores::check_new(&claimed.dirs, &attempts)?;
    let image = controller.images().borrow().clone();
    restored::check_controller(&config, &image)?;
    let mut data = claimed.format(controller.cluster_id())?;
    let Opened { dirs, clean, recorder, rebuild } = tokio::select! {
        opened = stores::recover(attempts, &mut data, &controller, &config) => opened?,
        // The recovery may register this broker, which would then wait for ever.
        error = metadata_log_failure(&controller) => return Err(error),
    };
    let node_id = config.node_id;
    let replicas = tokio::task::spawn_blocking(move || ReplicaManager::start(ReplicaOptions { node_id, dirs })).await;
    let replicas = Arc::new(replicas.map_err(|error| StartError::part("partitions", error))?);
    let tiering = Tiering::open(&live, &replicas).map_err(|error| StartError::part("rsm.config.url", error))?;
    let authorizer = config.authorizer.clone().map_or_else(Authorizer::allow_all, Authorizer::acls);
    let authorizer = authorizer.with_schema_registry(!config.schema_registry.listeners.is_empty());
    let authorizer = Arc::new(authorizer.with_access_keys(access_keys.as_ref().map(|file| file.keys.clone())));
    let quotas = Arc::new(Quotas::new(config.quota_windows));
    let tokens = Arc::new(DelegationTokenCache::new(config.delegation.secret.as_ref(), options::unix_time));
    let controller = Arc::new(controller);

    Ok((
        Components {
            live,
            config,
            controller,
            replicas,
            tiering,
            authorizer,
            access_keys,
            quotas,
            tokens,
            clean,
            rebuild,
            deadline: None,
            tls: Arc::default(),
            keys: TokenKeys::default(),
        },
        data,
        recorder,
    ))
}

fn warn_of_ignored_flush_settings(config: &BrokerConfig, image: &Image) {
    if let Some(topics) = flush::topics_with_ignored_settings(config.flush_policy, image) {
        tracing::warn!("flush.messages and flush.ms of {topics} have no effect, as flush.policy is os");
    }
}

/// The sockets of a broker, bound before it joins the cluster.
struct Ports {
    bound: Vec<BoundListener>,
    http: HttpServer,
    services: Services,
}

/// Joins the cluster and starts accepting connections.
async fn serve(
    mut base: Components,
    data: DataDirs,
    recorder: Recorder,
    ports: Ports,
    mut net: NetOptions,
    loggers: Arc<Loggers>,
) -> Result<Running, StartError> {
    let Ports { bound, http, services } = ports;
    let config = base.config.clone();
    let scram = Arc::new(ScramCredentialCache::new(rand::random()).with_tokens(base.tokens.clone()));
    let keys = std::mem::take(&mut base.keys);
    let access_keys = base.access_keys.take();
    let aws_keys = access_keys.as_ref().map(|file| file.keys.clone());
    let sasl = options::SaslSources::new(&config, scram.clone(), &keys, aws_keys.clone());

    let (coordinators, marker_tasks) = coordinators::start(&config, &base.replicas);
    let groups = coordinators.groups.clone();
    replication::configure(&base.replicas, &config);

    let (images, images_rx) = watch::channel(Arc::new(Image::default()));
    let (applied_index, applied_rx) = watch::channel(0);
    let applier = MetadataApplier {
        config: base.live.clone(),
        authorizer: base.authorizer.clone(),
        scram,
        tokens: base.tokens.clone(),
        quotas: base.quotas.clone(),
        replicas: base.replicas.clone(),
        coordinators: coordinators.clone(),
        images,
        applied_index,
    };

    let lease = LeaderLease::channel();
    let metadata = Metadata { images: images_rx, applied_index: applied_rx.clone(), lease: lease.subscribe() };
    let registration = options::registration(&config, base.replicas.dirs(), &bound, recorder.incarnation);
    let (lifecycle, mut handle) = lifecycle(&base, registration, applied_rx.clone(), lease);
    within(base.deadline, lifecycle.register(!base.clean)).await?;

    // The broker stays fenced until its first heartbeat.
    let epoch = *handle.epoch.borrow();
    let image = within(base.deadline, image_with_epoch(&base.controller, epoch)).await?;
    revisions::require_revision(&base.live, &image, base.replicas.node_id())?;

    let mut tasks = Tasks(Vec::new());
    tasks.critical("metadata-applier", applier.run(base.controller.images()));
    tasks.critical("broker-lifecycle", lifecycle.run());
    handle.wait_until_active(&base.controller, &applied_rx).await;
    warn_of_ignored_flush_settings(&config, &metadata.images.borrow());

    let addresses = endpoints::display_addresses(&config, &bound);
    let broker = Arc::new(assemble(&base, metadata, handle.epoch.clone(), coordinators, loggers));
    base.live.check_stored()?;
    options::apply_dynamic_settings(&mut net, &sasl, &base.live.current());
    endpoints::load_dynamic_tls(&base.tls, &base.live.current())?;
    start_tiering(&mut tasks, &broker).await;

    let server = Arc::new(Dispatcher(broker.clone()).serve(bound, net));
    tasks.critical("replication", Replication::of(&broker).run());
    tasks.critical("registration-recorder", recorder.follow(base.controller.images()));
    start_links(&mut tasks, &broker, &server);
    tasks.critical("marker-sender", marker_sender::run(broker.clone(), marker_tasks));
    tasks.critical("token-keys", keys.refresh());

    let live = base.live.clone();
    let follow_settings = move |server| options::follow_settings(live.clone(), server, sasl.clone());
    tasks.restarting("connection-limits", server.clone(), follow_settings);
    start_storage_tasks(&mut tasks, &broker, &data);
    follow_access_keys(&mut tasks, access_keys);

    let sources = NodeSources { tls: base.tls.clone(), metadata_dir: data.metadata_path() };
    let services = services.start(&broker, &server, &http, aws_keys)?;
    let serving = RunningBroker { broker: broker.clone(), server: server.clone(), services: services.metrics() };
    http.serve_metrics(Scraper::of_node(base.live.clone(), base.controller.clone(), sources, Some(serving)));

    start_export(&mut tasks, &broker, &http);
    let readiness = BrokerReadiness::of(&handle, base.controller.images(), applied_rx, groups.clone());
    let redundancy = BrokerRedundancy::new(&broker, base.rebuild.clone());
    tasks.critical("rebuild", base.rebuild.clone().finish(broker.images.clone()));
    tasks.critical("peer-checks", redundancy.clone().ask_peers());
    http.readiness().begin(redundancy.check(readiness.check()));

    let (restart, restarting) = watch::channel(false);
    tasks.critical("configuration-revisions", revisions::RevisionFollower::new(&broker, restart)?.run());
    Ok(Running {
        broker,
        server,
        controller_clients: None,
        http,
        services,
        groups,
        tasks,
        handle,
        addresses,
        data,
        restart: restarting,
    })
}

/// Waits for the metadata that has the registration with this broker epoch.
async fn image_with_epoch(controller: &ControllerLink, epoch: i64) -> Result<Arc<Image>, StartError> {
    let mut images = controller.images();
    let image = images.wait_for(|image| image.last_broker_epoch >= epoch).await;
    image.map(|image| image.clone()).map_err(|error| StartError::part("controller", error))
}

fn start_export(tasks: &mut Tasks, broker: &Broker, http: &HttpServer) {
    let export = Export {
        identity: Identity::of(broker.node_id, broker.controller.cluster_id()),
        config: broker.config.clone(),
        scrapes: http.scrapes().clone(),
        tracer: broker.tracer.clone(),
    };
    tasks.restarting("telemetry-export", export, Export::run);
}

fn lifecycle(
    base: &Components,
    registration: BrokerRegistration,
    applied_index: watch::Receiver<u64>,
    lease: watch::Sender<LeaderLease>,
) -> (Lifecycle, LifecycleHandle) {
    let (epoch, epoch_rx) = watch::channel(-1);
    let (state, state_rx) = watch::channel(BrokerState::Fenced);
    let (last_response, last_response_rx) = watch::channel(tokio::time::Instant::now());
    let (shut_down, shutting_down) = watch::channel(false);
    let ms = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or_default().max(1));
    let timing =
        Timing { heartbeat: ms(base.config.heartbeat_interval_ms), session: ms(base.config.session_timeout_ms) };

    let lifecycle = Lifecycle {
        controller: base.controller.clone(),
        replicas: base.replicas.clone(),
        config: base.live.clone(),
        full: FullDirs::default(),
        applied_index,
        registration,
        timing,
        epoch,
        state,
        last_response,
        lease,
        shutting_down,
    };

    (lifecycle, LifecycleHandle { epoch: epoch_rx, state: state_rx, last_response: last_response_rx, shut_down })
}

/// The handlers' view of the metadata.
struct Metadata {
    images: watch::Receiver<Arc<Image>>,
    applied_index: watch::Receiver<u64>,
    lease: watch::Receiver<LeaderLease>,
}

fn assemble(
    base: &Components,
    metadata: Metadata,
    epoch: watch::Receiver<i64>,
    coordinators: Coordinators,
    loggers: Arc<Loggers>,
) -> Broker {
    let security = Security {
        tls: base.tls.clone(),
        tokens: base.tokens.clone(),
        authorizer: base.authorizer.clone(),
        quotas: base.quotas.clone(),
    };

    Broker::new(
        &base.config,
        BrokerParts {
            config: base.live.clone(),
            controller: base.controller.clone(),
            epoch,
            images: metadata.images,
            applied_index: metadata.applied_index,
            lease: metadata.lease,
            replicas: base.replicas.clone(),
            tiering: base.tiering.clone(),
            coordinators,
            security,
            aws_consumers: Arc::new(StoredConsumers),
            loggers,
        },
    )
}
