//! The order of start and stop.
//!
//! ```text
//! sockets bound ─▶ directories claimed ─▶ stores opened ┐
//!                                     └─▶ controllers   ┴▶ replicas ─▶ registered ─▶ image task ─▶ active ─▶ accept ─▶ groups loaded: ready
//! stop: leaderships move away ─▶ quorum handed over ─▶ connections closed ─▶ logs closed ─▶ controller closed
//! ```
//! Committed offsets count as read when the followers are known to have them, and after a crash of all brokers those must
//! fetch here first: a broker accepts connections before it calls itself ready.
//!
//! A port that is taken or a directory that is not ours is found before anything is written. Directories get their
//! identity last, when the controllers have said which cluster this is and have its metadata.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_api::dispatch::Dispatcher;
use millrace_config::{BrokerConfig, LiveConfig, flush};
use millrace_controller::{Controller, ControllerLink, StartError as Refused};
use millrace_core::clock::Clock;
use millrace_core::coordinator::OffsetsPartitions;
use millrace_core::directory_assignments::Directories;
use millrace_core::fetch_sessions::FetchSessions;
use millrace_core::integrity::monitor::{StorageMonitor, write_partition_lists};
use millrace_core::integrity::scrub;
use millrace_core::logging::Loggers;
use millrace_core::metrics::{Meters, Metrics};
use millrace_core::producer_id_blocks::ProducerIdBlocks;
use millrace_core::replication::{self, Replication};
use millrace_core::security::jwks::TokenKeys;
use millrace_core::storage::Backups;
use millrace_core::{Agreed, Broker};
use millrace_groups::{GroupCoordinator, Now, Parts};
use millrace_metadata::Image;
use millrace_metadata::record::BrokerRegistration;
use millrace_net::tls::{self, TlsListeners};
use millrace_net::{AnswerMemory, BoundListener, NetOptions, Server};
use millrace_replica::{ReplicaManager, ReplicaOptions};
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::{ScramDirectory, TokenDirectory};
use millrace_transactions::ProducerIds;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use super::access_keys::KeyFile;
use super::endpoints::{self, ToControllers};
use super::full_dirs::FullDirs;
use super::identity::{self, Claimed, DataDirs};
use super::lifecycle::{Member, Membership, Standing, Timing};
use super::metadata_applier::Follower;
use super::readiness::Fitness;
use super::stale_store::Recorder;
use super::stores::{self, Opened};
use super::{StartError, ballast, options};
use crate::http::Pages;
use crate::metrics::{Ground, Scraper, Serving};
use crate::revisions;
use crate::telemetry::{Export, Identity};

/// The name that it goes by.
const PROGRAM: &str = "millrace-broker";
/// Share of `memory.limit` for answers that wait for slow readers.
const ANSWERS_SHARE: usize = 4;
/// Longest wait for committed offsets to be read; what is not read by then is answered with
/// `COORDINATOR_LOAD_IN_PROGRESS`.
const GROUPS_WAIT: Duration = Duration::from_secs(10);

/// How often the state of the data directories is checked.
const LOOK: Duration = Duration::from_millis(500);

/// A broker that serves clients.
pub struct Running {
    broker: Arc<Broker>,
    server: Arc<Server<Dispatcher>>,
    pages: Pages,
    groups: GroupCoordinator,
    tasks: Tasks,
    membership: Membership,
    addresses: String,
    data: DataDirs,
    /// Whether this broker must start again.
    restart: watch::Receiver<bool>,
}

/// Tasks that end with this, also when a start is given up.
struct Tasks(Vec<JoinHandle<()>>);

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

/// What stands before the broker joins the cluster.
struct Foundation {
    live: Arc<LiveConfig>,
    config: Arc<BrokerConfig>,
    controller: Arc<ControllerLink>,
    replicas: Arc<ReplicaManager>,
    authorizer: Arc<Authorizer>,
    access_keys: Option<KeyFile>,
    quotas: Arc<Quotas>,
    tokens: Arc<TokenDirectory>,
    clean: bool,
    limit: Option<Limit>,
    tls: Arc<TlsListeners>,
    keys: TokenKeys,
}

/// `initial.broker.registration.timeout.ms`, from the start of the process on.
#[derive(Clone, Copy)]
struct Limit {
    ms: u64,
    until: tokio::time::Instant,
}

