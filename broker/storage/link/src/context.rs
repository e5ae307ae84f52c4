//! What the tasks of one link share on one broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use millrace_metadata::link::{CopyRef, Link, LinkCommand, TopicCopy};
use millrace_metadata::{ApiError, Image, NodeId, TopicId, TopicImage};
use millrace_replica::copy::{CopiedTxn, SourceEnds};
use parking_lot::Mutex;

use crate::error::LinkError;
use crate::findings::Findings;
use crate::host::LinkHost;
use crate::local::Local;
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

/// What this broker has seen of a link. It outlasts the link's versions, so that a paused link still has its lag.
#[derive(Default)]
pub(crate) struct Reports {
    pub partitions: Mutex<BTreeMap<(TopicId, i32), PartitionReport>>,
    pub copied_bytes: AtomicU64,
    pub coordinator: Mutex<Option<CoordinatorReport>>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionReport {
    /// With the wall-clock time of the response.
    pub source: Option<(SourceEnds, i64)>,
    pub error: Option<String>,
    pub aborted: Vec<CopiedTxn>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CoordinatorReport {
    pub refreshed_ms: Option<i64>,
    pub groups: usize,
    pub active_groups: Vec<String>,
    pub findings: Findings,
}

impl Reports {
    pub fn update<T>(&self, partition: (TopicId, i32), change: impl FnOnce(&mut PartitionReport) -> T) -> T {
        change(self.partitions.lock().entry(partition).or_default())
    }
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
    pub async fn fail(&self, topic: &str, copy: CopyRef, reason: String) {
        if self.submit(LinkCommand::Fail { copy, reason: reason.clone() }).await.is_ok() {
            tracing::error!(link = self.link.name, topic, reason, "the copy has stopped, and keeps its records");
        }
    }
}

/// The broker that follows the source's topics and groups. Two may do so for a moment, so every command names the
/// version that it was decided for.
pub(crate) fn coordinator(image: &Image, link: &Link) -> Option<NodeId> {
    let position = link.id.checked_rem(image.live_brokers().count() as u64)?;
    image.live_brokers().nth(position as usize).map(|broker| broker.id)
}

pub(crate) fn copy_ref(topic: &TopicImage, copy: &TopicCopy) -> CopyRef {
    CopyRef { topic: topic.id, version: copy.version }
}
