//! Groups partitions by topic, as the records of consumer and share groups store them.

use millrace_schema::Uuid;

use crate::types::Partition;

/// Calls `topic` with each topic's id and partition indexes. `partitions` must be sorted.
pub fn by_topic<'a, T>(
    partitions: impl IntoIterator<Item = &'a Partition>,
    mut topic: impl FnMut(Uuid, Vec<i32>) -> T,
) -> Vec<T> {
    let partitions: Vec<_> = partitions.into_iter().collect();
    let mut topics = Vec::new();
    for chunk in partitions.chunk_by(|a, b| a.0 == b.0) {
        let (id, _) = chunk[0];
        topics.push(topic(id.0, chunk.iter().map(|(_, index)| *index).collect()));
    }
    topics
}