impl Limit {
    fn of(config: &BrokerConfig) -> Option<Limit> {
        let ms = config.registration_timeout_ms?;
        Some(Limit { ms, until: tokio::time::Instant::now() + Duration::from_millis(ms) })
    }
}

/// What leads to the registration, unless it takes too long.
async fn within<T>(limit: Option<Limit>, what: impl Future<Output = Result<T, StartError>>) -> Result<T, StartError> {
    let Some(Limit { ms, until }) = limit else { return what.await };
    let late = |_| {
        let why = format!(
            "this broker was not registered within {ms} ms; start a majority of the controllers, correct their addresses, or raise initial.broker.registration.timeout.ms"
        );
        StartError::part("controller", why)
    };
    tokio::time::timeout_at(until, what).await.map_err(late)?
}

/// Starts a broker; returns when it takes part in the cluster and accepts connections.
pub async fn start(
    live: Arc<LiveConfig>,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
) -> Result<Running, StartError> {
    let config = live.current();
    let limit = Limit::of(&config);
    let net = options::net_options(&config);
    let tls = Arc::new(endpoints::load_tls(&config)?);
    let bound = endpoints::bind(&config, &net, &tls).await?;
    endpoints::refuse_readers(&config, &bound)?;
    let pages = Pages::open(&config, PROGRAM, loggers.clone()).await?;
    let keys = config.sasl.listeners.iter().filter_map(|(name, sasl)| Some((name, sasl.tokens.as_ref()?)));
    let keys = TokenKeys::load(keys).await.map_err(|why| StartError::part("keys of tokens", why))?;
    let way = ToControllers::open(&config, &tls)?;
    let claimed = identity::claim(identity::places(&config), config.node_id, cluster_id.as_deref(), &mut rand::random)?;
    // Also while it waits for the controllers: what keeps it from them may be a certificate.
    let mut certificates = Tasks(vec![tokio::spawn(tls::watch(tls.clone(), live.clone()))]);
    let (mut base, data, recorder) = within(limit, open_base(live, claimed, way)).await?;
    (base.limit, base.tls, base.keys) = (limit, tls, keys);
    let mut running = serve(base, (data, recorder), (bound, pages), net, loggers).await?;
    running.tasks.0.append(&mut certificates.0);
    Ok(running)
}

/// The way to the controllers: through one in this process, or over the network. Waits for them as long as it takes.
async fn reach(config: &BrokerConfig, claimed: &Claimed, way: ToControllers) -> Result<ControllerLink, StartError> {
    let part = |error: &dyn std::fmt::Display| StartError::part("controller", error);
    if config.roles.controller {
        let starting = Controller::start(options::controller_options(config, claimed, way));
        let controller = tokio::spawn(starting).await.map_err(|error| part(&error))?;
        return Ok(ControllerLink::local(controller.map_err(|error| part(&error))?));
    }
    ControllerLink::connect(options::remote_options(config, claimed.cluster_id.clone(), way)).await.map_err(|error| match error {
        Refused::WrongCluster { found, wanted, .. } => part(&format!(
            "the controllers belong to cluster {found}, and this broker to {wanted}; correct controller.quorum.bootstrap.servers or controller.quorum.voters, or choose other directories with log.dirs"
        )),
        error => part(&error),
    })
}

