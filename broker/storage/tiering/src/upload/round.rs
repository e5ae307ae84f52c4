//! One round of uploads for all partitions that this broker leads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{StreamExt, stream};
use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{Generation, HeadUpdate, NO_HEAD, RemoteHead, TieringCommand};
use millrace_replica::{Partition, ReplicaManager};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::buffers::Buffers;
use super::compaction::{Compaction, Finished};
use super::jobs::Jobs;
use super::output::{Ids, Output, SharedObjects};
use super::plan::{Deferred, Pending, Planned, Planner, empty_commit};
use super::replacement::{Replaced, Replacement};
use super::update::Updates;
use crate::claim;
use crate::error::{Cause, TieringError};
use crate::host::Host;
use crate::objects::Objects;
use crate::settings::Settings;
use crate::status::{Activity, Status};

/// Partitions that are written at a time. [`Settings::upload_memory_bytes`] limits the large ones further.
const CONCURRENT_UPDATES: usize = 32;

/// The result of a round. Its objects are in the bucket.
#[derive(Debug, Default)]
pub struct Round {
    /// For [`TieringCommand::Commit`].
    pub updates: Vec<HeadUpdate>,
    /// The next round has work as soon as this one is committed.
    pub has_more: bool,
}

pub struct Uploader {
    objects: Objects,
    replicas: Arc<ReplicaManager>,
    status: Arc<Status>,
    ids: Ids,
    jobs: Jobs,
    /// Compactions that wait for the next round.
    compacted: Mutex<BTreeMap<PartitionKey, Finished>>,
    /// Likewise, the replacements of damaged manifests.
    replaced: Mutex<BTreeMap<PartitionKey, Replaced>>,
    repairs: Mutex<BTreeMap<PartitionKey, Range<i64>>>,
    deferred: Mutex<Deferred>,
}

impl Uploader {
    /// `writer` must be random.
    pub fn new(objects: Objects, replicas: Arc<ReplicaManager>, status: Arc<Status>, writer: u64) -> Uploader {
        Uploader {
            objects,
            replicas,
            status,
            ids: Ids::new(writer),
            jobs: Jobs::default(),
            compacted: Mutex::default(),
            replaced: Mutex::default(),
            repairs: Mutex::default(),
            deferred: Mutex::default(),
        }
    }

