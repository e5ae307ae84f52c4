//! Remembers the promoted topics that are deleted, which their links would otherwise copy again.

use std::collections::BTreeMap;

use millrace_metadata::limits::LINK_DELETED_TOPICS_MAX;
use millrace_metadata::link::Link;
use millrace_metadata::{ApiError, Image, Record, TopicImage};

use crate::Draft;
use crate::validation::limit_reached;

/// The links that one command changes, by id.
#[derive(Default)]
pub(crate) struct Deletions(BTreeMap<u64, Link>);

impl Deletions {
    pub fn add(&mut self, image: &Image, topic: &TopicImage) -> Result<(), ApiError> {
        let promoted = topic.copy.as_ref().filter(|copy| !copy.is_read_only());
        let Some(link) = promoted.and_then(|copy| image.link_by_id(copy.link)) else { return Ok(()) };
        let names = &mut self.0.entry(link.id).or_insert_with(|| Link::clone(link)).deleted_topics;

        if names.len() >= LINK_DELETED_TOPICS_MAX {
            return Err(limit_reached(format!(
                "{LINK_DELETED_TOPICS_MAX} promoted topics of the link {} have been deleted; delete the link first.",
                link.name
            )));
        }

        let name = topic.name.to_string();
        if let Err(at) = names.binary_search(&name) {
            names.insert(at, name);
        }
        Ok(())
    }

    pub fn store(self, draft: &mut Draft) {
        for link in self.0.into_values() {
            draft.push(Record::Link(Box::new(link)));
        }
    }
}