/// Opens the stores while the controllers elect one of them, if it is known which cluster this is, or nobody else is to
/// be asked; else the controllers say it first.
async fn open_base(
    live: Arc<LiveConfig>,
    claimed: Claimed,
    way: ToControllers,
) -> Result<(Foundation, DataDirs, Recorder), StartError> {
    let config = live.current();
    let access_keys = KeyFile::open(config.sasl.access_keys.as_deref())?;
    let open = || tokio::task::block_in_place(|| stores::open(&claimed.dirs, &config));
    let (controller, attempts) = if claimed.cluster_id.is_some() || config.is_alone() {
        // In this order: opening blocks this task.
        let (link, stores) = tokio::join!(reach(&config, &claimed, way), async { open() });
        (link?, stores)
    } else {
        (reach(&config, &claimed, way).await?, open())
    };
    // A directory that has an identity must have a store, so a new one is formatted only after its store has opened.
    stores::check_new(&claimed.dirs, &attempts)?;
    let mut data = claimed.format(controller.cluster_id())?;
    let Opened { dirs, clean, recorder } = stores::recover(attempts, &mut data, &controller, &config).await?;
    let node_id = config.node_id;
    let replicas = tokio::task::spawn_blocking(move || ReplicaManager::start(ReplicaOptions { node_id, dirs })).await;
    let replicas = Arc::new(replicas.map_err(|error| StartError::part("partitions", error))?);
    let authorizer = config.access.clone().map_or_else(Authorizer::allow_all, Authorizer::acls);
    let authorizer = Arc::new(authorizer.with_access_keys(access_keys.as_ref().map(|file| file.keys.clone())));
    let quotas = Arc::new(Quotas::new(config.quota_windows));
    let tokens = Arc::new(TokenDirectory::new(config.delegation.secret.as_ref(), options::since_1970));
    let controller = Arc::new(controller);
    Ok((
        Foundation {
            live,
            config,
            controller,
            replicas,
            authorizer,
            access_keys,
            quotas,
            tokens,
            clean,
            limit: None,
            tls: Arc::default(),
            keys: TokenKeys::default(),
        },
        data,
        recorder,
    ))
}

/// Joins the cluster, and accepts connections.
async fn serve(
    mut base: Foundation,
    (data, recorder): (DataDirs, Recorder),
    (bound, pages): (Vec<BoundListener>, Pages),
    mut net: NetOptions,
    loggers: Arc<Loggers>,
) -> Result<Running, StartError> {
    let config = base.config.clone();
    let scram = Arc::new(ScramDirectory::new(rand::random()).with_tokens(base.tokens.clone()));
    let keys = std::mem::take(&mut base.keys);
    let access_keys = base.access_keys.take();
    net.entrances = options::entrances(&config, &scram, &keys, access_keys.as_ref().map(|file| &file.keys));
    let groups = start_groups(&base);
    replication::configure(&base.replicas, &config);
    let (images, images_seen) = watch::channel(Arc::new(Image::default()));
    let (served, served_seen) = watch::channel(0);
    let follower = Follower {
        config: base.live.clone(),
        authorizer: base.authorizer.clone(),
        scram,
        tokens: base.tokens.clone(),
        quotas: base.quotas.clone(),
        replicas: base.replicas.clone(),
        groups: groups.clone(),
        images,
        served,
    };
    let agreed = Agreed::nothing();
    let metadata = Metadata { images: images_seen, served: served_seen.clone(), agreed: agreed.subscribe() };
    let registration = options::registration(&config, base.replicas.dirs(), &bound, recorder.incarnation);
    let (member, mut membership) = member(&base, registration, (served_seen.clone(), agreed));
    within(base.limit, member.register(!base.clean)).await?;
    let mut tasks = Tasks(vec![tokio::spawn(follower.run(base.controller.images())), tokio::spawn(member.stay())]);
    membership.joined(&base.controller, &served_seen).await;
    if let Some(topics) = flush::overruled(config.flush_policy, &metadata.images.borrow()) {
        tracing::warn!("flush.messages and flush.ms of {topics} have no effect, as flush.policy is os");
    }
    let addresses = endpoints::shown(&config, &bound);
    let broker = Arc::new(assemble(&base, metadata, membership.epoch.clone(), groups.clone(), loggers));
    let server = Arc::new(Server::start(bound, net, Arc::new(Dispatcher(broker.clone()))));
    tasks.0.extend([
        tokio::spawn(options::maintain(base.replicas.clone(), base.live.clone(), broker.clock)),
        tokio::spawn(Replication::of(&broker).run()),
        tokio::spawn(recorder.follow(base.controller.images())),
        tokio::spawn(keys.refresh()),
        tokio::spawn(options::follow_settings(base.live.clone(), server.clone())),
    ]);
    tasks.0.extend(storage_tasks(&broker, &data));
    tasks.0.extend(access_keys.map(|file| tokio::spawn(file.follow())));
    let ground = Ground { tls: base.tls.clone(), metadata_dir: data.metadata_path() };
    let serving = Serving { broker: broker.clone(), server: server.clone() };
    pages.show(Scraper::new(base.live.clone(), base.controller.clone(), ground, Some(serving)));
    let export = Export {
        identity: Identity::of(config.node_id, base.controller.cluster_id()),
        config: base.live,
        scrapes: pages.scrapes().clone(),
        tracer: broker.tracer.clone(),
    };
    tasks.0.push(tokio::spawn(export.run()));
    let metadata = (base.controller.images(), served_seen);
    pages
        .readiness()
        .begin(Fitness::of((config.node_id, &membership), metadata, groups.clone()).check(broker.storage.clone()));
    let (restart, restarting) = watch::channel(false);
    tasks.0.push(tokio::spawn(revisions::Follower::new(&broker, restart)?.run()));
    Ok(Running { broker, server, pages, groups, tasks, membership, addresses, data, restart: restarting })
}

