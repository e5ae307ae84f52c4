//! Compares two images. If one derives from the other, the cost follows the records between them.

use std::sync::Arc;

use crate::ids::TopicId;
use crate::image::{Image, TopicImage};
use crate::record::ConfigResource;

/// Topics that differ between two images, each list sorted by id.
#[derive(Debug, Default)]
pub struct TopicsDiff {
    pub created: Vec<Arc<TopicImage>>,
    /// Topics whose partitions changed: the old and the new version.
    pub changed: Vec<(Arc<TopicImage>, Arc<TopicImage>)>,
    pub removed: Vec<TopicId>,
}

/// Compares the topics of two images.
pub fn topics(old: &Image, new: &Image) -> TopicsDiff {
    let mut diff = TopicsDiff::default();
    for id in new.topics.written_since(&old.topics) {
        match (old.topic_by_id(id), new.topic_by_id(id)) {
            (None, Some(after)) => diff.created.push(Arc::clone(after)),
            (Some(_), None) => diff.removed.push(*id),
            (Some(before), Some(after)) if !Arc::ptr_eq(before, after) && before.partitions != after.partitions => {
                diff.changed.push((Arc::clone(before), Arc::clone(after)));
            }
            _ => {}
        }
    }

    diff
}

/// The resources whose overrides differ, sorted.
pub fn configs<'a>(old: &'a Image, new: &'a Image) -> impl Iterator<Item = &'a ConfigResource> {
    new.configs.written_since(&old.configs).into_iter().filter(|resource| old.config(resource) != new.config(resource))
}
