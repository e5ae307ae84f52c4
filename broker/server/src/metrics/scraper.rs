//! Puts the answer to a scrape together.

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

use super::consumer_lag::Lags;
use super::exposition::Page;
use super::history::History;
use super::jmx_names::Aliases;
use super::partition_counts::{Cluster, Counted, Share};
use super::process::Process;
use super::series::Series;
use super::{controller, groups, network, partitions, replication, requests, security, storage, topics};

const SECONDS: Series = Series::gauge("millrace_scrape_seconds", "Time that the scrape before this one took.");
const BYTES: Series = Series::gauge("millrace_scrape_bytes", "Size of the answer to the scrape before this one.");
const LEFT_OUT: Series =
    Series::gauge("millrace_scrape_left_out_series", "Series that this scrape left out for metrics.max.series.");

const STATE: Series = Series::foreign("kafka.server", "KafkaServer", "BrokerState");
/// Of Kafka's states those in which there is something to scrape (`BrokerState.java`).
const RUNNING: u64 = 3;
const PENDING_CONTROLLED_SHUTDOWN: u64 = 6;

/// A node's broker, while it has that role.
#[derive(Clone)]
pub struct Serving {
    pub broker: Arc<Broker>,
    /// Its network layer.
    pub server: Arc<Server<Dispatcher>>,
}

/// What every node has.
pub struct Ground {
    /// Certificates of the listeners.
    pub tls: Arc<TlsListeners>,
    /// Where the metadata log is, if that is no data directory.
    pub metadata_dir: Option<PathBuf>,
}

/// Answers scrapes of a node.
pub struct Scraper {
    ground: Ground,
    config: Arc<LiveConfig>,
    controller: Arc<ControllerLink>,
    serving: Option<Serving>,
    state: Mutex<State>,
}

/// What a scrape leaves for the next one. Its lock lets one work at a time.
#[derive(Default)]
struct State {
    history: History,
    lags: Lags,
    process: Process,
    cluster: Counted<Cluster>,
    share: Counted<Share>,
    took: Duration,
    bytes: usize,
}

impl Scraper {
    pub fn new(
        config: Arc<LiveConfig>,
        controller: Arc<ControllerLink>,
        ground: Ground,
        serving: Option<Serving>,
    ) -> Scraper {
        Scraper { ground, config, controller, serving, state: Mutex::default() }
    }

    /// The page. Takes some milliseconds, and may read from the disk: not for a thread that serves clients.
    pub fn scrape(&self, open_metrics: bool) -> String {
        let state = &mut *self.state.lock();
        let began = Instant::now();
        let text = self.fill(state, |page| page.text(open_metrics));
        (state.took, state.bytes) = (began.elapsed(), text.len());
        text
    }

    /// What the page shows, for those who write it in another way.
    pub fn families(&self) -> Vec<MetricFamily> {
        self.fill(&mut self.state.lock(), |page| page.families())
    }

    fn fill<T>(&self, state: &mut State, close: impl FnOnce(Page<'_>) -> T) -> T {
        let config = self.config.current();
        state.history.begin();
        let mut page = Page::new(&config.metrics, Aliases::new(config.metrics.names, &mut state.history));
        controller::collect(&mut page, &self.controller, &mut state.cluster);
        state.process.collect(&mut page, config.memory_limit);
        page.one(&SECONDS, state.took.as_secs_f64());
        page.one(&BYTES, state.bytes);
        security::certificates(&mut page, &self.ground.tls);
        let broker = self.serving.as_ref().map(|serving| &*serving.broker);
        storage::space(&mut page, broker, self.ground.metadata_dir.as_deref());
        if let Some(Serving { broker, server }) = &self.serving {
            let image = broker.image();
            let leaves = image.broker(broker.node_id).is_some_and(|broker| broker.in_controlled_shutdown);
            page.one(&STATE, if leaves { PENDING_CONTROLLED_SHUTDOWN } else { RUNNING });
            let metrics = &broker.metrics;
            requests::collect(&mut page, &metrics.requests, metrics.malformed.load(Ordering::Relaxed));
            network::collect(&mut page, broker, server);
            security::collect(&mut page, broker, server.stats());
            let share = state.share.of(&image, |image| Share::of(image, broker.node_id));
            replication::collect(&mut page, broker, share);
            storage::collect(&mut page, broker);
            let reports = broker.groups.reports();
            groups::collect(&mut page, &reports);
            state.lags.collect(&mut page, broker, &reports);
            // What there is the most of comes last, where room may end.
            topics::collect(&mut page, broker);
            partitions::collect(&mut page, broker);
        }
        let left_out = page.left_out();
        page.always(&LEFT_OUT, left_out);
        let filled = close(page);
        state.history.end();
        filled
    }
}