    fn output<'a>(&'a self, buffers: &'a Buffers, generation: Generation, settings: &'a Settings) -> Output<'a> {
        Output { objects: &self.objects, ids: &self.ids, buffers, generation, settings }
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
    ///
    /// It commits the unchanged head of a service's topic to tell the controller that the leader has its records.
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
                (Some(head), true) if is_recovering_service(image, &partition) => Some(RemoteHead::clone(&head)),
                (Some(_), true) | (None, false) => continue,
            };
            updates.push(HeadUpdate { head, ..empty_commit(partition.key(), leader_epoch, expected) });
        }
        updates
    }

    /// Postpones the next generation, if that would close the one of a compaction or a replacement. Call it before the
    /// check of the ownership, which opens generations.
    pub async fn keep_generation_open(&self, host: &impl Host) -> Result<(), TieringError> {
        let Some(claim) = host.image().tiering().claim() else { return Ok(()) };
        let oldest = claim.generation.oldest_open();
        let is_needed = self.jobs.contains(oldest)
            || self.compacted.lock().values().any(|done| done.generation == oldest)
            || self.replaced.lock().values().any(|done| done.generation == oldest);

        let settings = host.settings();
        let is_due = settings.has_elapsed(settings.generation_ms() / 4, claim.opened_ms, host.now_ms());
        if is_needed && is_due && oldest < claim.generation && !claim.is_rolled_back {
            host.submit(TieringCommand::OpenGeneration { generation: claim.generation }).await?;
        }
        Ok(())
    }

    /// Writes the objects for everything that is due. `now_ms` is wall-clock time. Blocks on disk.
    pub async fn round(
        &self,
        image: &Image,
        generation: Generation,
        settings: &Settings,
        now_ms: i64,
    ) -> Result<Round, TieringError> {
        let (planned, has_more) = self.plan(image, generation, settings, now_ms).finish(&mut self.deferred.lock());
        let mut round = Round { updates: Vec::new(), has_more };

        let buffers = Buffers::default();
        let output = self.output(&buffers, generation, settings);
        let shared = SharedObjects::new(output);
        let memory = Semaphore::new(settings.upload_memory_bytes);
        let updates = Updates { output, shared: &shared, memory: &memory, status: &self.status, now_ms };
        let is_unavailable = AtomicBool::new(false);

        let results: Vec<_> = stream::iter(planned)
            .map(|planned| self.run_planned(planned, &updates, &is_unavailable))
            .buffer_unordered(CONCURRENT_UPDATES)
            .collect()
            .await;
        shared.finish().await?;

        let mut unavailable = None;
        for result in results {
            match result {
                Ok(update) => round.updates.push(update),
                Err(error) if error.affects_all_partitions() => unavailable = Some(error),
                // `run_planned` has reported it, and the partition is due again.
                Err(_) => {}
            }
        }
        match unavailable {
            Some(error) if round.updates.is_empty() => Err(error),
            _ => Ok(Round { has_more: round.has_more && !round.updates.is_empty(), ..round }),
        }
    }

    async fn run_planned(
        &self,
        planned: Planned,
        updates: &Updates<'_>,
        is_unavailable: &AtomicBool,
    ) -> Result<HeadUpdate, TieringError> {
        // Each further partition would wait for the same timeout.
        if is_unavailable.load(Ordering::Relaxed) {
            return Err(TieringError::Interrupted);
        }
        let key = planned.update.key;
        let root = planned.update.head.root;
        let head = updates.run(planned.update).await;
        self.status.record(Activity::Upload(key), &head, updates.now_ms);

        if let Some(root) = root
            && head.as_ref().is_err_and(|it| it.cause() == Some(Cause::Damage))
        {
            self.replicas.set_lost_manifest(key, root);
        }
        is_unavailable.fetch_or(head.as_ref().is_err_and(TieringError::affects_all_partitions), Ordering::Relaxed);
        Ok(HeadUpdate { head: Some(head?), ..planned.commit })
    }

    fn plan<'a>(&'a self, image: &Image, generation: Generation, settings: &'a Settings, now_ms: i64) -> Planner<'a> {
        let mut planner = Planner::new(&self.status, generation, settings, now_ms);
        let mut compacted = std::mem::take(&mut *self.compacted.lock());
        let mut replaced = std::mem::take(&mut *self.replaced.lock());
        let mut repairs = std::mem::take(&mut *self.repairs.lock());

        for (partition, leader_epoch) in self.leaders() {
            let key = partition.key();
            let is_lost = self.replicas.has_lost_manifest(&partition);
            let pending = Pending {
                compacted: compacted.remove(&key),
                replaced: replaced.remove(&key),
                repair: repairs.remove(&key),
            };
            planner.add_led(partition, leader_epoch, is_lost, pending);
        }
        if claim::maintains_bucket(image, self.replicas.node_id()) {
            planner.add_leaderless(image);
        }
        planner
    }

    /// Lets the next round upload these offsets again, as far as the log has them.
    pub(crate) fn request_repair(&self, key: PartitionKey, offsets: Range<i64>) {
        self.repairs.lock().insert(key, offsets);
    }

    /// Uploads the partitions again whose manifests are damaged, as far as the logs allow it; the next round commits them.
    /// Returns their number. Blocks on disk.
    pub async fn replace_damaged(&self, generation: Generation, settings: &Settings, now_ms: i64) -> usize {
        let _job = self.jobs.begin(generation);
        let mut count = 0;
        let mut waiting_bytes: usize = self.replaced.lock().values().map(|done| done.written.memory_bytes()).sum();

        for (partition, leader_epoch) in self.leaders() {
            let key = partition.key();
            if waiting_bytes >= settings.object_bytes || self.replaced.lock().contains_key(&key) {
                continue;
            }
            // The damage stays reported, and the rounds report errors of the log and the bucket.
            let due = match Replacement::plan(partition, leader_epoch, &self.status, settings, now_ms) {
                Ok(Some(due)) => due,
                Ok(None) => continue,
                Err(error) => {
                    tracing::debug!(topic = %key.0, partition = key.1, %error, "failed to plan a manifest replacement");
                    continue;
                }
            };

            match due.run(self.output(&Buffers::default(), generation, settings), now_ms).await {
                Ok(replaced) => {
                    count += 1;
                    waiting_bytes += replaced.written.memory_bytes();
                    self.replaced.lock().insert(key, replaced);
                }
                Err(error) => {
                    tracing::debug!(topic = %key.0, partition = key.1, %error, "failed to replace a manifest");
                    if error.affects_all_partitions() {
                        break;
                    }
                }
            }
        }
        count
    }

    /// The compactions that are due. Blocks on disk.
    pub async fn due_compactions(&self, settings: &Settings, now_ms: i64) -> Vec<Compaction> {
        // A failed request ends the work, so the partition that failed last must not come first again.
        let failures = self.status.failures();
        let mut leaders: Vec<_> = self.leaders().collect();
        leaders.sort_by_key(|(partition, _)| failures.get(&Activity::Compaction(partition.key())).map(|it| it.last_ms));

        let mut due = Vec::new();
        for (partition, leader_epoch) in leaders {
            let key = partition.key();
            if self.compacted.lock().contains_key(&key) {
                continue;
            }

            let expiry_offset = || self.replicas.replica_cleaning_bounds(&partition).expiry_offset;
            match Compaction::plan(&self.objects, &partition, leader_epoch, expiry_offset, settings, now_ms).await {
                Ok(Some(compaction)) => due.push(compaction),
                Err(error) if error.affects_all_partitions() => {
                    self.status.fail(Activity::Compaction(key), &error, now_ms);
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
        let _job = self.jobs.begin(generation);
        let key = compaction.key();
        let result = compaction.run(self.output(&Buffers::default(), generation, settings), now_ms).await;
        self.status.record(Activity::Compaction(key), &result, now_ms);
        let is_unavailable = result.as_ref().is_err_and(TieringError::affects_all_partitions);

        let mut compacted = self.compacted.lock();
        compacted.extend(result.ok().flatten().map(|finished| (key, finished)));
        let waiting: usize = compacted.values().map(|finished| finished.compacted.written.memory_bytes()).sum();
        !is_unavailable && waiting < settings.object_bytes
    }
}

fn is_recovering_service(image: &Image, partition: &Partition) -> bool {
    is_service_state(partition.topic()) && image.partition_by_id(partition.key()).is_some_and(|known| known.recovering)
}
