//! Pauses commits on this broker while a backup takes its snapshots. `backup_cut.rs` explains why that is a cut.
//!
//! Appends and replication continue. Only high watermarks and acknowledgements wait, so no request fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_log::partition_log::LogLocation;
use millrace_log::{PartitionKey, PartitionLog};
use millrace_store::StoreError;

use crate::error::CutError;
use crate::manager::{CommitPause, ReplicaManager};

/// How often the snapshots are taken before a cut fails with [`CutError::LogsChanged`].
const SNAPSHOT_ATTEMPTS_MAX: usize = 4;

impl ReplicaManager {
    /// Stops high watermarks and acknowledgements until [`ReplicaManager::resume_commits`], also in partitions that
    /// this broker leads only later. Replaces an earlier pause. The caller must bound the time, and use `id` only once.
    pub fn pause_commits(&self, id: i64) {
        self.pause(id, true);
    }

    /// As [`ReplicaManager::pause_commits`], for a cut that copies no files. Retention and eviction continue.
    pub fn pause_commits_without_backup(&self, id: i64) {
        self.pause(id, false);
    }

    pub fn is_paused_for_backup(&self) -> bool {
        self.are_commits_paused() && self.commit_pause().lock().as_ref().is_some_and(|pause| pause.is_for_backup)
    }

    fn pause(&self, id: i64, is_for_backup: bool) {
        let mut pause = self.commit_pause().lock();
        self.set_commits_paused(true);
        *pause = Some(CommitPause { id, is_for_backup, partitions: self.partitions() });
    }

    /// Ends the pause `id`.
    ///
    /// # Errors
    /// The snapshots of this pause must be discarded.
    pub fn resume_commits(&self, id: i64) -> Result<(), CutError> {
        let mut pause = self.commit_pause().lock();
        let ended = pause.take_if(|pause| pause.id == id).ok_or(CutError::PauseEnded)?;
        self.set_commits_paused(false);

        // Two images do not show that a replica was reassigned away and back between them.
        for before in &ended.partitions {
            let now = self.partition_by_id(&before.topic_id(), before.index());
            if now.is_ok_and(|now| !Arc::ptr_eq(before, &now)) {
                return Err(CutError::LogsChanged);
            }
        }
        Ok(())
    }

    /// Calls `snapshot`, which copies all directories, until no log was moved, truncated or trimmed during the call.
    /// Those operations write in several steps, and the copies could have a later step without an earlier one.
    pub fn stable_snapshot<T>(&self, mut snapshot: impl FnMut() -> Result<T, StoreError>) -> Result<T, CutError> {
        for _ in 0..SNAPSHOT_ATTEMPTS_MAX {
            let before = self.log_versions();
            let copies = snapshot()?;
            let after = self.log_versions();

            if before.iter().all(|(key, version)| after.get(key).is_none_or(|now| now.is_same(version))) {
                return Ok(copies);
            }
        }
        Err(CutError::LogsChanged)
    }

    fn log_versions(&self) -> BTreeMap<PartitionKey, LogVersion> {
        self.partitions().iter().map(|partition| (partition.key(), LogVersion::of(partition.log()))).collect()
    }
}

/// What appends and compaction leave unchanged in a log.
struct LogVersion {
    location: Arc<LogLocation>,
    truncations: u64,
    log_start: i64,
}

impl LogVersion {
    fn of(log: &PartitionLog) -> LogVersion {
        let truncations = log.location().truncations();
        let log_start = log.log_start();
        // Read last, because it waits for the operation that may just have changed the other two.
        LogVersion { location: log.stable_location(), truncations, log_start }
    }

    fn is_same(&self, other: &LogVersion) -> bool {
        Arc::ptr_eq(&self.location, &other.location)
            && self.truncations == other.truncations
            && self.log_start == other.log_start
    }
}
