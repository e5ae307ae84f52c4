//! Chooses between a replica's log and its older one in a directory that has returned.
//!
//! [`millrace_log::LogManager`] keeps the higher generation. That orders only the logs of directories that ran together:
//! a restore lowers the generations, and the newer log may have stayed empty for want of a leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_log::manager::{NoopObserver, spare_key};
use millrace_log::rows::{self, Assignment, Role};
use millrace_metadata::{DirId, Image, NodeId, PartitionImage};
use millrace_store::{KvBatch, LogStore, Plog, PlogId, RetentionClass, StoreError};

struct StoredLog<'a> {
    dir: DirId,
    store: &'a dyn LogStore,
    plog: PlogId,
    assignment: Assignment,
}

impl StoredLog<'_> {
    fn open(&self) -> Result<Arc<dyn Plog>, StoreError> {
        self.store.open(self.plog, RetentionClass::Forever, Arc::new(NoopObserver))
    }

    fn end(&self) -> Result<i64, StoreError> {
        Ok(self.open()?.bounds().end)
    }

    /// Whether this log has the last record of `other`, and so all before it, or has deleted them.
    fn continues(&self, other: &StoredLog<'_>) -> Result<bool, StoreError> {
        let own = self.open()?;
        let other = other.open()?;
        let last_offset = other.bounds().end - 1;
        if last_offset < own.bounds().log_start || other.bounds().bytes == 0 {
            return Ok(true);
        }

        // A log that cannot be compared is kept.
        let epoch = epoch_at(&*other, last_offset);
        Ok(epoch.is_some() && epoch == epoch_at(&*own, last_offset))
    }

    fn last_epoch(&self) -> Result<Option<i32>, StoreError> {
        let log = self.open()?;
        Ok(epoch_at(&*log, log.bounds().end - 1).filter(|_| log.bounds().bytes > 0))
    }

    /// Keeps it under a partition number that is not among `keys`.
    fn set_aside(
        &self,
        key: PartitionKey,
        keys: &mut BTreeSet<PartitionKey>,
        topic: Option<&str>,
    ) -> Result<(), StoreError> {
        let spare = spare_key(key, |key| keys.contains(key));
        keys.insert(spare);
        self.assign(Assignment { partition: spare.1, ..self.assignment })?;

        tracing::warn!(topic, partition = key.1, dir = %self.dir, "a second log of this partition is kept as partition {}", spare.1);
        Ok(())
    }

    fn assign(&self, assignment: Assignment) -> Result<(), StoreError> {
        let mut batch = KvBatch::default();
        rows::put_assignment(&mut batch, self.plog, &assignment);
        self.store.rows().write(batch, true)
    }
}

fn epoch_at(log: &dyn Plog, offset: i64) -> Option<i32> {
    Some(log.index(offset, 1).ok()?.first()?.leader_epoch)
}

/// Sets aside a partition's only log if it is in one of the `returned` directories, and another broker has continued
/// after an unclean election. Mounting a disk hides the directory with the newer log. Blocks on disk.
pub fn keep_overtaken_logs(
    image: &Image,
    node: NodeId,
    opened: &[(DirId, &dyn LogStore)],
    returned: &[DirId],
) -> Result<(), StoreError> {
    if returned.is_empty() {
        return Ok(());
    }

    let stored = stored_logs(opened);
    let mut keys = BTreeSet::from_iter(stored.keys().copied());
    for (key, logs) in stored {
        // Without a leader, the partition may still need this log.
        if let ([only], Some(partition)) = (&logs[..], image.partition_by_id(key))
            && returned.contains(&only.dir)
            && partition.has_leader()
            && partition.leader != node
            && only.last_epoch()?.is_some_and(|epoch| epoch < partition.unclean_epoch())
        {
            only.set_aside(key, &mut keys, image.topic_name(&key.0))?;
        }
    }
    Ok(())
}

/// Gives the highest generation to the log that the replica continues with, and sets aside any other that may be a last
/// copy. `image` must precede this run's registration. Blocks on disk.
pub fn rank_returned_logs(image: &Image, node: NodeId, opened: &[(DirId, &dyn LogStore)]) -> Result<(), StoreError> {
    if opened.len() < 2 {
        return Ok(());
    }

    let registered = image.broker(node).map_or(&[][..], |broker| &broker.dirs);
    let stored = stored_logs(opened);
    let mut keys = BTreeSet::from_iter(stored.keys().copied());
    for (key, mut logs) in stored {
        let partition = image.partition_by_id(key);
        let topic = image.topic_name(&key.0);

        // A crash during a move leaves two logs in registered directories.
        let is_ordered =
            logs.iter().all(|log| registered.contains(&log.dir)) || logs.iter().all(|log| log.dir == logs[0].dir);
        if is_ordered {
            continue;
        }

        put_chosen_first(&mut logs, partition, node, registered)?;

        let chosen = &logs[0];
        let highest = logs[1..].iter().map(|log| log.assignment.generation).max().unwrap_or(0);
        if chosen.assignment.generation <= highest {
            chosen.assign(Assignment { generation: highest + 1, ..chosen.assignment })?;
        }

        // After an unclean election, even a complete replica may lack the records of the returning log.
        let has_complete_replica = partition.is_some_and(|partition| partition.is_complete_without(node));
        for other in &logs[1..] {
            if other.end()? == 0 || (has_complete_replica && chosen.continues(other)?) {
                tracing::info!(topic, partition = key.1, dir = %other.dir, "deleting a second log of this partition");
                continue;
            }

            other.set_aside(key, &mut keys, topic)?;
        }
    }
    Ok(())
}

fn put_chosen_first(
    logs: &mut [StoredLog<'_>],
    partition: Option<&PartitionImage>,
    node: NodeId,
    registered: &[DirId],
) -> Result<(), StoreError> {
    let assigned = partition.and_then(|partition| partition.dir_of(node));
    logs.sort_by_key(|log| {
        let is_known = registered.contains(&log.dir) || assigned == Some(log.dir);
        Reverse((is_known, log.assignment.generation))
    });

    let Some(partition) = partition else { return Ok(()) };
    for at in 1..logs.len() {
        if needs_returned_log(partition, node, logs[0].end()?, logs[at].end()?) {
            logs.swap(0, at);
        }
    }
    Ok(())
}

fn stored_logs<'a>(opened: &[(DirId, &'a dyn LogStore)]) -> BTreeMap<PartitionKey, Vec<StoredLog<'a>>> {
    let mut logs: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &(dir, store) in opened {
        // A directory with an unreadable list goes offline, and keeps its logs.
        let listed = rows::scan_assignments(&*store.rows()).unwrap_or_default();
        for (plog, assignment) in listed.into_iter().filter(|(_, log)| log.role == Role::Current) {
            let key = (assignment.topic, assignment.partition);
            logs.entry(key).or_default().push(StoredLog { dir, store, plog, assignment });
        }
    }
    logs
}

/// The returned log wins only if it may be the last copy, and the controller does not rely on the current one.
fn needs_returned_log(partition: &PartitionImage, node: NodeId, current_end: i64, returned_end: i64) -> bool {
    let is_relied_on =
        partition.isr.iter().chain(&partition.elr).chain(&partition.last_known_elr).any(|id| *id == node);
    let may_be_last_copy = !partition.has_leader() && (current_end == 0 || !partition.is_complete_without(node));
    !is_relied_on && may_be_last_copy && returned_end > current_end
}
