//! Tells a member which of the tags in `streams.rack.aware.assignment.tags` it lacks.

use millrace_metadata::config::list_items;

use super::StreamsChange;
use crate::config::group_config;
use crate::streams::{MemberMetadata, Status};

impl StreamsChange<'_> {
    pub(super) fn missing_tags(&self, member: &MemberMetadata) -> Option<(Status, String)> {
        let of_group: Option<String> = group_config(&self.image, &self.id, "streams.rack.aware.assignment.tags");
        let mut missing = match &of_group {
            Some(list) => list_items(list),
            None => self.settings.streams.required_tags.iter().map(String::as_str).collect(),
        };

        // `client_tags` is sorted by key.
        missing.retain(|key| member.client_tags.binary_search_by_key(key, |tag| &tag.key).is_err());
        if missing.is_empty() {
            return None;
        }

        let keys = missing.join(", ");
        Some((
            Status::MissingClientTags,
            format!("The member lacks the client tags [{keys}]. Set client.tag.<key> for each."),
        ))
    }
}
