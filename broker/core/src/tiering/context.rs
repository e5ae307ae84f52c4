//! What the tasks of tiered storage share.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::features::{MILLRACE_VERSION, TIERED_STORAGE};
use millrace_metadata::tiering::{BucketClaim, TieringCommand};
use millrace_metadata::{ApiError, Command, Reply};
use millrace_tiering::claim;

use crate::Broker;
use crate::tiering::bucket::Tiering;

#[derive(Clone)]
pub struct Context {
    pub broker: Arc<Broker>,
    pub tiering: Arc<Tiering>,
}

impl Context {
    pub fn now_ms(&self) -> i64 {
        self.broker.clock.now_ms()
    }

    pub fn upload_interval(&self) -> Duration {
        Duration::from_millis(self.broker.config.current().tiering.upload_interval_ms)
    }

    pub fn claim(&self) -> Option<BucketClaim> {
        self.broker.image().tiering().claim()
    }

    /// See [`claim::maintains_bucket`].
    pub fn maintains_bucket(&self) -> bool {
        claim::maintains_bucket(&self.broker.image(), self.broker.node_id)
    }

    /// Runs `job` on a background thread, which it may block.
    pub async fn run<T: Send + 'static>(&self, job: impl AsyncFnOnce(&Context) -> T + Send + 'static) -> T {
        let cx = self.clone();
        self.tiering.background.run(async move || job(&cx).await).await
    }

    /// Returns once this broker has applied the outcome.
    pub async fn submit(&self, command: TieringCommand) -> Result<(), ApiError> {
        let broker_epoch = self.broker.epoch();
        let command = Command::Tiering { broker: self.broker.node_id, broker_epoch, command };
        match self.broker.submit_and_apply(command).await? {
            Reply::Tiering(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Creates the claim in the metadata, once the feature level allows it.
    pub async fn begin(&self) {
        if self.claim().is_none()
            && self.broker.image().level(MILLRACE_VERSION) >= TIERED_STORAGE
            && let Err(error) = self.submit(TieringCommand::Begin).await
        {
            tracing::warn!(%error, "failed to enable tiered storage in the cluster; retrying");
        }
    }
}
