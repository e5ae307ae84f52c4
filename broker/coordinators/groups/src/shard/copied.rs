//! The offsets that a link copies from another cluster. Their leader epoch tells them from those of applications.

use millrace_metadata::Image;
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH};

use crate::records::OffsetValue;
use crate::types::CommitPartition;

const NO_EPOCH: i32 = -1;

pub(super) fn is_from_link(commit: &CommitPartition) -> bool {
    matches!(commit.leader_epoch, COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH)
}

/// The leader epoch to store for a commit. `None` drops the commit of a link: it is late, or it would make an
/// application that has moved to this cluster repeat records.
pub(super) fn stored_epoch<'a>(
    leader_epoch: i32,
    offset: i64,
    is_copy: bool,
    committed: impl FnOnce() -> Option<&'a OffsetValue>,
) -> Option<i32> {
    match leader_epoch {
        COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH if !is_copy => None,
        COPIED_OFFSET_EPOCH if committed().is_some_and(|local| is_ahead(local, offset)) => None,
        COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH => Some(COPIED_OFFSET_EPOCH),
        own => Some(own),
    }
}

fn is_ahead(local: &OffsetValue, offset: i64) -> bool {
    local.leader_epoch != COPIED_OFFSET_EPOCH && local.offset >= offset
}

pub(super) fn visible_epoch(stored: i32) -> i32 {
    if stored == COPIED_OFFSET_EPOCH { NO_EPOCH } else { stored }
}

/// The retention of a copy's offsets begins with its promotion.
pub(super) fn is_retained(image: &Image, topic: &str, expired_before_ms: i64) -> bool {
    let copy = image.topic(topic).and_then(|topic| topic.copy.as_ref());
    copy.is_some_and(|copy| copy.is_read_only() || copy.since_ms > expired_before_ms)
}
