//! Brings this node to the revision that the cluster's metadata wants it to run, and says what came of it.

use std::sync::Arc;
use std::time::Duration;

use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use millrace_metadata::config::revision;
use millrace_metadata::configuration::{ConfigurationCommand, RevisionReport, shown, supported};
use millrace_metadata::{Command, Image, NodeId};
use tokio::sync::watch;

use super::local_copy::{OwnCopy, Stored};
use crate::error::StartError;

/// Before what could not be done is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// See the module.
pub struct Follower {
    node_id: NodeId,
    copy: OwnCopy,
    live: Arc<LiveConfig>,
    controller: Arc<ControllerLink>,
    epoch: watch::Receiver<i64>,
    images: watch::Receiver<Arc<Image>>,
    restart: watch::Sender<bool>,
}

impl Follower {
    /// For a broker that takes part. `restart` becomes true when it must start again.
    ///
    /// # Errors
    /// This node's copy of the revision cannot be read or written.
    pub fn new(broker: &Broker, restart: watch::Sender<bool>) -> Result<Follower, StartError> {
        let mut copy = OwnCopy::read(&broker.config.current())?;
        copy.keep()?;
        Ok(Follower {
            node_id: broker.node_id,
            copy,
            live: broker.config.clone(),
            controller: broker.controller.clone(),
            epoch: broker.epoch.clone(),
            images: broker.images.clone(),
            restart,
        })
    }

    /// Runs until the broker stops, or must start again.
    pub async fn run(mut self) {
        loop {
            let image = self.images.borrow_and_update().clone();
            let done = match self.follow(&image) {
                Ok(true) => {
                    self.restart.send_replace(true);
                    return;
                }
                Ok(false) => self.report(&image).await,
                Err(error) => {
                    tracing::warn!(%error, "the cluster's configuration cannot be taken over");
                    false
                }
            };
            let changed = self.images.changed();
            let changed = if done { changed.await } else { timeout(changed).await };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Takes over what can be taken over; true if that needs a restart.
    fn follow(&mut self, image: &Image) -> Result<bool, StartError> {
        let id = image.revision_for(self.node_id);
        let wanted = id.and_then(|id| {
            let properties = image.configurations().revision(id)?.properties.clone();
            Some(Stored { configuration: id.configuration.clone(), number: id.number, properties })
        });
        if self.copy.runs() == wanted.as_ref() {
            // A failed attempt is over once nobody wants it any more.
            if self.copy.refused().is_some() {
                self.copy.take(wanted)?;
            }
            return Ok(false);
        }
        if self.copy.refused().is_some_and(|(refused, _)| refused == wanted.as_ref()) {
            return Ok(false);
        }
        if let Some(why) = self.live.clash() {
            tracing::warn!(%why, "this broker cannot run {}", shown(id));
            self.copy.refuse_at_once(wanted, &why)?;
            return Ok(false);
        }
        let at_start = |stored: Option<&Stored>| stored.map(|s| revision::parts(&s.properties).at_start);
        if at_start(self.copy.runs()).unwrap_or_default() == at_start(wanted.as_ref()).unwrap_or_default() {
            tracing::info!("this broker runs {}", shown(id));
            self.copy.take(wanted)?;
            return Ok(false);
        }
        tracing::info!("this broker starts again, with {}", shown(id));
        self.copy.plan(wanted)?;
        Ok(true)
    }

    /// Tells the controllers what this broker runs, where that matters; true if they know it.
    async fn report(&self, image: &Image) -> bool {
        let all = image.configurations();
        let matters = image.operations().open().is_some() || all.applied().now.is_some() || self.copy.runs().is_some();
        if !matters || supported(image).is_err() {
            return true;
        }
        let refused = self.copy.refused();
        let report = RevisionReport {
            broker: self.node_id,
            broker_epoch: *self.epoch.borrow(),
            runs: self.copy.runs().map(Stored::id),
            refused: refused.map(|(revision, why)| (revision.map(Stored::id), why.to_owned())),
        };
        if all.report(self.node_id).is_some_and(|known| **known == report) {
            return true;
        }
        let command = ConfigurationCommand::Report(report);
        // Whether it arrived shows the next image.
        drop(self.controller.submit(Command::Configuration { command, validate_only: false }).await);
        false
    }
}

/// The next image, or none for a while.
async fn timeout(
    changed: impl Future<Output = Result<(), watch::error::RecvError>>,
) -> Result<(), watch::error::RecvError> {
    tokio::time::timeout(RETRY_PAUSE, changed).await.unwrap_or(Ok(()))
}
