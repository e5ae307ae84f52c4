//! Describes log directories and moves replicas between them (KIP-112, KIP-113).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use millrace_log::LogDir;
use millrace_tasks::critical_thread;

use crate::dir_moves::Move;
use crate::error::{MoveError, PartitionError};
use crate::manager::ReplicaManager;
use crate::move_task::MoveTask;
use crate::partition::Partition;

/// Draining starts new moves only up to this many running or queued ones.
const MAX_DRAIN_MOVES: usize = 20;
/// A drain starts a move only if the replica's size leaves this percentage of the target disk free.
pub const DRAIN_RESERVE_PERCENT: u64 = 5;

/// A log directory in DescribeLogDirs.
#[derive(Debug, Clone)]
pub struct DirReport {
    pub path: String,
    pub offline: bool,
    /// Size of the file system in bytes.
    pub total_bytes: u64,
    pub usable_bytes: u64,
    /// Sorted by topic id and partition.
    pub replicas: Vec<ReplicaReport>,
}

/// A replica in a log directory.
#[derive(Debug, Clone)]
pub struct ReplicaReport {
    pub topic: Arc<str>,
    pub partition: i32,
    pub bytes: u64,
    /// Offsets below the high watermark that this log lacks; for a copy, those that it still has to copy.
    pub offset_lag: i64,
    /// A copy that is not yet the partition's log.
    pub is_future: bool,
}

/// A replica in a drained directory and its target directory.
type DrainMove = (Arc<Partition>, Arc<LogDir>);

impl ReplicaManager {
    pub fn has_dir(&self, path: &str) -> bool {
        self.dir_at(path).is_some()
    }

    fn dir_at(&self, path: &str) -> Option<&Arc<LogDir>> {
        self.dirs().iter().find(|d| d.path() == Path::new(path))
    }

    /// All log directories and their replicas.
    pub async fn describe_dirs(self: &Arc<Self>) -> Vec<DirReport> {
        let manager = self.clone();
        tokio::task::spawn_blocking(move || manager.report_dirs()).await.unwrap_or_default()
    }

    fn report_dirs(&self) -> Vec<DirReport> {
        let mut reports: Vec<DirReport> = self.dirs().iter().map(|dir| empty_report(dir)).collect();
        for partition in self.partitions() {
            let Some(at) = self.dir_index(&partition.log_dir()) else {
                continue;
            };
            let offset_lag = (partition.high_watermark() - partition.log_end_offset()).max(0);
            let bytes = partition.size_bytes();
            reports[at].replicas.push(replica_report(&partition, bytes, offset_lag, false));
        }

        for copy in self.moves().running.lock().values() {
            let end = copy.end.load(Ordering::Acquire);
            let Some(at) = self.dir_index(&copy.dir).filter(|_| end >= 0) else {
                continue;
            };
            let offset_lag = (copy.partition.log_end_offset() - end).max(0);
            reports[at].replicas.push(replica_report(&copy.partition, 0, offset_lag, true));
        }

        reports
    }

    fn dir_index(&self, dir: &Arc<LogDir>) -> Option<usize> {
        self.dirs().iter().position(|d| Arc::ptr_eq(d, dir))
    }

    /// Starts a background move of a partition to the directory at `path`. Cancels a running move of the same partition
    /// to another directory.
    pub async fn move_to_dir(self: &Arc<Self>, topic: &str, index: i32, path: &str) -> Result<(), MoveError> {
        let Some(task) = self.begin_move(topic, index, path)? else { return Ok(()) };

        let permits = self.moves().permits.clone();
        tokio::spawn(async move {
            let permit = permits.acquire_owned().await;
            let worker = tokio::task::spawn_blocking(move || {
                critical_thread("log-dir-move", || task.run());
                drop(permit);
            });
            // The thread has already logged any panic.
            let _ = worker.await;
        });
        Ok(())
    }

