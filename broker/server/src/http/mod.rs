//! Health and metrics over HTTP, on `http.listeners`.
//!
//! | path | |
//! |---|---|
//! | `/metrics` | all series, in the format that the client prefers |
//! | `/livez` | 200 while the process answers at all, also while it waits for others to start |
//! | `/readyz` | 200 while the node takes part, everything that it leads is loaded, and its replicas have caught up since the start; else 503, and why |
//! | `/startedz` | 200 since the node takes part, until it stops: for those who replace what fails |
//! | `/version` | name and version |
//! | `/debug/…` | what the program is doing, what uses the CPU, and levels of the log, for programs on the same machine |

mod debug;
mod listener;
mod loggers;
mod metrics;
mod profile;
mod readiness;

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use millrace_config::BrokerConfig;
use millrace_core::logging::Loggers;
use tokio::task::JoinSet;

use crate::metrics::{Scraper, Scrapes};
use listener::{Caller, Door};
pub use readiness::{Check, Readiness};

const NO_SUCH_PAGE: &str = "no such page; there are /metrics, /livez, /readyz, /startedz and /version\n";

/// What the pages show.
#[derive(Clone, Default)]
struct Shown {
    loggers: Arc<Loggers>,
    ready: Arc<Readiness>,
    scrapes: Scrapes,
}

/// An address of `http.listeners` that cannot be had.
#[derive(Debug, thiserror::Error)]
#[error("{address}: cannot be listened on: {why}; set another address in http.listeners")]
pub struct Taken {
    pub address: String,
    pub why: io::Error,
}

/// The pages of a node, which are served until this is dropped.
pub struct Pages {
    shown: Shown,
    _servers: JoinSet<()>,
}

impl Pages {
    /// Listens on all addresses. Where nobody chose them, the node does without those that cannot be had, and says so.
    /// `program`: its name.
    ///
    /// # Errors
    /// An address that somebody chose cannot be had.
    pub async fn open(config: &BrokerConfig, program: &str, loggers: Arc<Loggers>) -> Result<Pages, Taken> {
        let shown = Shown { loggers, ..Shown::default() };
        let mut servers = JoinSet::new();
        for address in &config.http_listeners {
            match Door::open(address).await {
                Ok(door) => {
                    tracing::info!(%address, "health and metrics");
                    let serve = router(program, shown.clone()).into_make_service_with_connect_info::<Caller>();
                    let serve = axum::serve(door, serve);
                    servers.spawn(async move { drop(serve.await) });
                }
                Err(why) if config.http_pinned => return Err(Taken { address: address.clone(), why }),
                Err(why) => tracing::warn!(
                    "no health and metrics: {address} cannot be listened on: {why}; set another address in http.listeners, or leave it empty"
                ),
            }
        }
        Ok(Pages { shown, _servers: servers })
    }

    /// From now on there are metrics.
    pub fn show(&self, scraper: Scraper) {
        self.shown.scrapes.begin(scraper);
    }

    /// Stops, and lets go of what metrics told of, also where a client keeps its connection open.
    pub async fn close(self) {
        self.shown.scrapes.end().await;
    }

    /// What the metrics are taken from.
    pub fn scrapes(&self) -> &Scrapes {
        &self.shown.scrapes
    }

    /// How far the node has come.
    pub fn readiness(&self) -> &Arc<Readiness> {
        &self.shown.ready
    }
}

fn router(program: &str, shown: Shown) -> Router {
    let version = format!("{program} {}\n", env!("CARGO_PKG_VERSION"));
    Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/version", get(|| async { version }))
        .route("/readyz", get(readiness::show))
        .route("/startedz", get(readiness::show_started))
        .route("/metrics", get(metrics::show))
        .merge(debug::routes())
        .fallback(|| async { (StatusCode::NOT_FOUND, NO_SUCH_PAGE) })
        .with_state(shown)
}
