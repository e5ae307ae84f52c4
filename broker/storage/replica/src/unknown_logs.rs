//! The logs whose assignment a rollback of the metadata has undone. They are kept, because each may be an only copy.

use std::collections::BTreeSet;

use millrace_log::{LogManager, PartitionKey};
use millrace_metadata::{NodeId, PartitionImage, TopicId};
use millrace_store::StoreError;
use parking_lot::Mutex;

/// Only a quorum recovery advances the metadata index this far.
const RECOVERY_INDEXES_MIN: u64 = 1 << 31;

#[derive(Default)]
pub(crate) struct UnknownLogs(Mutex<BTreeSet<PartitionKey>>);

/// A replica that the metadata assigns to this broker, and that is not open yet.
pub(crate) struct NewReplica<'a> {
    pub key: PartitionKey,
    pub node: NodeId,
    pub partition: &'a PartitionImage,
    pub metadata_index: u64,
    /// The partition has just been added to its topic.
    pub is_added: bool,
}

impl UnknownLogs {
    pub fn keys(&self) -> BTreeSet<PartitionKey> {
        self.0.lock().clone()
    }

    /// Blocks on disk.
    pub fn keep(&self, logs: &LogManager, key: PartitionKey) {
        self.0.lock().insert(key);
        if let Some(Err(error)) = logs.slot(key).map(|slot| slot.set_unknown(true)) {
            tracing::warn!(topic = %key.0, partition = key.1, %error, "failed to mark a log that the metadata does not know");
        }
    }

    pub fn delete_topic(&self, logs: &LogManager, topic: TopicId) {
        let deleted = Vec::from_iter(self.0.lock().extract_if(.., |key| key.0 == topic));
        for key in deleted {
            logs.remove(key);
        }
    }

    /// Sets aside the log that `replica` had in an abandoned history. As a follower, that log would be truncated, or
    /// impose its records and deletions on the leader. Blocks on disk.
    pub fn make_way_for(&self, logs: &LogManager, replica: &NewReplica<'_>) -> Result<(), StoreError> {
        let NewReplica { key, node, partition, metadata_index, is_added } = *replica;
        let Some(slot) = logs.slot(key) else { return Ok(()) };

        let is_eligible = partition.isr.contains(&node) || partition.elr.contains(&node);
        let is_unknown = slot.is_unknown()? || self.0.lock().contains(&key);
        let is_abandoned = if is_unknown {
            // Otherwise the operator has put back the metadata that relies on this log.
            is_added || (!is_eligible && partition.is_complete_without(node))
        } else {
            // The broker has been down since before the recovery.
            partition.adding.contains(&node)
                && !is_eligible
                && metadata_index.saturating_sub(slot.assigned_at()) >= RECOVERY_INDEXES_MIN
        };
        if !is_abandoned {
            self.0.lock().remove(&key);
            return if is_unknown { logs.reinstate(key) } else { Ok(()) };
        }

        let kept = logs.set_aside(key)?;
        tracing::warn!(
            topic = %key.0,
            partition = key.1,
            "the log from before a rollback of the metadata is kept as partition {}; the replica starts empty",
            kept.1
        );

        let mut keys = self.0.lock();
        keys.remove(&key);
        keys.insert(kept);
        Ok(())
    }
}