fn storage_tasks(broker: &Arc<Broker>, data: &DataDirs) -> Vec<JoinHandle<()>> {
    let (withdraw, withdrawn) = watch::channel(Default::default());
    let mut tasks = vec![
        tokio::spawn(Directories::of(broker, withdrawn).run()),
        tokio::spawn(StorageMonitor::new(broker.clone(), &data.paths()).run(withdraw)),
        tokio::spawn(ballast::keep(data.paths())),
    ];
    tasks.extend(broker.replicas.dirs().iter().map(|dir| tokio::spawn(scrub::scrub(broker.clone(), dir.clone()))));
    tasks
}

/// The two sides of this broker's membership.
fn member(
    base: &Foundation,
    registration: BrokerRegistration,
    (served, agreed): (watch::Receiver<u64>, watch::Sender<Agreed>),
) -> (Member, Membership) {
    let (epoch, epochs) = watch::channel(-1);
    let (standing, standings) = watch::channel(Standing::Fenced);
    let (heard, hearing) = watch::channel(tokio::time::Instant::now());
    let (leave, leaving) = watch::channel(false);
    let ms = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or_default().max(1));
    let timing =
        Timing { heartbeat: ms(base.config.heartbeat_interval_ms), session: ms(base.config.session_timeout_ms) };
    let member = Member {
        controller: base.controller.clone(),
        replicas: base.replicas.clone(),
        config: base.live.clone(),
        full: FullDirs::default(),
        served,
        registration,
        timing,
        epoch,
        standing,
        heard,
        agreed,
        leaving,
    };
    (member, Membership { epoch: epochs, standing: standings, heard: hearing, leave })
}

fn start_groups(base: &Foundation) -> GroupCoordinator {
    let clock = Clock;
    let begun = Instant::now();
    let steady_ms = move || i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
    GroupCoordinator::start(Parts {
        settings: Arc::new(options::group_settings(&base.config, &base.config.topic_defaults.0)),
        partitions: base.config.groups.offsets_partitions,
        log: Arc::new(OffsetsPartitions::new(base.replicas.clone(), clock)),
        clock: Arc::new(move || Now { wall_ms: clock.now_ms(), steady_ms: steady_ms() }),
        uuids: Box::new(|| Box::new(rand::random)),
    })
}

/// What handlers see of the metadata.
struct Metadata {
    images: watch::Receiver<Arc<Image>>,
    served: watch::Receiver<u64>,
    agreed: watch::Receiver<Agreed>,
}

fn half_of_the_cores() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}

fn assemble(
    base: &Foundation,
    metadata: Metadata,
    epoch: watch::Receiver<i64>,
    groups: GroupCoordinator,
    loggers: Arc<Loggers>,
) -> Broker {
    let config = &base.config;
    let answers = usize::try_from(config.memory_limit).unwrap_or(usize::MAX) / ANSWERS_SHARE;
    Broker {
        node_id: config.node_id,
        cluster_id: base.controller.cluster_id().to_owned(),
        config: base.live.clone(),
        producer_ids: ProducerIds::new(ProducerIdBlocks::new(base.controller.clone(), config.node_id, epoch.clone())),
        epoch,
        controller: base.controller.clone(),
        images: metadata.images,
        served: metadata.served,
        agreed: metadata.agreed,
        replicas: base.replicas.clone(),
        groups,
        sessions: FetchSessions::new(config.fetch_session_slots, rand::random()),
        clock: Clock,
        loggers,
        metrics: Metrics::default(),
        tracer: Arc::default(),
        meters: Arc::new(Meters::default()),
        throttles: Arc::default(),
        suspects: Arc::default(),
        answers: AnswerMemory::new(answers),
        long_checks: Arc::new(Semaphore::new(half_of_the_cores())),
        authorizer: base.authorizer.clone(),
        storage: Arc::default(),
        backups: Backups::default(),
        tls: base.tls.clone(),
        quotas: base.quotas.clone(),
        tokens: base.tokens.clone(),
    }
}

