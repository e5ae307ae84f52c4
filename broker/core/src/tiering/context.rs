//! What the tasks of tiered storage share.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::features::{MILLRACE_VERSION, TIERED_STORAGE};
use millrace_metadata::tiering::{BucketClaim, TieringCommand};
use millrace_metadata::{Command, Image, NodeId, Reply};
use millrace_tiering::{Host, Objects, Settings, TieringError, claim};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::Broker;
use crate::tiering::bucket::Tiering;

#[derive(Clone)]
pub struct Context {
    pub broker: Arc<Broker>,
    pub tiering: Arc<Tiering>,
    /// The broker's own, which must keep the connections to the controller.
    runtime: Handle,
}

impl Context {
    /// `None` if the broker has no bucket.
    pub fn new(broker: &Arc<Broker>) -> Option<Context> {
        Some(Context { broker: broker.clone(), tiering: broker.tiering.clone()?, runtime: Handle::current() })
    }

    pub fn upload_interval(&self) -> Duration {
        Duration::from_millis(self.broker.config.current().tiering.upload_interval_ms)
    }

    pub fn claim(&self) -> Option<BucketClaim> {
        self.broker.image().tiering().claim()
    }

    /// The claim, if it allows uploads.
    pub fn open_claim(&self) -> Option<BucketClaim> {
        self.claim().filter(|claim| claim.is_open(claim.generation))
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

impl Host for Context {
    fn node_id(&self) -> NodeId {
        self.broker.node_id
    }

    fn broker_epoch(&self) -> i64 {
        self.broker.epoch()
    }

    fn image(&self) -> Arc<Image> {
        self.broker.image()
    }

    fn objects(&self) -> &Objects {
        &self.tiering.objects
    }

    fn settings(&self) -> Settings {
        self.tiering.settings()
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.now_ms()
    }

    async fn submit(&self, command: TieringCommand) -> Result<(), TieringError> {
        let command = Command::Tiering { broker: self.node_id(), broker_epoch: self.broker_epoch(), command };
        let broker = self.broker.clone();
        // It ends the task if the caller is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(async move { broker.submit_and_apply(command).await }, &self.runtime);

        match task.join_next().await {
            Some(Ok(Err(error) | Ok(Reply::Tiering(Err(error))))) => Err(error.into()),
            Some(Ok(Ok(_))) => Ok(()),
            Some(Err(_)) | None => Err(TieringError::Interrupted),
        }
    }
}
