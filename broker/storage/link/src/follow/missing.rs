//! Deletes the copies of topics that the source has deleted, if the link asks for that.

use std::collections::BTreeMap;

use millrace_metadata::Image;
use millrace_metadata::link::{CopyState, LinkCommand};
use serde::{Deserialize, Serialize};

use super::pass::Pass;
use crate::context::{Context, copy_ref};
use crate::documents;
use crate::error::LinkError;
use crate::source::snapshot::Snapshot;

const NAME: &str = "missing-topics";

/// By the id of the copy.
type MissingTopics = BTreeMap<String, Missing>;

#[derive(PartialEq, Serialize, Deserialize)]
struct Missing {
    since_ms: i64,
    /// The source lacked all topics then, as after the loss of its disks.
    is_lost: bool,
}

/// Call it before new copies are created, which would hide that the source has lost all earlier topics.
pub(super) async fn record(cx: &Context, image: &Image, snapshot: &Snapshot) -> Result<(), LinkError> {
    let since_ms = cx.host.now_ms();
    // Without ids, a recreated topic looks like a remaining one.
    let is_lost =
        image.copies(cx.link.id).all(|(topic, copy)| copy.source_id.is_zero() || snapshot.source_of(topic).is_none());

    documents::update(&*cx.host, &cx.link, NAME, |stored: &mut MissingTopics| {
        let mut former = std::mem::take(stored);

        for (topic, _) in image.copies(cx.link.id) {
            if topic.is_read_only() && snapshot.source_of(topic).is_none() {
                let mut missing = former.remove(&topic.id.to_string()).unwrap_or(Missing { since_ms, is_lost });
                missing.is_lost |= is_lost;
                stored.insert(topic.id.to_string(), missing);
            }
        }
    })
    .await
}

/// Whether the source seems to have lost its disks, even if it has new topics by now.
pub(super) fn is_source_lost(cx: &Context, image: &Image, snapshot: &Snapshot) -> Result<bool, LinkError> {
    let stored: MissingTopics = documents::read(image, &cx.link, NAME)?;
    Ok(snapshot.has_lost_all(image, cx.link.id) || stored.values().any(|missing| missing.is_lost))
}

pub(super) async fn delete_copies(pass: Pass<'_>) -> Result<(), LinkError> {
    let cx = pass.cx;
    let Some(retention_ms) = cx.settings.missing_topic_retention_ms else { return Ok(()) };

    for (id, missing) in documents::read::<MissingTopics>(pass.image, &cx.link, NAME)? {
        let Some(topic) = id.parse().ok().and_then(|id| pass.image.topic_by_id(&id)) else { continue };
        let Some(copy) = topic.copy.as_ref().filter(|copy| copy.state == CopyState::Copying) else { continue };

        if !missing.is_lost
            && pass.began_ms - missing.since_ms >= retention_ms
            && pass.snapshot.is_deleted(&topic.name).await
        {
            cx.submit(LinkCommand::DeleteCopy { copy: copy_ref(topic, copy) }).await?;
            tracing::warn!(link = cx.link.name, topic = %topic.name, "deleted the copy of a deleted topic");
        }
    }
    Ok(())
}