impl Running {
    /// What it consists of.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// The one line that tells users that the broker can be used, as soon as committed offsets are read.
    pub async fn ready(&self) -> String {
        if tokio::time::timeout(GROUPS_WAIT, self.groups.loaded()).await.is_err() {
            tracing::warn!("some committed offsets are still being read");
        }
        let dirs: Vec<String> = self.data.dirs.iter().map(|dir| dir.place.path.display().to_string()).collect();
        let brokers = self.broker.image().brokers().count();
        format!(
            "{PROGRAM} {} ready: {} (cluster {}, data {}, {brokers} broker{})",
            env!("CARGO_PKG_VERSION"),
            self.addresses,
            self.data.cluster_id,
            dirs.join(","),
            if brokers == 1 { "" } else { "s" },
        )
    }

    /// Why the broker cannot go on, as soon as it cannot: all its data directories failed, or the metadata log of the
    /// controller in this process. Others take over once it is gone, and a supervisor can start it again.
    pub async fn failed(&self) -> StartError {
        tokio::select! {
            why = self.directories_failed() => {
                StartError::part("data directories", format!("{why}; there is no directory left to serve"))
            }
            why = self.broker.controller.failed() => {
                let text = format!("the metadata log failed: {why}; correct the cause and start again");
                StartError::part("controller", text)
            }
        }
    }

    /// Returns when this broker must start again: the cluster's configuration wants it, or a store's index is damaged,
    /// which only a start can repair.
    pub async fn must_restart(&self) {
        let mut restart = self.restart.clone();
        let index_damaged = async {
            loop {
                match self.index_damage() {
                    Some(error) => {
                        return tracing::error!(%error, "a store's index is damaged; restarting to replace it");
                    }
                    None => tokio::time::sleep(LOOK).await,
                }
            }
        };
        tokio::select! {
            true = async { restart.wait_for(|restart| *restart).await.is_ok() } => {}
            () = index_damaged => {}
        }
    }

    fn index_damage(&self) -> Option<millrace_store::StoreError> {
        self.broker.replicas.dirs().iter().find_map(|dir| dir.files()?.index_damage())
    }

    async fn directories_failed(&self) -> String {
        loop {
            let dirs = self.broker.replicas.dirs();
            if dirs.iter().all(|dir| dir.is_offline()) && self.index_damage().is_none() {
                let why = |dir: &Arc<millrace_replica::LogDir>| dir.failure().map(|e| e.to_string());
                return dirs.iter().filter_map(why).collect::<Vec<_>>().join("; ");
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Answers what is in flight, flushes, and leaves the marks of a clean stop.
    pub async fn stop(mut self) -> Result<(), StartError> {
        self.pages.readiness().stopping();
        if self.broker.config.current().controlled_shutdown {
            self.membership.leave(&self.broker.controller).await;
        }
        self.broker.controller.hand_over().await;
        self.server.shutdown().await;
        self.pages.close().await;
        self.groups.shutdown();
        for task in std::mem::take(&mut self.tasks.0) {
            task.abort();
            // Cancelled is what it shall be.
            drop(task.await);
        }
        let broker = self.broker.clone();
        let close = move || {
            write_partition_lists(&broker);
            broker.replicas.close()
        };
        let closed = tokio::task::spawn_blocking(close).await;
        let controller = self.broker.controller.clone();
        drop((self.broker, self.server));
        // A connection that would not end may still hold the broker. What the controller answered is durable anyway.
        if let Some(controller) = Arc::into_inner(controller) {
            controller.shutdown().await;
        }
        let part = |error: &dyn std::fmt::Display| StartError::part("data directories", error);
        closed.map_err(|error| part(&error))?.map_err(|error| part(&error))
    }
}
