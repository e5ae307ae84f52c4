//! An offline repair leaves gaps, which replication would never fill. Once another replica has all committed records,
//! the log is truncated at its first gap and fetched again. A log that leads instead keeps its gaps for good.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_log::{LogManager, PartitionKey, rows};
use millrace_metadata::PartitionImage;
use millrace_store::{KvBatch, StoreError};
use parking_lot::Mutex;

use crate::partition::Partition;

/// The first gap of each repaired log that has neither led nor followed yet.
#[derive(Default)]
pub(crate) struct RepairGaps(Mutex<BTreeMap<PartitionKey, i64>>);

impl RepairGaps {
    /// Blocks on disk.
    pub fn load(&self, logs: &LogManager) {
        for dir in logs.dirs().iter().filter(|dir| !dir.is_offline()) {
            let gaps = match dir.rows().and_then(|kv| rows::scan_first_gaps(&*kv)) {
                Ok(gaps) if gaps.is_empty() => continue,
                Ok(gaps) => BTreeMap::from_iter(gaps),
                Err(error) => {
                    dir.fail(&error);
                    continue;
                }
            };

            let slots = logs.slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir));
            self.0.lock().extend(slots.filter_map(|(key, slot)| Some((key, *gaps.get(&slot.plog)?))));
        }
    }

    /// Call it before the replica takes its role in `known`. This run's registration has removed a repaired directory
    /// from the ISR and the ELR, so the log is neither fetching nor relied on while it is truncated. Blocks on disk.
    pub fn resolve(&self, partition: &Partition, known: &PartitionImage) -> Result<(), StoreError> {
        let Some(gap) = self.0.lock().get(&partition.key()).copied() else { return Ok(()) };
        let shared = partition.shared();
        let is_relied_on = known.isr.contains(&shared.node_id) || known.elr.contains(&shared.node_id);

        if !is_relied_on && known.is_complete_without(shared.node_id) {
            truncate(partition, gap)?;
        } else if !known.has_leader() {
            return Ok(());
        }

        // From now on other replicas may copy its gaps, and it may have their only later records.
        if let Some(slot) = shared.logs.slot(partition.key()) {
            let mut batch = KvBatch::default();
            rows::delete_first_gap(&mut batch, slot.plog);
            slot.dir.rows()?.write(batch, true)?;
        }
        self.0.lock().remove(&partition.key());
        Ok(())
    }
}

fn truncate(partition: &Partition, gap: i64) -> Result<(), StoreError> {
    let topic = partition.topic();
    let offset = gap.max(partition.local_start_offset());
    tracing::info!(%topic, partition = partition.index(), offset, "fetching the repaired log again from its first gap");

    let dir = partition.log_dir();
    let _no_checkpoint = dir.checkpointing().lock();
    let truncated = partition.log().truncate(offset);
    partition.after_truncation();
    truncated
}
