//! Compares the logs found at startup with the first metadata image, before any of them is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_log::manager::NoopObserver;
use millrace_log::{LogDir, LogManager, PartitionKey, rows};
use millrace_metadata::{Image, NodeId};
use millrace_store::{KvBatch, StoreError};

/// Deletes the logs of deleted topics and reassigned replicas. Returns the logs that are not in the metadata. They are
/// kept, because the metadata may be older than they are.
pub(crate) fn remove_deleted_logs(logs: &LogManager, image: &Image, node: NodeId) -> Vec<PartitionKey> {
    let deleted: BTreeSet<_> = image.deleted_topics().collect();
    let mut unknown = Vec::new();
    for (key, slot) in logs.slots() {
        match image.partition_by_id(key) {
            Some(known) if known.replicas.contains(&node) => {}
            None if !deleted.contains(&key.0) && !logs.is_empty(&slot) => unknown.push(key),
            Some(_) | None => {
                tracing::info!(topic = %key.0, partition = key.1, "deleting the log of a deleted or reassigned partition");
                logs.remove(key);
            }
        }
    }

    unknown
}

/// An offline repair leaves gaps, which replication would never fill. Where another replica has all committed records,
/// the log is truncated at its first gap and fetched again.
pub(crate) fn truncate_at_gaps(logs: &LogManager, image: &Image, node: NodeId) {
    for dir in logs.dirs().iter().filter(|dir| !dir.is_offline()) {
        if let Err(error) = truncate_in(dir, logs, image, node) {
            dir.fail(&error);
        }
    }
}

fn truncate_in(dir: &Arc<LogDir>, logs: &LogManager, image: &Image, node: NodeId) -> Result<(), StoreError> {
    let kv = dir.rows()?;
    let gaps: BTreeMap<_, _> = rows::scan_first_gaps(&*kv)?.into_iter().collect();
    if gaps.is_empty() {
        return Ok(());
    }

    let mut done = KvBatch::default();
    for (key, slot) in logs.slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir)) {
        let (Some(gap), Some(known)) = (gaps.get(&slot.plog), image.partition_by_id(key)) else { continue };
        let eligible = || known.isr.iter().chain(&known.elr);
        if eligible().next().is_some() && eligible().all(|replica| *replica != node) {
            logs.open_log(&slot, Arc::default(), Arc::new(NoopObserver))?.truncate(*gap)?;
            rows::delete_first_gap(&mut done, slot.plog);
        }
    }

    if done.is_empty() { Ok(()) } else { kv.write(done, true) }
}
