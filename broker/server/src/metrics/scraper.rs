//! Collects all series for a scrape.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_api::dispatch::Dispatcher;
use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use millrace_net::Server;
use millrace_net::tls::TlsListeners;
use parking_lot::Mutex;
use prometheus::proto::MetricFamily;

use super::exposition::Page;
use super::history::History;
use super::jmx_names::Aliases;
use super::partition_counts::{BrokerCounts, ClusterCounts, PerImage};
use super::process::Process;
use super::series::Series;
use super::tiering::{TieredReplicas, collect_restorable_ends};
use super::unread::UnreadCache;
use super::{
    aws_consumers, cleaner, clients, consumer_lag, controller, groups, links, network, partitions, replication,
    requests, security, share_groups, storage, topics, transactions,
};

const SECONDS: Series = Series::gauge("millrace_scrape_seconds", "Duration of the previous scrape.");
const BYTES: Series = Series::gauge("millrace_scrape_bytes", "Response size of the previous scrape.");
const LEFT_OUT: Series =
    Series::gauge("millrace_scrape_left_out_series", "Series omitted from this scrape by metrics.max.series.");

const STATE: Series = Series::foreign("kafka.server", "KafkaServer", "BrokerState");
/// The Kafka broker states in which a scrape is possible (`BrokerState.java`).
const RUNNING: u64 = 3;
const PENDING_CONTROLLED_SHUTDOWN: u64 = 6;

/// The sources that exist only in the broker role.
pub(crate) struct RunningBroker {
    pub broker: Arc<Broker>,
    pub server: Arc<Server<Dispatcher>>,
    pub services: Arc<dyn Collector>,
}

/// Adds the series of the services.
pub(crate) trait Collector: Send + Sync {
    fn collect(&self, page: &mut Page<'_>);

    /// Adds those that `metrics.max.series` cuts first.
    fn collect_details(&self, page: &mut Page<'_>);
}

/// The sources that exist in every role.
pub struct NodeSources {
    /// Certificates of the listeners.
    pub tls: Arc<TlsListeners>,
    /// The metadata log's directory, unless it is also a data directory.
    pub metadata_dir: Option<PathBuf>,
}

/// Serves a node's scrapes.
pub struct Scraper {
    sources: NodeSources,
    config: Arc<LiveConfig>,
    controller: Arc<ControllerLink>,
    serving: Option<RunningBroker>,
    state: Mutex<State>,
}

/// State kept between scrapes. Its lock serializes them.
#[derive(Default)]
struct State {
    history: History,
    unread: UnreadCache,
    tiered: TieredReplicas,
    process: Process,
    cluster: PerImage<ClusterCounts>,
    share: PerImage<BrokerCounts>,
    took: Duration,
    bytes: usize,
}

impl Scraper {
    pub(crate) fn of_node(
        config: Arc<LiveConfig>,
        controller: Arc<ControllerLink>,
        sources: NodeSources,
        serving: Option<RunningBroker>,
    ) -> Scraper {
        Scraper { sources, config, controller, serving, state: Mutex::default() }
    }

    /// Renders all series. Takes milliseconds and may read from disk, so do not call it on a thread that serves
    /// clients.
    pub fn scrape(&self, open_metrics: bool) -> String {
        let state = &mut *self.state.lock();
        let started = Instant::now();
        let text = self.fill(state, |page| page.text(open_metrics));
        state.took = started.elapsed();
        state.bytes = text.len();
        text
    }

    /// All series, for export in another format.
    pub fn families(&self) -> Vec<MetricFamily> {
        self.fill(&mut self.state.lock(), |page| page.families())
    }

    fn fill<T>(&self, state: &mut State, finish: impl FnOnce(Page<'_>) -> T) -> T {
        let config = self.config.current();
        state.history.begin();
        let mut page = Page::new(&config.metrics, Aliases::new(config.metrics.names, &mut state.history));
        controller::collect(&mut page, &self.controller, &mut state.cluster);
        state.process.collect(&mut page, config.memory_limit);
        page.one(&SECONDS, state.took.as_secs_f64());
        page.one(&BYTES, state.bytes);
        security::certificates(&mut page, &self.sources.tls);

        let broker = self.serving.as_ref().map(|serving| &*serving.broker);
        storage::space(&mut page, broker, self.sources.metadata_dir.as_deref());
        if let Some(RunningBroker { broker, server, services }) = &self.serving {
            let image = broker.image();
            let shutting_down = image.broker(broker.node_id).is_some_and(|broker| broker.in_controlled_shutdown);
            page.one(&STATE, if shutting_down { PENDING_CONTROLLED_SHUTDOWN } else { RUNNING });

            let metrics = &broker.metrics;
            requests::collect(&mut page, &metrics.requests, metrics.malformed.load(Ordering::Relaxed));
            network::collect(&mut page, broker, server);
            security::collect(&mut page, broker, server.stats());

            let share = state.share.of(&image, |image| BrokerCounts::of(image, broker.node_id));
            replication::collect(&mut page, broker, share);
            storage::collect(&mut page, broker);
            cleaner::collect(&mut page, broker);
            state.tiered.collect(&mut page, broker);
            transactions::collect(&mut page, broker);

            let reports = broker.coordinators.groups.reports();
            groups::collect(&mut page, &reports);
            let shared = share_groups::collect(&mut page, broker);
            let consumers = aws_consumers::hosted(broker, &image);
            let as_groups = aws_consumers::reports(&image, &consumers, &reports);
            let ranges = consumer_lag::collect(&mut page, broker, &mut state.unread, &reports, &shared, &as_groups);
            aws_consumers::collect(&mut page, &consumers, &ranges);
            services.collect(&mut page);
            links::collect(&mut page, broker);

            // The most numerous series come last, so that the series limit cuts them first.
            topics::collect(&mut page, broker);
            state.tiered.collect_details(&mut page);
            partitions::collect(&mut page, broker);
            collect_restorable_ends(&mut page, broker);
            clients::collect(&mut page, broker);
            services.collect_details(&mut page);
        }

        let left_out = page.left_out();
        page.always(&LEFT_OUT, left_out);
        let filled = finish(page);
        state.history.end();
        filled
    }
}
