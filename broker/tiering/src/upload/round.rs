//! One round of uploads for all partitions that this broker leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{StreamExt, stream};
use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_metadata::tiering::{Generation, HeadUpdate, NO_HEAD, RemoteHead};
use millrace_replica::{Partition, ReplicaManager};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::compaction::{Compaction, Finished};
use super::output::{Ids, Output, SharedObjects};
use super::update::{Update, Updates};
use crate::error::TieringError;
use crate::objects::Objects;
use crate::settings::Settings;
use crate::status::{Activity, Status};

/// Partitions that are written at a time. [`Settings::upload_memory_bytes`] limits the large ones further.
const CONCURRENT_UPDATES: usize = 32;
/// Further refreshes wait for the next round.
const MAX_REFRESHES: usize = 1_000;

/// The result of a round. Its objects are in the bucket.
#[derive(Debug, Default)]
pub struct Round {
    /// For [`millrace_metadata::tiering::TieringCommand::Commit`].
    pub updates: Vec<HeadUpdate>,
    /// The next round has work as soon as this one is committed.
    pub has_more: bool,
}

pub struct Uploader {
    objects: Objects,
    replicas: Arc<ReplicaManager>,
    status: Arc<Status>,
    ids: Ids,
    /// Compactions that wait for the next round.
    compacted: Mutex<BTreeMap<PartitionKey, Finished>>,
}

/// An update, with the fields of its commit.
struct Planned {
    update: Update,
    commit: HeadUpdate,
}

impl Uploader {
    /// `writer` must be random.
    pub fn new(objects: Objects, replicas: Arc<ReplicaManager>, status: Arc<Status>, writer: u64) -> Uploader {
        Uploader { objects, replicas, status, ids: Ids::new(writer), compacted: Mutex::default() }
    }

    fn output<'a>(&'a self, generation: Generation, settings: &'a Settings) -> Output<'a> {
        Output { objects: &self.objects, ids: &self.ids, generation, settings }
    }

    /// The replicas that this broker leads, each with an epoch in which it led.
    fn leaders(&self) -> impl Iterator<Item = (Arc<Partition>, i32)> {
        self.replicas.partitions().into_iter().filter_map(|partition| {
            // Before the check, to match the order in which they change.
            let leader_epoch = partition.leader_epoch();
            (partition.is_leader() && partition.failure().is_none()).then_some((partition, leader_epoch))
        })
    }

    /// Creates the heads that uploaded partitions lack, and removes those of other partitions. Needs no bucket.
    pub fn head_changes(&self, image: &Image, now_ms: i64) -> Vec<HeadUpdate> {
        let mut updates = Vec::new();
        for (partition, leader_epoch) in self.leaders() {
            let current = partition.log().remote_head();
            let expected = current.as_ref().map_or(NO_HEAD, |head| head.version);
            let head = match (current, image.is_uploaded(partition.topic())) {
                (None, true) => Some(RemoteHead {
                    created_end: partition.log_end_offset(),
                    ..RemoteHead::empty(self.ids.next_version(), partition.local_start_offset(), now_ms)
                }),
                (Some(_), false) => None,
                (Some(_), true) | (None, false) => continue,
            };
            updates.push(HeadUpdate { head, ..empty_commit(&partition, leader_epoch, expected) });
        }
        updates
    }

    /// Writes the objects for everything that is due. `now_ms` is wall-clock time. Blocks on disk.
    pub async fn round(&self, generation: Generation, settings: &Settings, now_ms: i64) -> Result<Round, TieringError> {
        let mut round = Round::default();
        let planned = self.plan(generation, settings, now_ms, &mut round);

        let output = self.output(generation, settings);
        let shared = SharedObjects::new(output);
        let memory = Semaphore::new(settings.upload_memory_bytes);
        let updates = Updates { output, shared: &shared, memory: &memory, status: &self.status, now_ms };
        let is_unavailable = AtomicBool::new(false);

        let run = async |planned: Planned| {
            // Each further partition would wait for the same timeout.
            if is_unavailable.load(Ordering::Relaxed) {
                return Err(TieringError::Interrupted);
            }
            let activity = Activity::Upload(planned.update.partition.key());
            let head = updates.run(planned.update).await;
            self.status.record(activity, &head, now_ms);
            is_unavailable.fetch_or(matches!(head, Err(TieringError::Bucket(_))), Ordering::Relaxed);
            Ok(HeadUpdate { head: Some(head?), ..planned.commit })
        };
        let results: Vec<_> = stream::iter(planned).map(run).buffer_unordered(CONCURRENT_UPDATES).collect().await;
        shared.finish().await?;

        let mut unavailable = None;
        for result in results {
            match result {
                Ok(update) => round.updates.push(update),
                Err(error @ TieringError::Bucket(_)) => unavailable = Some(error),
                Err(_) => {}
            }
        }
        match unavailable {
            Some(error) if round.updates.is_empty() => Err(error),
            _ => {
                Ok(Round { has_more: (round.has_more || unavailable.is_some()) && !round.updates.is_empty(), ..round })
            }
        }
    }