    /// As [`ReplicaManager::move_to_dir`], but the caller runs the move. `None` if no new one is needed.
    pub fn begin_move(self: &Arc<Self>, topic: &str, index: i32, path: &str) -> Result<Option<MoveTask>, MoveError> {
        let dir = self.dir_at(path).ok_or(MoveError::NoSuchDir)?.clone();
        dir.store()?;
        let partition = self.partition(topic, index).map_err(|error| match error {
            PartitionError::Unknown => MoveError::Unknown,
            PartitionError::NotLocal => MoveError::NotLocal,
            PartitionError::Offline(error) => MoveError::Storage(error),
        })?;
        let next = Arc::new(Move {
            partition: partition.clone(),
            dir: dir.clone(),
            cancelled: AtomicBool::new(false),
            end: AtomicI64::new(-1),
        });

        {
            let mut running = self.moves().running.lock();
            if let Some(earlier) = running.get(&partition.key()) {
                if Arc::ptr_eq(&earlier.dir, &dir) {
                    return Ok(None);
                }
                earlier.cancelled.store(true, Ordering::Release);
                running.remove(&partition.key());
            }

            if Arc::ptr_eq(&partition.log_dir(), &dir) {
                return Ok(None);
            }
            running.insert(partition.key(), next.clone());
        }

        Ok(Some(MoveTask::new(self.clone(), next)))
    }

    /// Starts moving a limited number of replicas out of drained directories, each to the directory with the most free
    /// space. False if a replica fits in no other directory.
    pub async fn move_out_of_drained_dirs(self: &Arc<Self>) -> bool {
        let manager = self.clone();
        let planned = tokio::task::spawn_blocking(move || manager.plan_drain()).await;
        let (moves, all_fit) = planned.unwrap_or((Vec::new(), true));
        for (partition, dir) in moves {
            let path = dir.path().display().to_string();
            if let Err(error) = self.move_to_dir(partition.topic(), partition.index(), &path).await {
                let topic = partition.topic();
                let partition = partition.index();
                tracing::warn!(%topic, partition, %error, "failed to start moving a replica out of its drained directory");
            }
        }

        all_fit
    }

    fn plan_drain(&self) -> (Vec<DrainMove>, bool) {
        let running = self.moves().running.lock().clone();
        let mut targets: Vec<(u64, &Arc<LogDir>)> = Vec::new();
        for dir in self.dirs().iter().filter(|dir| !dir.is_drained()) {
            // Read before the free space, so that a move that ends in between is not missed.
            let incoming = running.values().filter(|job| Arc::ptr_eq(&job.dir, dir));
            let incoming: u64 = incoming.map(|job| job.partition.size_bytes()).sum();
            let Ok(usage) = dir.usage() else { continue };
            targets.push((usage.free.saturating_sub(usage.total / 100 * DRAIN_RESERVE_PERCENT + incoming), dir));
        }

        // A failed replica stays, because its copy would appear healthy.
        let drained = self.partitions().into_iter().filter(|p| p.log_dir().is_drained() && p.failure().is_none());
        let failed = self.moves().begin_round();
        let must_move = drained.filter(|p| !running.contains_key(&p.key()) && !failed.contains(&p.key()));
        let mut moves = Vec::new();
        let limit = MAX_DRAIN_MOVES.saturating_sub(running.len());

        for partition in must_move.take(limit) {
            let bytes = partition.size_bytes();
            let Some((free, dir)) = targets.iter_mut().max_by_key(|(free, _)| *free) else { return (moves, false) };
            if *free < bytes {
                // The copied part of a running move counts twice, so the replica may fit once that move ends.
                return (moves, !running.is_empty());
            }
            *free -= bytes;
            moves.push((partition, dir.clone()));
        }

        (moves, true)
    }
}

fn empty_report(dir: &LogDir) -> DirReport {
    let usage = dir.usage();
    let (total_bytes, usable_bytes) = usage.as_ref().map_or((0, 0), |u| (u.total, u.free));
    let path = dir.path().display().to_string();
    DirReport { path, offline: usage.is_err(), total_bytes, usable_bytes, replicas: Vec::new() }
}

fn replica_report(partition: &Partition, bytes: u64, offset_lag: i64, is_future: bool) -> ReplicaReport {
    ReplicaReport { topic: partition.topic().clone(), partition: partition.index(), bytes, offset_lag, is_future }
}
