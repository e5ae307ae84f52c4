//! What the schema registry needs of the topic `_schemas`.

use crate::document::REGISTRY_BROKER_PREFIX;
use crate::image::Image;
use crate::names::SCHEMAS;

/// A batch holds the largest schema with every character escaped.
pub const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("max.message.bytes", "8388608"),
    ("unclean.leader.election.enable", "false"),
];

/// Whether `topic` is `_schemas`, and a registered broker serves the registry. Otherwise it is an ordinary topic, which
/// another registry may use.
pub fn is_served(image: &Image, topic: &str) -> bool {
    topic == SCHEMAS
        && image.documents().under(REGISTRY_BROKER_PREFIX).any(|document| {
            document.key[REGISTRY_BROKER_PREFIX.len()..].parse().is_ok_and(|id| image.broker(id).is_some())
        })
}
