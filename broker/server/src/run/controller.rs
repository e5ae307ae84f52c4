//! A node that is a controller and nothing else.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::ready;
use millrace_config::LiveConfig;
use millrace_controller::{Controller, ControllerLink};
use millrace_core::logging::Loggers;
use millrace_metadata::Image;
use millrace_net::tls;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::endpoints::{self, ToControllers};
use super::identity::{self, DataDirs};
use super::{StartError, ballast, options};
use crate::http::Pages;
use crate::metrics::{Ground, Scraper};
use crate::telemetry::{Export, Identity};

/// The name that it goes by.
const PROGRAM: &str = "millrace-controller";

/// A controller that others can reach.
pub struct ControllerNode {
    link: Arc<ControllerLink>,
    pages: Pages,
    data: DataDirs,
    address: String,
    /// New certificates and settings are taken over.
    _tasks: JoinSet<()>,
}

/// Starts the controller of this node; returns when the quorum works. Waits for the others as long as it takes.
pub async fn start(
    live: Arc<LiveConfig>,
    cluster_id: Option<String>,
    loggers: Arc<Loggers>,
) -> Result<ControllerNode, StartError> {
    let config = &live.current();
    let part = |error: &dyn std::fmt::Display| StartError::part("controller", error);
    let tls = Arc::new(endpoints::load_tls(config)?);
    let pages = Pages::open(config, PROGRAM, loggers).await?;
    let way = ToControllers::open(config, &tls)?;
    let address = match &way.socket {
        Some(socket) => socket.local_addr().map_err(|error| part(&error))?.to_string(),
        None => "no listener".to_owned(),
    };
    let claimed = identity::claim(identity::places(config), config.node_id, cluster_id.as_deref(), &mut rand::random)?;
    let options = options::controller_options(config, &claimed, way);
    // Also while it waits for the others: what keeps them apart may be a certificate.
    let mut tasks = JoinSet::new();
    tasks.spawn(tls::watch(tls.clone(), live.clone()));
    let controller = tokio::spawn(Controller::start(options)).await.map_err(|error| part(&error))?;
    let controller = controller.map_err(|error| part(&error))?;
    let link = Arc::new(ControllerLink::local(controller));
    let data = claimed.format(link.cluster_id())?;
    tasks.spawn(ballast::keep(data.paths()));
    tasks.spawn(follow_settings(live.clone(), link.images()));
    let ground = Ground { tls, metadata_dir: data.metadata_path() };
    pages.show(Scraper::new(live.clone(), link.clone(), ground, None));
    let identity = Identity::of(config.node_id, link.cluster_id());
    let export = Export { identity, config: live, scrapes: pages.scrapes().clone(), tracer: Arc::default() };
    tasks.spawn(export.run());
    // What others do to the quorum is no reason to restart this one, or to wait with them.
    pages.readiness().begin(Arc::new(|| ready(Ok(())).boxed()));
    Ok(ControllerNode { link, pages, data, address, _tasks: tasks })
}

/// Brings the node's settings in step with the metadata.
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
    /// The one line that tells users that the controller can be used.
    pub fn ready_line(&self) -> String {
        let dir = self.data.metadata.as_ref().map(|dir| dir.place.path.display().to_string());
        format!(
            "{PROGRAM} {} ready: {} (cluster {}, data {})",
            env!("CARGO_PKG_VERSION"),
            self.address,
            self.data.cluster_id,
            dir.unwrap_or_default(),
        )
    }

    /// Why the controller cannot go on, as soon as it cannot.
    pub async fn failed(&self) -> String {
        format!("the metadata log failed: {}; correct the cause and start again", self.link.failed().await)
    }

    /// Hands the leadership over, if it has it, and stops.
    pub async fn stop(self) {
        self.pages.readiness().stopping();
        // Also if somebody who reads metrics still has the link, which is shut down below only if nobody else does.
        self.link.hand_over().await;
        self.pages.close().await;
        if let Some(link) = Arc::into_inner(self.link) {
            link.shutdown().await;
        }
    }
}
