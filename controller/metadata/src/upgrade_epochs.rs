//! The leader epochs at the upgrade to `millrace.version` 22. They belong to the offsets that streams and deliveries have
//! stored before it.
//!
//! The document has a line for each topic: its id, and then the epoch of each partition after a space.

use std::collections::BTreeSet;

use crate::document::{Document, FIREHOSE_KEY_PREFIX, MAPPING_KEY_PREFIX};
use crate::ids::TopicId;
use crate::image::Image;

const KEY: &str = "upgrade-epochs";

/// `None` in a cluster without streams and deliveries.
pub fn document(image: &Image) -> Option<Document> {
    // A definition has the id of its source as a JSON string.
    let definitions = image.documents().under(FIREHOSE_KEY_PREFIX).chain(image.documents().under(MAPPING_KEY_PREFIX));
    let strings = definitions.flat_map(|definition| definition.value.split('"'));
    let sources: BTreeSet<TopicId> = strings.filter_map(|text| text.parse().ok()).collect();

    let mut value = String::new();
    for topic in image.topics().filter(|topic| topic.owner.is_some() || sources.contains(&topic.id)) {
        value.push_str(&topic.id.to_string());
        value.extend(topic.partitions.iter().map(|partition| format!(" {}", partition.leader_epoch)));
        value.push('\n');
    }

    (!value.is_empty()).then(|| Document { key: KEY.to_owned(), version: 1, value, topic: None, shards: Vec::new() })
}

/// `None` before the upgrade, and for a later partition.
pub fn find(image: &Image, topic: TopicId, partition: i32) -> Option<i32> {
    let document = image.documents().get(KEY)?;
    let id = topic.to_string();

    let epochs = document.value.lines().find_map(|line| line.strip_prefix(&id))?;
    epochs.split_ascii_whitespace().nth(partition.try_into().ok()?)?.parse().ok()
}
