//! Starts and stops a controller-only node.

use std::sync::Arc;

use millrace_config::LiveConfig;
use millrace_controller::{Controller, ControllerLink};
use millrace_logging::Loggers;
use millrace_metadata::Image;
use millrace_tasks::restarting;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::controller_clients::ControllerClients;
use super::endpoints::{self, ControllerTransport};
use super::identity::{self, DataDirs};
use super::{StartError, ballast, options, redundancy, restored};
use crate::http::HttpServer;
use crate::metrics::{NodeSources, Scraper};
use crate::telemetry::{Export, Identity};

const PROGRAM: &str = "millrace-controller";

/// A running controller-only node.
pub struct ControllerNode {
    link: Arc<ControllerLink>,
    clients: ControllerClients,
    http: HttpServer,
    data: DataDirs,
    address: String,
    /// Certificate and configuration reloading, among others. Aborted on drop.
    _tasks: JoinSet<()>,
}

/// Starts the controller and waits, without a timeout, for a working quorum.
pub async fn start(
    live: Arc<LiveConfig>,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
) -> Result<ControllerNode, StartError> {
    let config = &live.current();
    let part = |error: &dyn std::fmt::Display| StartError::part("controller", error);
    let tls = Arc::new(endpoints::load_tls(config)?);
    let http = HttpServer::open(config, PROGRAM, loggers.clone()).await?;
    let (transport, clients) = ControllerTransport::open(config, &tls)?;
    let address = match &transport.socket {
        Some(socket) => socket.local_addr().map_err(|error| part(&error))?.to_string(),
        None => "no listener".to_owned(),
    };
    let claimed =
        identity::claim(identity::configured_dirs(config), config.node_id, cluster_id.as_deref(), &mut rand::random)?;
    let options = options::controller_options(config, &claimed, transport, restored::read(config)?);

    // Reload certificates while waiting for the quorum too: a bad certificate may be what blocks it.
    let mut tasks = JoinSet::new();
    tasks.spawn(options::reload_certificates(tls.clone(), live.clone()));

    let controller = tokio::spawn(Controller::start(options)).await.map_err(|error| part(&error))?;
    let controller = controller.map_err(|error| part(&error))?;
    let link = Arc::new(ControllerLink::local(controller));
    let image = link.images().borrow().clone();
    restored::check_controller(config, &image)?;
    let data = claimed.format(link.cluster_id())?;
    live.update(&link.images().borrow().clone());
    endpoints::load_dynamic_tls(&tls, &live.current())?;
    let clients = clients.serve(live.clone(), options::net_options(config), link.clone(), loggers);
    tasks.spawn(restarting("ballast", data.paths(), ballast::keep));

    let images = link.images();
    tasks.spawn(restarting("controller-settings", live.clone(), move |live| follow_settings(live, images.clone())));
    let sources = NodeSources { tls, metadata_dir: data.metadata_path() };
    http.serve_metrics(Scraper::of_node(live.clone(), link.clone(), sources, None));

    let identity = Identity::of(config.node_id, link.cluster_id());
    let export = Export { identity, config: live.clone(), scrapes: http.scrapes().clone(), tracer: Arc::default() };
    tasks.spawn(restarting("telemetry-export", export, Export::run));
    http.readiness().begin(redundancy::controller_check(&link, &live));
    Ok(ControllerNode { link, clients, http, data, address, _tasks: tasks })
}

/// Applies dynamic configuration from each metadata image.
async fn follow_settings(live: Arc<LiveConfig>, mut images: watch::Receiver<Arc<Image>>) {
    loop {
        let image = images.borrow_and_update().clone();
        live.update(&image);
        if images.changed().await.is_err() {
            return;
        }
    }
}

impl ControllerNode {
    /// The line printed when the controller is ready.
    pub fn ready_line(&self) -> String {
        let dir = self.data.metadata.as_ref().map(|dir| dir.config_dir.path.display().to_string());
        format!(
            "{PROGRAM} {} ready: {} (cluster {}, data {})",
            env!("CARGO_PKG_VERSION"),
            self.address,
            self.data.cluster_id,
            dir.unwrap_or_default(),
        )
    }

    /// Resolves with the cause when the metadata log fails.
    pub async fn failed(&self) -> String {
        format!("the metadata log failed: {}; fix the cause and restart", self.link.failed().await)
    }

    /// Transfers quorum leadership, if this node has it, and stops.
    pub async fn stop(self) {
        self.http.readiness().stopping();
        // Transfer explicitly: the shutdown below is skipped if a scrape still holds the link.
        self.link.transfer_leadership().await;
        self.clients.stop().await;
        self.http.close().await;
        if let Some(link) = Arc::into_inner(self.link) {
            link.shutdown().await;
        }
    }
}
