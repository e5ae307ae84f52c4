//! `/readyz` and `/startedz`.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use futures::future::BoxFuture;
use parking_lot::RwLock;

use super::HttpState;

/// A readiness check. The error says why the node is not ready.
pub type Check = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// The node's lifecycle stage.
#[derive(Default)]
pub struct Readiness(RwLock<Stage>);

#[derive(Default)]
enum Stage {
    #[default]
    Starting,
    /// The node has joined the cluster, and is ready whenever the check passes.
    Running(Check),
    Stopping,
}

impl Readiness {
    /// Marks the node as started.
    pub fn begin(&self, check: Check) {
        *self.0.write() = Stage::Running(check);
    }

    /// Marks the node as shutting down. It never becomes ready again.
    pub fn stopping(&self) {
        *self.0.write() = Stage::Stopping;
    }

    async fn evaluate(&self) -> Result<(), String> {
        let evaluate = match &*self.0.read() {
            Stage::Starting => return Err("starting".to_owned()),
            Stage::Stopping => return Err("shutting down".to_owned()),
            Stage::Running(check) => check(),
        };
        evaluate.await
    }
}

pub async fn show(State(state): State<HttpState>) -> (StatusCode, String) {
    match state.ready.evaluate().await {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

pub async fn show_started(State(state): State<HttpState>) -> (StatusCode, &'static str) {
    if matches!(&*state.ready.0.read(), Stage::Running(_)) {
        (StatusCode::OK, "started\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not started\n")
    }
}
