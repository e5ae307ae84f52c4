//! Replaces a log that does not reach the end of the uploaded records with one that starts there.
//!
//! A follower does that if it is empty, or if the leader has evicted the records that it lacks. A leader does it after
//! an unclean election or a restore, and serves nothing meanwhile, so that the history in the bucket stays linear.

use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{Origin, PartitionLog, RemoteState, Replacement};
use millrace_metadata::features::{LOCAL_STARTS, MILLRACE_VERSION};
use millrace_metadata::tiering::{Damage, RemoteHead};
use millrace_records::Marker;
use millrace_records::batch::set_offset_and_epoch;

use crate::follower::FollowError;
use crate::high_watermark::LogObserver;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::pending_work::Seed;

/// A replica that waits for the bucket.
pub struct Rebuild {
    pub partition: Arc<Partition>,
    pub leader_epoch: i32,
    /// Otherwise it follows.
    pub is_leader: bool,
    pub head: Arc<RemoteHead>,
}

/// The new log of a [`Rebuild`]. Dropping an unfinished one deletes it. All methods block on disk.
pub struct RebuiltLog<'a> {
    rebuild: &'a Rebuild,
    replacement: Replacement,
    observer: Arc<LogObserver>,
}

impl Rebuild {
    /// Whether someone else ends the transactions that are open at the end of the uploaded records.
    pub fn has_marker_writer(&self) -> bool {
        self.partition.has_marker_writer(&self.head)
    }

    /// Whether a reassignment adds this replica, and keeps the old ones only if the bucket turns out to be damaged.
    pub fn is_added(&self) -> bool {
        let shared = self.partition.shared();
        let image = shared.image();
        image.level(MILLRACE_VERSION) >= LOCAL_STARTS
            && image.tiering().claim().is_some_and(|claim| claim.is_open(claim.generation))
            && image.partition_by_id(self.partition.key()).is_some_and(|known| known.adding.contains(&shared.node_id))
    }

    /// Whether tiering is being turned off for the topic.
    pub fn is_disabling(&self) -> bool {
        self.partition.shared().image().tiering().is_disabling(&self.partition.topic_id())
    }

    /// The offsets that the bucket is known to have lost.
    pub fn damage(&self) -> Option<Damage> {
        self.partition.shared().image().tiering().damage(self.partition.key())
    }

    /// The offsets that the bucket has lost, and that a follower would discard with its log.
    pub fn discarded_damage(&self) -> Option<Damage> {
        let partition = &self.partition;
        let damage = self.damage()?;
        let start = damage.start.max(self.head.start).max(partition.local_start_offset());
        let end = damage.end.min(partition.log_end_offset());
        (start < end).then_some(Damage { start, end })
    }

    /// Creates an empty log for about `bytes` of batches.
    pub fn begin(&self, bytes: u64) -> Result<RebuiltLog<'_>, FollowError> {
        let partition = &self.partition;
        let observer = LogObserver::new(partition.progress().clone(), partition.log_dir(), false);
        let logs = &partition.shared().logs;
        let replacement = logs.begin_replacement_of(partition.key(), partition.log(), bytes, observer.clone())?;
        Ok(RebuiltLog { rebuild: self, replacement, observer })
    }

    /// Appends to the replica's own log.
    fn append_markers(&self, markers: &[Marker], now_ms: i64) -> Result<(), FollowError> {
        let partition = &self.partition;
        let state = partition.locked_state();
        if state.leader_epoch != self.leader_epoch || partition.is_leader() {
            return Err(FollowError::Stale);
        }

        for marker in markers {
            let mut batch = marker.encode(now_ms);
            set_offset_and_epoch(&mut batch, partition.log().end(), self.leader_epoch);
            let appended = partition.log().replicate(batch.freeze(), self.leader_epoch, Origin::Coordinator)?;
            if let Some(error) = appended.stopped {
                return Err(FollowError::Append(error));
            }
            partition.progress().appended(appended.end, appended.bytes as u64);
        }
        Ok(())
    }
}

impl RebuiltLog<'_> {
    pub fn log(&self) -> &PartitionLog {
        self.replacement.log()
    }

    /// See [`Replacement::start_at`].
    pub fn start_at(&self, offset: i64, state: RemoteState) -> Result<(), FollowError> {
        Ok(self.replacement.start_at(offset, state)?)
    }

    /// Returns once the batches are durable, which bounds their memory.
    pub fn append(&self, batches: impl IntoIterator<Item = Bytes>) -> Result<(), FollowError> {
        for batch in batches {
            let appended = self.log().replicate(batch, self.rebuild.leader_epoch, self.rebuild.partition.origin())?;
            if let Some(error) = appended.stopped {
                return Err(FollowError::Append(error));
            }
        }
        Ok(self.replacement.sync()?)
    }

    /// Makes this the replica's log. The bucket has the records below `committed`.
    fn install(&self, committed: i64) -> Result<(), FollowError> {
        let Rebuild { partition, leader_epoch, .. } = self.rebuild;
        let dir = partition.log_dir();
        let _no_checkpoint = dir.checkpointing().lock();
        let state = partition.locked_state();
        if state.leader_epoch != *leader_epoch || partition.is_leader() {
            return Err(FollowError::Stale);
        }

        self.replacement.install(&partition.shared().logs, partition.log())?;
        partition.after_replacement(self.observer.clone(), committed)?;
        partition.progress().restore_high_watermark(committed);
        partition.store_evicted_timestamp(partition.local_start_offset());
        Ok(())
    }
}

