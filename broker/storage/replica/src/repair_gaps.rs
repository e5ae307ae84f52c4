//! An offline repair leaves gaps, which replication would never fill. Where another replica has all committed records,
//! the log is truncated at its first gap and fetched again. A log that leads instead keeps its gaps for good.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_log::manager::NoopObserver;
use millrace_log::{LogDir, LogManager, PartitionKey, rows};
use millrace_metadata::{Image, NodeId};
use millrace_store::{KvBatch, StoreError};
use parking_lot::Mutex;

/// The logs that a later start may still truncate.
#[derive(Default)]
pub(crate) struct RepairGaps(Mutex<BTreeSet<PartitionKey>>);

impl RepairGaps {
    /// Call it before the logs are opened. Blocks on disk.
    pub fn truncate(&self, logs: &LogManager, image: &Image, node: NodeId) {
        for dir in logs.dirs().iter().filter(|dir| !dir.is_offline()) {
            if let Err(error) = self.truncate_in(dir, logs, image, node) {
                dir.fail(&error);
            }
        }
    }

    fn truncate_in(&self, dir: &Arc<LogDir>, logs: &LogManager, image: &Image, node: NodeId) -> Result<(), StoreError> {
        let kv = dir.rows()?;
        let gaps: BTreeMap<_, _> = rows::scan_first_gaps(&*kv)?.into_iter().collect();
        if gaps.is_empty() {
            return Ok(());
        }

        let mut done = KvBatch::default();
        for (key, slot) in logs.slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir)) {
            let (Some(gap), Some(known)) = (gaps.get(&slot.plog), image.partition_by_id(key)) else { continue };
            if !known.is_complete_without(node) || known.isr.contains(&node) || known.elr.contains(&node) {
                self.0.lock().insert(key);
                continue;
            }

            let topic = image.topic_name(&key.0);
            tracing::info!(
                topic,
                partition = key.1,
                offset = gap,
                "fetching the repaired log again from its first gap"
            );
            logs.open_log(&slot, Arc::default(), Arc::new(NoopObserver))?.truncate(*gap)?;
            rows::delete_first_gap(&mut done, slot.plog);
        }

        if done.is_empty() { Ok(()) } else { kv.write(done, true) }
    }

    /// Call it before the log leads. The other replicas then copy its gaps, and it may have their only later records.
    pub fn accept(&self, logs: &LogManager, key: PartitionKey) {
        let mut pending = self.0.lock();
        let Some(slot) = pending.get(&key).and_then(|key| logs.slot(*key)) else { return };

        let mut batch = KvBatch::default();
        rows::delete_first_gap(&mut batch, slot.plog);
        match slot.dir.rows().and_then(|rows| rows.write(batch, true)) {
            Ok(()) => _ = pending.remove(&key),
            Err(error) => {
                tracing::warn!(topic = %key.0, partition = key.1, %error, "failed to accept a repaired log's gaps")
            }
        }
    }
}
