//! What the tasks of one link share on one broker.

use std::sync::Arc;

use millrace_metadata::link::{CopyRef, CopyState, Link, LinkCommand, TopicCopy};
use millrace_metadata::{ApiError, Image, TopicImage};

use crate::error::LinkError;
use crate::host::LinkHost;
use crate::local::Local;
use crate::reports::{Reports, coordinator};
use crate::settings::LinkSettings;
use crate::source::Source;

/// Each version of a link gets a new one.
pub(crate) struct Context {
    pub host: Arc<dyn LinkHost>,
    pub link: Arc<Link>,
    pub settings: LinkSettings,
    pub source: Source,
    pub local: Local,
    pub reports: Arc<Reports>,
}

impl Context {
    pub fn new(host: Arc<dyn LinkHost>, link: Arc<Link>, reports: Arc<Reports>) -> Result<Context, LinkError> {
        Ok(Context {
            settings: LinkSettings::parse(&link.spec.settings)?,
            source: Source::new(host.clone(), link.clone()),
            local: Local::new(host.clone()),
            host,
            link,
            reports,
        })
    }

    pub async fn submit(&self, command: LinkCommand) -> Result<(), ApiError> {
        self.host.change_link(self.link.id, command, false).await
    }

    pub fn is_coordinator(&self, image: &Image) -> bool {
        coordinator(image, &self.link) == Some(self.host.id())
    }

    /// Stops a copy. If that fails, the next attempt to copy finds the same reason.
    ///
    /// A promotion first returns all its topics to copying, because they may only be promoted together.
    pub async fn fail(&self, topic: &str, copy: CopyRef, reason: String) {
        if self.cancel_promotion(topic, copy, &reason).await {
            return;
        }

        if self.submit(LinkCommand::Fail { copy, reason: reason.clone() }).await.is_ok() {
            tracing::error!(link = self.link.name, topic, reason, "the copy has stopped, and keeps its records");
        }
    }

    /// Returns whether `copy` is in a planned promotion. If the command fails, the next fetch finds the same reason.
    pub async fn cancel_promotion(&self, topic: &str, copy: CopyRef, reason: &str) -> bool {
        let copies = promoting(&self.host.image(), self.link.id);
        if !copies.contains(&copy) {
            return false;
        }

        let command = LinkCommand::CancelPromotion { copies, reason: format!("{topic}: {reason}") };
        if let Err(error) = self.submit(command).await {
            tracing::warn!(link = self.link.name, error = error.message, "failed to cancel a promotion; retrying");
        }
        true
    }
}

pub(crate) fn copy_ref(topic: &TopicImage, copy: &TopicCopy) -> CopyRef {
    CopyRef { topic: topic.id, version: copy.version }
}

/// The copies in a planned promotion.
pub(crate) fn promoting(image: &Image, link: u64) -> Vec<CopyRef> {
    let promoting = image.copies(link).filter(|(_, copy)| copy.state == CopyState::Promoting);
    promoting.map(|(topic, copy)| copy_ref(topic, copy)).collect()
}
