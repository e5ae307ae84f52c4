//! Applies the configuration revision that the metadata assigns to this node, and reports the result.

use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use millrace_metadata::features::require_configurations;
use millrace_metadata::named_config::{ConfigurationCommand, RevisionReport, display_revision};
use millrace_metadata::operation::OperationState;
use millrace_metadata::{Command, Image, NodeId};
use tokio::sync::watch;
use tokio::time::timeout;

use super::local_copy::{LocalRevision, StoredRevision};
use crate::error::StartError;
use crate::stop_check::{partitions, unreachable_brokers, view_of_voters};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

enum Step {
    Report,
    Wait(String),
    Restart,
}

pub struct RevisionFollower {
    node_id: NodeId,
    broker: Weak<Broker>,
    copy: LocalRevision,
    live: Arc<LiveConfig>,
    controller: Arc<ControllerLink>,
    epoch: watch::Receiver<i64>,
    images: watch::Receiver<Arc<Image>>,
    restart: watch::Sender<bool>,
    waits_for: watch::Sender<Option<String>>,
}

impl RevisionFollower {
    /// Call this after the broker has joined the cluster. `restart` becomes true when it must restart.
    ///
    /// # Errors
    /// This node's copy of the revision cannot be read or written.
    pub fn new(broker: &Arc<Broker>, restart: watch::Sender<bool>) -> Result<RevisionFollower, StartError> {
        let mut copy = LocalRevision::read(&broker.config.current())?;
        copy.confirm()?;
        Ok(RevisionFollower {
            node_id: broker.node_id,
            broker: Arc::downgrade(broker),
            copy,
            live: broker.config.clone(),
            controller: broker.controller.clone(),
            epoch: broker.epochs(),
            images: broker.images.clone(),
            restart,
            waits_for: broker.hooks.restart_waits_for.clone(),
        })
    }

    /// Runs until the broker stops or must restart.
    pub async fn run(mut self) {
        loop {
            let image = self.images.borrow_and_update().clone();
            let step = self.follow(&image).await;
            self.waits_for.send_replace(if let Ok(Step::Wait(why)) = &step { Some(why.clone()) } else { None });

            let done = match step {
                Ok(Step::Restart) => {
                    self.restart.send_replace(true);
                    return;
                }
                Ok(Step::Report) => self.report(&image).await,
                Ok(Step::Wait(_)) => false,
                Err(error) => {
                    tracing::warn!(%error, "failed to apply the cluster's configuration");
                    false
                }
            };

            let changed = self.images.changed();
            let changed = if done { changed.await } else { timeout(RETRY_PAUSE, changed).await.unwrap_or(Ok(())) };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Applies the assigned revision.
    async fn follow(&mut self, image: &Image) -> Result<Step, StartError> {
        let id = image.revision_for(self.node_id);
        let target = StoredRevision::of(image, id);

        if self.copy.running() == target.as_ref() {
            // Forget a failed attempt once its revision is no longer assigned.
            if self.copy.rejected().is_some() {
                self.copy.set_running(target)?;
            }
            return Ok(Step::Report);
        }

        if self.copy.rejected().is_some_and(|(refused, _)| refused == target.as_ref()) {
            return Ok(Step::Report);
        }
        if let Some(why) = self.live.conflict() {
            tracing::warn!(%why, "this broker cannot run {}", display_revision(id));
            self.copy.reject_without_restart(target, &why)?;
            return Ok(Step::Report);
        }

        if self.copy.is_equivalent(self.live.settings(), target.as_ref()) {
            tracing::info!("this broker runs {}", display_revision(id));
            self.copy.set_running(target)?;
            return Ok(Step::Report);
        }

        if let Some(why) = self.wait_reason(image).await {
            if self.waits_for.borrow().as_ref() != Some(&why) {
                tracing::info!("the restart for {} waits: {why}", display_revision(id));
            }
            return Ok(Step::Wait(why));
        }

        tracing::info!("restarting to apply {}", display_revision(id));
        self.copy.set_next(target)?;
        Ok(Step::Restart)
    }

    /// The controller has not checked the voters, the connections or maintenance mode, and the ISRs may have shrunk
    /// since it assigned the revision.
    async fn wait_reason(&self, image: &Image) -> Option<String> {
        let rollout = image.operations().open().filter(|operation| operation.state == OperationState::Running);
        if rollout.is_some_and(|rollout| rollout.paused) {
            return Some("the operation is paused".to_owned());
        }

        let mut view = view_of_voters(&self.controller).await;
        view.absent.extend(image.brokers_in_maintenance());
        view.partitions = partitions(image, &self.live);

        // A rollback waits neither for replicas nor for connections, which the revision that it replaces may break.
        if rollout.is_none() {
            view.partitions.retain(|partition| partition.isr.len() == partition.replicas.len());
        } else if let Some(broker) = self.broker.upgrade() {
            view.unreachable = unreachable_brokers(&broker).await;
        }
        view.wait_reason(self.node_id)
    }

    /// Reports the running revision to the controllers if they need it. Returns true if nothing is left to report.
    async fn report(&self, image: &Image) -> bool {
        let all = image.configurations();
        let is_needed =
            image.operations().open().is_some() || all.applied().current.is_some() || self.copy.running().is_some();
        if !is_needed || require_configurations(image).is_err() {
            return true;
        }

        let refused = self.copy.rejected();
        let report = RevisionReport {
            broker: self.node_id,
            broker_epoch: *self.epoch.borrow(),
            running: self.copy.running().map(StoredRevision::id),
            rejected: refused.map(|(revision, why)| (revision.map(StoredRevision::id), why.to_owned())),
        };
        if all.report(self.node_id).is_some_and(|known| **known == report) {
            return true;
        }

        let command = ConfigurationCommand::Report(report);
        // The next image shows whether the report was committed.
        drop(self.controller.submit(Command::Configuration { command, validate_only: false }).await);
        false
    }
}