impl Drop for RebuiltLog<'_> {
    fn drop(&mut self) {
        self.replacement.release(&self.rebuild.partition.shared().logs);
    }
}

impl ReplicaManager {
    /// Resolves when a replica has begun to wait for the bucket. Only one task may wait at a time.
    pub async fn rebuild_requested(&self) {
        self.shared().pending.rebuild_requested.notified().await;
    }

    /// Resolves when a replica has begun to lead without a new metadata image. Only one task may wait at a time.
    pub async fn leader_rebuilt(&self) {
        self.shared().pending.leader_rebuilt.notified().await;
    }

    /// The replicas that wait for the bucket, leaders first. Blocks while an image is applied.
    pub fn rebuilds(&self) -> Vec<Rebuild> {
        let image = self.applied_image();
        let requests = self.shared().pending.rebuilds.lock().clone();
        let mut rebuilds = Vec::new();

        for (key, leader_epoch) in requests {
            let Ok(partition) = self.partition_by_id(&key.0, key.1) else { continue };
            let known = image.partition_by_id(key);
            // The request may come from an image that is newer still.
            if known.is_none_or(|known| known.leader_epoch < leader_epoch) {
                continue;
            }

            let is_current = partition.leader_epoch() == leader_epoch && !partition.is_leader();
            match partition.log().remote_head().filter(|_| is_current) {
                Some(head) => {
                    let is_leader = known.is_some_and(|known| known.leader == self.node_id());
                    rebuilds.push(Rebuild { partition, leader_epoch, is_leader, head });
                }
                None => self.end_rebuild(&partition, leader_epoch),
            }
        }

        rebuilds.sort_by_key(|rebuild| !rebuild.is_leader);
        rebuilds
    }

    /// Lets the leader serve `log`, in which the bucket has the records below `committed`. Blocks on disk.
    pub fn lead_with(&self, log: RebuiltLog<'_>, committed: i64) -> Result<(), FollowError> {
        let Rebuild { partition, leader_epoch, .. } = log.rebuild;
        let discarded_end = partition.log_end_offset();
        log.install(committed)?;

        let end = partition.log_end_offset();
        tracing::warn!(topic = %partition.topic(), partition = partition.index(), discarded_end, end, "the leader lacked uploaded records, and continues after them");
        self.end_rebuild(partition, *leader_epoch);
        Ok(())
    }

    /// Lets the leader keep a log that continues the uploaded records, after ending the uploaded transactions that are
    /// still open in it. `markers` have their outcomes. False if the log must be replaced. Blocks on disk.
    pub fn lead_after_markers(&self, rebuild: &Rebuild, markers: &[Marker], now_ms: i64) -> Result<bool, FollowError> {
        let Rebuild { partition, leader_epoch, head, .. } = rebuild;
        if !partition.continues(head)? {
            return Ok(false);
        }

        let mut open = partition.log().producers()?;
        open.retain(|(_, producer)| (0..head.end).contains(&producer.txn_first_offset));
        let outcomes = open.iter().filter_map(|(id, producer)| {
            let marker = markers.iter().find(|marker| marker.producer_id == *id)?;
            Some(Marker { producer_epoch: producer.epoch, ..*marker })
        });
        let missing: Vec<Marker> = outcomes.collect();

        rebuild.append_markers(&missing, now_ms)?;
        self.shared().pending.marked.lock().insert(partition.key(), *leader_epoch);
        tracing::warn!(topic = %partition.topic(), partition = partition.index(), count = missing.len(), "the leader lacked markers of uploaded transactions, and has written them again");
        self.end_rebuild(partition, *leader_epoch);
        Ok(true)
    }

    /// Lets the follower continue after the uploaded batches, which have `state`. Blocks on disk.
    pub fn follow_from(&self, rebuild: &Rebuild, state: RemoteState) -> Result<(), FollowError> {
        let Rebuild { partition, leader_epoch, head, .. } = rebuild;

        // The bucket can take longer than an election.
        if partition.leader_epoch() != *leader_epoch {
            return Err(FollowError::Stale);
        }

        if partition.log_end_offset() < head.end {
            let log = rebuild.begin(0)?;
            log.start_at(head.end, state)?;
            log.install(head.end)?;
            partition.report_skipped(head.end);
            tracing::debug!(topic = %partition.topic(), partition = partition.index(), offset = head.end, "the follower continues after the uploaded records");
        } else {
            // The log has records that the bucket lacks, so it must stay until a copy has them too.
            let seed = Seed { leader_epoch: *leader_epoch, offset: head.end, state };
            self.shared().pending.seeds.lock().insert(partition.key(), seed);
        }

        self.end_rebuild(partition, *leader_epoch);
        Ok(())
    }

    /// Lets the follower fetch from its leader, because the bucket is unavailable.
    pub fn follow_without_bucket(&self, rebuild: &Rebuild) {
        self.end_rebuild(&rebuild.partition, rebuild.leader_epoch);
    }

    fn end_rebuild(&self, partition: &Arc<Partition>, leader_epoch: i32) {
        let pending = &self.shared().pending;
        let mut rebuilds = pending.rebuilds.lock();
        if rebuilds.get(&partition.key()) == Some(&leader_epoch) {
            rebuilds.remove(&partition.key());
        }
        drop(rebuilds);

        self.resume(partition, leader_epoch);
        if partition.is_leader() {
            pending.leader_rebuilt.notify_one();
        }
    }
}
