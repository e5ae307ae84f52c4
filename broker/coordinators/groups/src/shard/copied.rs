//! The offsets that a link copies from another cluster. Their leader epoch tells them from those of applications.

use millrace_metadata::Image;
use millrace_metadata::features::{LINK_COMPARISONS, MILLRACE_VERSION};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH};

use crate::records::OffsetValue;

const NO_EPOCH: i32 = -1;

pub(super) fn is_from_link(leader_epoch: i32) -> bool {
    matches!(leader_epoch, COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH)
}

/// What to store for a commit on a copy that has `current`. `None` drops the commit of a link, which would make an
/// application that has moved to this cluster repeat records.
pub(super) fn merge(image: &Image, commit: OffsetValue, current: Option<&OffsetValue>) -> Option<OffsetValue> {
    let source_offset = current.and_then(last_copied).filter(|_| stores_source(image));
    if !is_from_link(commit.leader_epoch) {
        return Some(OffsetValue { source_offset, ..commit });
    }

    let has_moved = commit.leader_epoch == MOVED_OFFSET_EPOCH || source_offset.is_some_and(|it| it != commit.offset);
    match current.filter(|local| !has_moved && is_ahead(local, commit.offset)) {
        None => Some(OffsetValue { leader_epoch: COPIED_OFFSET_EPOCH, ..commit }),
        Some(local) => with_first_source(image, local, commit.offset),
    }
}

/// An application's commit with the source's `offset`, unless it has one.
pub(super) fn with_first_source(image: &Image, local: &OffsetValue, offset: i64) -> Option<OffsetValue> {
    (stores_source(image) && last_copied(local).is_none())
        .then(|| OffsetValue { source_offset: Some(offset), ..local.clone() })
}

fn stores_source(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= LINK_COMPARISONS
}

/// Whether a link's commit of `offset` replaces a higher one of an application.
pub(super) fn would_rewind(local: &OffsetValue, offset: i64) -> bool {
    local.offset > offset && local.source_offset.is_some_and(|copied| copied != offset)
}

fn last_copied(value: &OffsetValue) -> Option<i64> {
    if is_from_link(value.leader_epoch) { Some(value.offset) } else { value.source_offset }
}

fn is_ahead(local: &OffsetValue, offset: i64) -> bool {
    !is_from_link(local.leader_epoch) && local.offset >= offset
}

pub(super) fn visible_epoch(stored: i32) -> i32 {
    if stored == COPIED_OFFSET_EPOCH { NO_EPOCH } else { stored }
}

/// The retention of a copy's offsets begins with its promotion.
pub(super) fn is_retained(image: &Image, topic: &str, expired_before_ms: i64) -> bool {
    let copy = image.topic(topic).and_then(|topic| topic.copy.as_ref());
    copy.is_some_and(|copy| copy.is_read_only() || copy.since_ms > expired_before_ms)
}