    /// The small updates come first, and those of partitions that have failed come last.
    fn plan(&self, generation: Generation, settings: &Settings, now_ms: i64, round: &mut Round) -> Vec<Planned> {
        let mut compacted = std::mem::take(&mut *self.compacted.lock());
        let mut planned = Vec::new();
        let mut refreshes = 0;

        for (partition, leader_epoch) in self.leaders() {
            let Some(head) = partition.log().remote_head() else { continue };
            let activity = Activity::Upload(partition.key());
            let commit = empty_commit(&partition, leader_epoch, head.version);
            let finished = compacted.remove(&partition.key()).filter(|done| done.applies_to(leader_epoch, &head));
            let generation = finished.as_ref().map_or(generation, |done| done.generation.min(generation));

            let is_refresh_due = head.root.is_some() && now_ms - head.refreshed_ms >= settings.period_ms();
            refreshes += usize::from(is_refresh_due);
            let is_refresh = is_refresh_due && refreshes <= MAX_REFRESHES;
            round.has_more |= is_refresh_due && !is_refresh;

            match pending(partition, head, now_ms) {
                Ok(update) => {
                    let update = Update { is_refresh, compacted: finished.map(|done| done.compacted), ..update };
                    if is_due(&update) {
                        planned.push(Planned { update, commit: HeadUpdate { generation: Some(generation), ..commit } });
                    } else {
                        self.status.clear(activity);
                    }
                }
                failed @ Err(_) => self.status.record(activity, &failed, now_ms),
            }
        }

        let object_bytes = settings.object_bytes as u64;
        let large = planned.iter().filter(|planned| planned.update.new_bytes > object_bytes).count();
        let max_bytes = (settings.round_bytes / large.max(1) as u64).max(object_bytes);
        for Planned { update, .. } in &mut planned {
            round.has_more |= update.new_bytes > max_bytes;
            update.new_bytes = update.new_bytes.min(max_bytes);
        }

        let failures = self.status.failures();
        planned.sort_by_key(|Planned { update, .. }| {
            (failures.contains_key(&Activity::Upload(update.partition.key())), update.new_bytes)
        });
        planned
    }

    /// The compactions that are due. Blocks on disk.
    pub async fn due_compactions(&self, settings: &Settings, now_ms: i64) -> Vec<Compaction> {
        let mut due = Vec::new();
        for (partition, leader_epoch) in self.leaders() {
            let key = partition.key();
            if self.compacted.lock().contains_key(&key) {
                continue;
            }

            let expiry_offset = || self.replicas.replica_cleaning_bounds(&partition).expiry_offset;
            match Compaction::plan(&self.objects, &partition, leader_epoch, expiry_offset, settings, now_ms).await {
                Ok(Some(compaction)) => due.push(compaction),
                result @ Err(TieringError::Bucket(_)) => {
                    self.status.record(Activity::Compaction(key), &result, now_ms);
                    break;
                }
                result => self.status.record(Activity::Compaction(key), &result, now_ms),
            }
        }
        due
    }

    /// Rewrites the uploaded batches of one partition; the next round commits them. Returns false if no further
    /// compaction should start before that round. Uses the CPU for long.
    pub async fn compact(
        &self,
        compaction: Compaction,
        generation: Generation,
        settings: &Settings,
        now_ms: i64,
    ) -> bool {
        let key = compaction.key();
        let result = compaction.run(self.output(generation, settings), now_ms).await;
        self.status.record(Activity::Compaction(key), &result, now_ms);
        let is_unavailable = matches!(result, Err(TieringError::Bucket(_)));

        let mut compacted = self.compacted.lock();
        compacted.extend(result.ok().flatten().map(|finished| (key, finished)));
        let waiting: usize = compacted.values().map(|finished| finished.compacted.written.memory_bytes()).sum();
        !is_unavailable && waiting < settings.object_bytes
    }
}

fn empty_commit(partition: &Partition, leader_epoch: i32, expected: u64) -> HeadUpdate {
    HeadUpdate {
        topic: partition.topic_id(),
        partition: partition.index(),
        leader_epoch,
        expected,
        head: None,
        generation: None,
    }
}

/// The update that appends the batches that are ready.
fn pending(partition: Arc<Partition>, head: Arc<RemoteHead>, now_ms: i64) -> Result<Update, TieringError> {
    // In this order, a deletion in between cannot look like a gap.
    let local_start = partition.local_start_offset();
    let start = partition.log_start_offset();
    let from = head.end.max(local_start).max(start);
    let until = partition.upload_end(from, now_ms)?;
    let new_bytes = partition.log().bytes_between(from, until)?;

    Ok(Update { partition, head, start, new: from..until, new_bytes, is_refresh: false, compacted: None })
}

fn is_due(update: &Update) -> bool {
    let head = &update.head;
    let has_deleted = update.start > if head.root.is_some() { head.root_start } else { head.start };
    update.new_bytes > 0 || has_deleted || update.is_refresh || update.compacted.is_some()
}
