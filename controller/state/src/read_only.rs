//! What clients cannot change in a topic that a link copies.

use millrace_metadata::config::ConfigMap;
use millrace_metadata::link::Link;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Image, ResourceKind};

fn copying_link<'a>(image: &'a Image, topic: &str) -> Option<&'a Link> {
    let copy = image.topic(topic)?.copy.as_ref().filter(|copy| copy.is_read_only())?;
    image.link_by_id(copy.link).map(|link| &**link)
}

pub(crate) fn check_partitions(image: &Image, topic: &str) -> Result<(), ApiError> {
    let Some(link) = copying_link(image, topic) else { return Ok(()) };

    let why = format!("The link {} copies {topic}; add the partitions at the source, or promote the topic.", link.name);
    Err(ApiError::new(ErrorCode::InvalidPartitions, why))
}

pub(crate) fn check_settings(before: &Image, after: &Image, resource: &ConfigResource) -> Result<(), ApiError> {
    let topic = &resource.name;
    let Some(link) = copying_link(before, topic).filter(|_| resource.kind == ResourceKind::Topic) else {
        return Ok(());
    };

    let none = ConfigMap::new();
    let old = before.config(resource).map_or(&none, |values| values);
    let new = after.config(resource).map_or(&none, |values| values);
    let Some(key) = link.spec.followed_configs.iter().find(|key| old.get(*key) != new.get(*key)) else {
        return Ok(());
    };

    let why = format!(
        "The link {} copies {key} of {topic}; change it at the source, or add it to the link's config.properties.exclude.",
        link.name
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}
