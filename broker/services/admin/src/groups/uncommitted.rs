//! Partitions of a group's topics in which it has no committed offset.

use millrace_client::{Offsets, name_of};
use millrace_wire::messages::MetadataResponse;
use serde::Serialize;

use crate::text::list;

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
}

#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub struct Uncommitted(Vec<Partition>);

impl Uncommitted {
    pub fn find(metadata: &MetadataResponse, committed: &Offsets) -> Uncommitted {
        let partitions = metadata.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index))
        });
        let mut missing: Vec<_> = partitions.filter(|key| !committed.contains_key(key)).collect();
        missing.sort();
        Uncommitted(missing.into_iter().map(|(topic, partition)| Partition { topic, partition }).collect())
    }

    /// The partition names; `None` if there are none.
    pub fn names(&self) -> Option<String> {
        let names = self.0.iter().map(|Partition { topic, partition }| format!("{topic}-{partition}"));
        (!self.0.is_empty()).then(|| list(names))
    }
}
