//! Whether the node does what it is there for.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use futures::future::BoxFuture;
use parking_lot::RwLock;

use super::Shown;

/// Says what the node lacks to do its part, in words; nothing if that is nothing.
pub type Check = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// How far a node has come.
#[derive(Default)]
pub struct Readiness(RwLock<Stage>);

#[derive(Default)]
enum Stage {
    #[default]
    Starting,
    /// It takes part, and is ready whenever the check finds nothing.
    Working(Check),
    Stopping,
}

impl Readiness {
    /// The node takes part from now on.
    pub fn begin(&self, check: Check) {
        *self.0.write() = Stage::Working(check);
    }

    /// It goes, and is never ready again.
    pub fn stopping(&self) {
        *self.0.write() = Stage::Stopping;
    }

    async fn look(&self) -> Result<(), String> {
        let look = match &*self.0.read() {
            Stage::Starting => return Err("it starts".to_owned()),
            Stage::Stopping => return Err("it stops".to_owned()),
            Stage::Working(check) => check(),
        };
        look.await
    }

    fn has_started(&self) -> bool {
        matches!(&*self.0.read(), Stage::Working(_))
    }
}

pub async fn show(State(shown): State<Shown>) -> (StatusCode, String) {
    match shown.ready.look().await {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}

pub async fn show_started(State(shown): State<Shown>) -> (StatusCode, &'static str) {
    match shown.ready.has_started() {
        true => (StatusCode::OK, "started\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not started\n"),
    }
}
