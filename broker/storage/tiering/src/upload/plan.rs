//! Decides what one round writes for each partition. Everything here blocks on disk.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_metadata::tiering::{Generation, HeadUpdate, RemoteHead};
use millrace_replica::Partition;

use super::compaction::Finished;
use super::replacement::Replaced;
use super::update::Update;
use crate::error::TieringError;
use crate::settings::Settings;
use crate::status::{Activity, Status};

/// Further refreshes wait for the next round.
const MAX_REFRESHES: usize = 1_000;
/// A refresh that has found a damaged block is repeated after this many upload intervals, or in the next generation.
const RETRY_INTERVALS: i64 = 10;

/// An update, with the fields of its commit.
pub struct Planned {
    pub update: Update,
    pub commit: HeadUpdate,
}

/// The work for one partition that has come up since the last round.
pub struct Pending {
    pub compacted: Option<Finished>,
    pub replaced: Option<Replaced>,
    pub repair: Option<Range<i64>>,
}

/// The partitions that did not fit into the last round, and how many rounds each has waited.
pub type Deferred = BTreeMap<PartitionKey, u32>;

pub struct Planner<'a> {
    status: &'a Status,
    generation: Generation,
    settings: &'a Settings,
    /// Wall-clock time.
    now_ms: i64,
    planned: Vec<Planned>,
    due_refreshes: usize,
}

