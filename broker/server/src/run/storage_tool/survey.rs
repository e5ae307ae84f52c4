//! What a stopped data directory holds, and what it has lost.

use std::collections::BTreeMap;
use std::path::Path;

use millrace_admin::storage_tool::{PartitionReport, StoreReport};
use millrace_core::storage::layout::{self, METADATA, STORE};
use millrace_core::storage::partition_list::{self, Entry};
use millrace_kv::KvStore;
use millrace_log::rows::{self, Assignment, Role};
use millrace_store::{OfflineStore, PlogId, StoreError, StoredLog};

use super::losses::Losses;

pub struct Survey {
    pub store: OfflineStore,
    pub assignments: BTreeMap<PlogId, Assignment>,
    listed: BTreeMap<PlogId, Entry>,
}

/// Reads every batch.
pub fn report(dir: &Path) -> Result<StoreReport, StoreError> {
    let mut report = StoreReport::default();
    let has_metadata = dir.join(METADATA).exists();
    if has_metadata {
        report.other_problems.extend(KvStore::verify(dir.join(METADATA)).err().map(|error| error.to_string()));
    }

    if dir.join(STORE).exists() || !has_metadata || layout::had_store(dir) {
        let survey = Survey::open(dir)?;
        report.store_problems.extend(survey.store.problems.iter().map(ToString::to_string));
        for (id, log) in &survey.store.logs {
            report.partitions.push(survey.describe(*id, log)?);
        }
        report.partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    }

    Ok(report)
}

impl Survey {
    pub fn open(dir: &Path) -> Result<Survey, StoreError> {
        let mut store = OfflineStore::open(&dir.join(STORE))?;
        let listed: BTreeMap<_, _> = partition_list::read(dir).into_iter().map(|entry| (entry.log, entry)).collect();
        let mut assignments: BTreeMap<_, _> = rows::scan_assignments(&store).unwrap_or_default().into_iter().collect();
        if store.problems.is_empty() {
            // Logs without a row were deleted.
            store.logs.retain(|id, _| assignments.contains_key(id));
        }

        for Entry { log, generation, topic_id, partition, .. } in
            listed.values().filter(|e| store.logs.contains_key(&e.log))
        {
            let Ok(topic) = topic_id.parse() else { continue };
            let assignment = Assignment { topic, partition: *partition, role: Role::Current, generation: *generation };
            assignments.entry(*log).or_insert(assignment);
        }

        // An unfinished move between directories is only a copy.
        store.logs.retain(|id, _| assignments.get(id).is_none_or(|assignment| assignment.role == Role::Current));
        Ok(Survey { store, assignments, listed })
    }

    /// The topic and index, as in [`PartitionReport`].
    pub fn partition(&self, log: PlogId) -> (String, i32) {
        let Some(assignment) = self.assignments.get(&log) else { return (format!("log-{log}"), -1) };
        let name = self.listed.get(&log).and_then(|entry| entry.topic.clone());
        (name.unwrap_or_else(|| assignment.topic.to_string()), assignment.partition)
    }

    fn describe(&self, id: PlogId, log: &StoredLog) -> Result<PartitionReport, StoreError> {
        let Losses { readable_bytes: bytes, lost, recoverable, corrected, .. } = Losses::of(&self.store, id, log)?;
        let (topic, partition) = self.partition(id);
        let unknown = self.listed.get(&id).is_some_and(|entry| entry.unknown);
        Ok(PartitionReport {
            topic,
            partition,
            unknown,
            start_offset: log.start,
            end_offset: log.end,
            bytes,
            lost,
            recoverable,
            corrected,
        })
    }
}
