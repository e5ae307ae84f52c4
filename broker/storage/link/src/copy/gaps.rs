//! What a leader does before its copy passes offsets that the source no longer has.

use millrace_metadata::ResourceKind;

use super::slot::Slot;
use super::tombstones::Allowance;
use crate::context::Context;
use crate::documents;
use crate::error::LinkError;
use crate::gaps::{self, FIRST_ENDS, FirstOffsets};
use crate::source::configs;

/// Records the offsets below `source_start` that the source had while the copy existed, and that the copy lacks.
pub(super) async fn record_deletion(
    cx: &Context,
    slot: &Slot,
    source_start: i64,
    first_starts: &FirstOffsets,
) -> Result<(), LinkError> {
    let topic = slot.partition.topic();
    let partition = slot.partition.index();
    let first_start = first_starts.get(&**topic).and_then(|starts| starts.get(&partition));
    let from = slot.partition.log_end_offset().max(first_start.copied().unwrap_or(0));
    if from >= source_start || (from == 0 && !documents::are_enabled(&cx.host.image())) {
        return Ok(());
    }

    tracing::warn!(link = cx.link.name, %topic, partition, from, to = source_start, "the source deleted records before they were copied");
    gaps::update(&*cx.host, &cx.link, slot.partition.key(), |gaps| {
        gaps.deleted = Some(gaps.deleted.take().map_or(from, |earlier| earlier.start.min(from))..source_start);
    })
    .await
}

/// Lets the copy pass what the source has compacted so far, and records that its keys must be compared.
///
/// The time since the copy was caught up proves nothing alone, because `delete.retention.ms` may have been lower meanwhile.
pub(super) async fn allow_compaction(cx: &Context, slot: &Slot) -> Result<(), LinkError> {
    let topic = slot.partition.topic();
    let end = slot.source_end().unwrap_or(0).max(slot.partition.log_end_offset() + 1);
    let is_recorded = documents::are_enabled(&cx.host.image());

    let mut retention_ms = None;
    if !is_recorded || !(is_first_copy(cx, slot)? || cx.settings.compares_keys(topic)) {
        let (client, _) = cx.source.metadata(Some(&[])).await?;
        let (mut configs, _) = configs::describe(&client, ResourceKind::Topic, &[topic]).await?;
        let config = configs.remove(&**topic).and_then(Result::ok);
        retention_ms = Some(config.map_or(i64::MAX, |config| config.resolve().delete_retention_ms));
    }

    gaps::update(&*cx.host, &cx.link, slot.partition.key(), |gaps| gaps.doubt_keys(end)).await?;
    slot.allow_compaction(Allowance { end, retention_ms });
    Ok(())
}

/// Also after a restart, a leader change or a change of the link.
fn is_first_copy(cx: &Context, slot: &Slot) -> Result<bool, LinkError> {
    let ends: FirstOffsets = documents::read(&cx.host.image(), &cx.link, FIRST_ENDS)?;
    let end = ends.get(&**slot.partition.topic()).and_then(|ends| ends.get(&slot.partition.index()));

    Ok(slot.is_first_copy() || end.is_some_and(|end| slot.partition.log_end_offset() < *end))
}

/// Records that only the keys can show whether the source continues the copy. Returns whether the copy may continue.
pub(super) async fn record_unproven_tail(cx: &Context, slot: &Slot) -> bool {
    // The coordinator could end the promotion before it has read the document.
    if slot.is_promoting {
        let reason = "the source has compacted the last batch of the copy, so the keys must be compared";
        cx.cancel_promotion(slot.partition.topic(), slot.copy, reason).await;
        return false;
    }

    let end = slot.partition.log_end_offset();
    let stored = gaps::update(&*cx.host, &cx.link, slot.partition.key(), |gaps| gaps.doubt_tail(end)).await;

    match &stored {
        Ok(()) => slot.accept_unproven_tail(),
        Err(error) => slot.report_error(error),
    }
    stored.is_ok()
}