impl<'a> Planner<'a> {
    pub fn new(status: &'a Status, generation: Generation, settings: &'a Settings, now_ms: i64) -> Planner<'a> {
        Planner { status, generation, settings, now_ms, planned: Vec::new(), due_refreshes: 0 }
    }

    /// Adds a partition that this broker leads. One whose manifest is lost is always due, because only a new manifest
    /// lets it evict again.
    pub fn add_led(&mut self, partition: Arc<Partition>, leader_epoch: i32, is_lost: bool, pending: Pending) {
        let Pending { compacted, replaced, repair } = pending;
        let Some(head) = partition.log().remote_head() else { return };
        let key = partition.key();
        let replaced = replaced.filter(|done| done.applies_to(&partition, leader_epoch, &head));
        let compacted = compacted.filter(|done| replaced.is_none() && done.applies_to(leader_epoch, &head));
        let repair = repair.filter(|_| replaced.is_none() && compacted.is_none());

        let earlier = compacted.iter().map(|done| done.generation).chain(replaced.iter().map(|done| done.generation));
        let generation = earlier.fold(self.generation, Generation::min);
        let commit = HeadUpdate { generation: Some(generation), ..empty_commit(key, leader_epoch, head.version) };

        let update = Update {
            partition: Some(partition.clone()),
            is_refresh: self.try_reserve_refresh(key, &head),
            compacted: compacted.map(|done| done.compacted),
            replaced,
            repair: repair.map(|offsets| (offsets, self.settings.round_bytes)),
            ..Update::new(key, head)
        };
        match self.with_batches(update, &partition) {
            Ok(update) if is_lost || is_due(&update) => self.planned.push(Planned { update, commit }),
            unplanned => self.status.record(Activity::Upload(key), &unplanned, self.now_ms),
        }
    }

    /// Adds the refreshes of the partitions without a leader. Their shared objects also have deleted records of others.
    pub fn add_leaderless(&mut self, image: &Image) {
        for (key, head) in image.tiering().heads() {
            let Some(known) = image.partition_by_id(*key).filter(|known| !known.has_leader()) else { continue };
            if self.try_reserve_refresh(*key, head) {
                let commit = empty_commit(*key, known.leader_epoch, head.version);
                self.planned.push(Planned {
                    update: Update { is_refresh: true, ..Update::new(*key, head.clone()) },
                    commit: HeadUpdate { generation: Some(self.generation), ..commit },
                });
            }
        }
    }

    /// Returns the updates, and whether work remains for the next round. It selects those that have waited longest.
    /// The small ones come first, and those of partitions that have failed come last.
    pub fn finish(self, deferred: &mut Deferred) -> (Vec<Planned>, bool) {
        let Settings { round_bytes, object_bytes, small_block_bytes, .. } = *self.settings;
        let mut due = self.planned;
        let mut has_more = self.due_refreshes > MAX_REFRESHES;

        let waited = std::mem::take(deferred);
        let failures = self.status.failures();
        due.sort_by_key(|Planned { update, .. }| (Reverse(waited.get(&update.key)), update.new_bytes));

        let large = due
            .iter()
            .filter(|planned| planned.update.new_bytes > object_bytes as u64 || planned.update.repair.is_some())
            .count();
        let max_bytes = (round_bytes / large.max(1) as u64).max(round_bytes.min(object_bytes as u64));
        // Separate, so that a backlog delays no quiet partition.
        let mut quiet_bytes = 0;
        let mut busy_bytes = 0;
        let mut planned = Vec::new();

        for Planned { mut update, commit } in due {
            has_more |= update.new_bytes > max_bytes;
            update.new_bytes = update.new_bytes.min(max_bytes);
            let mut bytes = update.new_bytes;
            if let Some((_, repair_bytes)) = &mut update.repair {
                *repair_bytes = max_bytes;
                bytes += max_bytes.min(update.head.bytes);
            }

            let used = if bytes <= small_block_bytes as u64 { &mut quiet_bytes } else { &mut busy_bytes };
            if *used >= round_bytes && update.compacted.is_none() && update.replaced.is_none() {
                deferred.insert(update.key, waited.get(&update.key).map_or(1, |rounds| rounds + 1));
                continue;
            }
            // A lost manifest fails before it uploads anything.
            if self.status.damage_ms(Activity::Upload(update.key)).is_none() {
                *used += bytes;
            }
            planned.push(Planned { update, commit });
        }

        planned.sort_by_key(|Planned { update, .. }| {
            (failures.contains_key(&Activity::Upload(update.key)), update.new_bytes)
        });
        (planned, has_more || !deferred.is_empty())
    }

    /// Reserves room in this round for a refresh. Returns false if none is due, or the round is full.
    fn try_reserve_refresh(&mut self, key: PartitionKey, head: &RemoteHead) -> bool {
        if head.root.is_none() || !self.settings.has_elapsed(self.settings.period_ms(), head.refreshed_ms, self.now_ms)
        {
            self.status.clear(Activity::Refresh(key));
            return false;
        }

        // Damaged partitions are due in every round, and must not take the places of the others.
        if self.status.damage_ms(Activity::Upload(key)).is_some() {
            return true;
        }
        let retry_ms = (RETRY_INTERVALS * self.settings.upload_interval_ms).min(self.settings.generation_ms());
        if self
            .status
            .damage_ms(Activity::Refresh(key))
            .is_some_and(|last_ms| !self.settings.has_elapsed(retry_ms, last_ms, self.now_ms))
        {
            return false;
        }

        self.due_refreshes += 1;
        self.due_refreshes <= MAX_REFRESHES
    }

    /// Adds the batches that are ready.
    fn with_batches(&self, mut update: Update, partition: &Partition) -> Result<Update, TieringError> {
        // In this order, a deletion in between cannot look like a gap.
        let local_start = partition.local_start_offset();
        update.start = partition.log_start_offset();
        let from = update.head.end.max(local_start).max(update.start);
        let until = partition.upload_end(from, self.now_ms)?;

        let from = update.replaced.as_ref().map_or(from, |replaced| replaced.head.end);
        update.new = from..until.max(from);
        update.new_bytes = partition.log().bytes_between(from, update.new.end)?;
        Ok(update)
    }
}

pub fn empty_commit(key: PartitionKey, leader_epoch: i32, expected: u64) -> HeadUpdate {
    HeadUpdate { topic: key.0, partition: key.1, leader_epoch, expected, head: None, generation: None }
}

fn is_due(update: &Update) -> bool {
    let head = &update.head;
    let has_deleted = update.start > if head.root.is_some() { head.root_start } else { head.start };
    update.new_bytes > 0
        || update.repair.is_some()
        || has_deleted
        || update.is_refresh
        || update.compacted.is_some()
        || update.replaced.is_some()
}
