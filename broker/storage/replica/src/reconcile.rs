//! Compares the stored logs with the metadata: which of them may be deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_log::manager::{NoopObserver, Slot};
use millrace_log::{LogManager, PartitionKey};
use millrace_metadata::limits::follows_rollback;
use millrace_metadata::{Image, NodeId, PartitionImage, TopicId};

/// Deletes the logs of deleted topics and reassigned replicas. Returns the logs that are not in the metadata. They are
/// kept, because the metadata may be older than they are.
pub(crate) fn remove_deleted_logs(logs: &LogManager, image: &Image, node: NodeId) -> Vec<PartitionKey> {
    let deleted: BTreeSet<_> = image.deleted_topics().collect();
    let mut unknown = Vec::new();
    for (key, slot) in logs.slots() {
        match image.partition_by_id(key) {
            Some(known) if known.replicas.contains(&node) => {}
            Some(known) if predates_rollback(logs, &slot, known) => unknown.push(key),
            None if !deleted.contains(&key.0) && !logs.is_empty(&slot) => unknown.push(key),
            Some(_) | None => {
                tracing::info!(topic = %key.0, partition = key.1, "deleting the log of a deleted or reassigned partition");
                logs.remove(key);
            }
        }
    }

    unknown
}

/// Whether a rollback, and not a reassignment, may have taken this log from its broker.
fn predates_rollback(logs: &LogManager, slot: &Slot, known: &PartitionImage) -> bool {
    if !follows_rollback(known.leader_epoch) || logs.is_empty(slot) {
        return false;
    }

    let last = logs.open_log(slot, Arc::default(), Arc::new(NoopObserver)).and_then(|log| log.end_and_last_epoch());
    last.ok().is_none_or(|(_, last_epoch)| last_epoch < known.history_start())
}

/// Of the `removed` topics, those that the metadata has lost instead of deleting them.
pub(crate) fn forgotten_topics(image: &Image, removed: &[TopicId]) -> BTreeSet<TopicId> {
    let mut forgotten = BTreeSet::from_iter(removed.iter().copied());
    if !forgotten.is_empty() {
        for id in image.deleted_topics() {
            forgotten.remove(id);
        }
    }
    forgotten
}

/// Whether a reassignment has removed a replica of the partition that was `before` and is `now`.
pub(crate) fn is_reassigned(before: Option<&PartitionImage>, now: Option<&PartitionImage>) -> bool {
    before.zip(now).is_some_and(|(before, now)| before.leader_epoch >= now.history_start())
}
