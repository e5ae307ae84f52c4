//! The state machine for the share partitions that hash to one partition of `__share_group_state`
//! (`ShareCoordinatorShard.java`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_coordinator::{
    DeferredResponse, Effects, Event, LogError, Now, Records, ReplayRecord, RuntimeConfig, StateMachine,
};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_schema::DecodeError;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use super::entry::Entry;
use super::records::{self, FIXED_BYTES, Kind, STATE_BATCH_BYTES};
use crate::state::{ShareKey, ShareState, StateRequest, Truncation, UNKNOWN_OFFSET};

/// An update repeats the changes since the snapshot. A new snapshot is written when they have more batches than this,
/// or half as many as the state.
const MAX_REPEATED_BATCHES: usize = 64;
/// Each batch that is out of order costs a pass over the state.
const MAX_UNSORTED_BATCHES: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: usize,
    /// `share.coordinator.write.timeout.ms`
    pub write_timeout: Duration,
    /// The largest batch to write, in bytes.
    pub max_batch_bytes: usize,
}

pub struct Shard {
    settings: Arc<CoordinatorSettings>,
    images: watch::Receiver<Arc<Image>>,
    pub entries: BTreeMap<ShareKey, Entry>,
}

impl Shard {
    pub fn new(settings: Arc<CoordinatorSettings>, images: watch::Receiver<Arc<Image>>) -> Shard {
        Shard { settings, images, entries: BTreeMap::new() }
    }

    /// The response must wait until all records are committed. Only reads return a state.
    pub fn execute(
        &mut self,
        key: &ShareKey,
        request: &StateRequest,
        wall_ms: i64,
        out: &mut Records,
    ) -> Result<ShareState, ApiError> {
        if key.partition < 0 || key.group.is_empty() || key.group.len() > i16::MAX as usize {
            return Err(invalid("The group id or the partition index is invalid."));
        }
        if *request != StateRequest::Delete
            && self.images.borrow().partition_by_id((key.topic, key.partition)).is_none()
        {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }

        match *request {
            StateRequest::Initialize { state_epoch, start_offset } => {
                self.initialize(key, state_epoch, start_offset, wall_ms, out)?
            }
            StateRequest::Read { leader_epoch } => {
                let state = self.entry(key)?.state();
                // Written even if the epoch is not new: the commit proves that no other coordinator has a later state.
                if leader_epoch >= 0 {
                    self.write(key, &ShareState { leader_epoch, batches: Vec::new(), ..state }, None, wall_ms, out)?;
                }
                return Ok(state);
            }
            StateRequest::Write(ref change) => self.write(key, change, None, wall_ms, out)?,
            StateRequest::Truncate(truncation, ref change) => {
                self.write(key, change, Some(truncation), wall_ms, out)?
            }
            StateRequest::Delete => {
                if self.entries.remove(key).is_some() {
                    records::delete(out, key);
                }
            }
            StateRequest::Summary => {
                return Ok(self.entries.get(key).map(|entry| entry.summary.clone()).unwrap_or_default());
            }
        }

        Ok(ShareState::default())
    }

    /// Deletes the state of topics that no longer exist.
    pub fn drop_deleted_topics(&mut self, out: &mut Records) {
        let image = self.images.borrow().clone();
        let deleted = self.entries.extract_if(.., |key, _| image.topic_by_id(&key.topic).is_none());
        for (key, _) in deleted {
            records::delete(out, &key);
        }
    }

    fn entry(&self, key: &ShareKey) -> Result<&Entry, ApiError> {
        self.entries.get(key).ok_or_else(|| invalid("The share partition is not initialized."))
    }

    fn initialize(
        &mut self,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
        wall_ms: i64,
        out: &mut Records,
    ) -> Result<(), ApiError> {
        let old = self.entries.get(key);
        match old.filter(|_| state_epoch >= 0).map(|old| old.summary.state_epoch) {
            Some(current) if current > state_epoch => return Err(ErrorCode::FencedStateEpoch.into()),
            // A repeated request must not discard what has been acknowledged since the first.
            Some(current) if current == state_epoch && start_offset == UNKNOWN_OFFSET => return Ok(()),
            _ => {}
        }

        // A start offset belongs to the log of the current leader, which a later unclean election may replace.
        let image = self.images.borrow().clone();
        let partition = image.partition_by_id((key.topic, key.partition)).filter(|_| start_offset > 0);
        let current_epoch = partition.map_or(0, |partition| partition.leader_epoch);

        let state = ShareState {
            state_epoch,
            leader_epoch: old.map_or(0, |old| old.summary.leader_epoch).max(current_epoch),
            start_offset: start_offset.max(UNKNOWN_OFFSET),
            delivery_complete_count: if start_offset < 0 { -1 } else { 0 },
            epoch_starts: old.map(|old| old.summary.epoch_starts).unwrap_or_default(),
            ..ShareState::default()
        };

        let snapshot_epoch = old.map_or(0, |old| old.snapshot_epoch.wrapping_add(1));
        records::put(out, Kind::Snapshot, key, snapshot_epoch, state.clone(), wall_ms);
        self.entries.insert(key.clone(), Entry::new(snapshot_epoch, state));
        Ok(())
    }

    fn write(
        &mut self,
        key: &ShareKey,
        change: &ShareState,
        truncation: Option<Truncation>,
        wall_ms: i64,
        out: &mut Records,
    ) -> Result<(), ApiError> {
        let mut entry = self.entry(key)?.clone();
        if (0..entry.summary.leader_epoch).contains(&change.leader_epoch) {
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        // A higher epoch is that of a deleted group with the same id.
        if change.state_epoch.min(entry.summary.state_epoch) >= 0 && change.state_epoch != entry.summary.state_epoch {
            return Err(ErrorCode::FencedStateEpoch.into());
        }
        if change.batches.chunk_by(|a, b| a.last < b.first).count() > MAX_UNSORTED_BATCHES {
            return Err(invalid("The state batches must be sorted by offset."));
        }

        let truncation = truncation.filter(|truncation| truncation.applies_to(&entry.state()));
        if let Some(truncation) = truncation {
            entry = Entry::new(entry.snapshot_epoch, entry.state().truncated(truncation.end_offset));
        }

        entry.update(change);
        let all = entry.batches.spans().len();
        let changed = entry.changes.spans().len();
        if all.max(changed) * STATE_BATCH_BYTES + FIXED_BYTES + key.group.len() > self.settings.max_batch_bytes {
            let why = "The state exceeds max.message.bytes of __share_group_state.";
            return Err(ApiError::new(ErrorCode::MessageTooLarge, why));
        }

        // The replay of an update cannot move back.
        let needs_snapshot = truncation.is_some()
            || entry.updates > self.settings.updates_per_snapshot
            || changed > MAX_REPEATED_BATCHES.min(all / 2 + 1);
        if needs_snapshot {
            entry = Entry::new(entry.snapshot_epoch.wrapping_add(1), entry.state());
            records::put(out, Kind::Snapshot, key, entry.snapshot_epoch, entry.state(), wall_ms);
        } else {
            let update = ShareState { batches: entry.changes.spans().to_vec(), ..entry.summary };
            records::put(out, Kind::Update, key, entry.snapshot_epoch, update, wall_ms);
        }

        self.entries.insert(key.clone(), entry);
        Ok(())
    }
}

fn invalid(why: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

/// The shard parks no requests.
pub enum NoResponse {}

impl DeferredResponse for NoResponse {
    fn send(self, _: Result<(), ErrorCode>) {}
}

impl StateMachine for Shard {
    type Config = CoordinatorSettings;
    type Response = NoResponse;
    type ReplayError = DecodeError;

    fn runtime_config(settings: &CoordinatorSettings) -> RuntimeConfig {
        let CoordinatorSettings { write_timeout, max_batch_bytes, .. } = *settings;
        // State ends with its group or topic, never by age.
        RuntimeConfig { commit_timeout: write_timeout, max_batch_bytes, expiration_interval_ms: i32::MAX.into() }
    }

    fn configure(&mut self, settings: Arc<CoordinatorSettings>) {
        self.settings = settings;
    }

    fn replay(&mut self, record: ReplayRecord, _: Now) -> Result<(), DecodeError> {
        let (kind, key) = records::decode_key(record.key.ok_or(DecodeError::UnexpectedNull)?)?;
        match (kind, record.value.map(|value| records::decode_value(kind, value)).transpose()?) {
            (Kind::Snapshot, Some((epoch, state))) => drop(self.entries.insert(key, Entry::new(epoch, state))),
            (Kind::Snapshot, None) => drop(self.entries.remove(&key)),
            // After compaction, an update may precede the only snapshot, which includes it.
            (Kind::Update, Some((epoch, change))) => {
                let entry = self.entries.get_mut(&key).filter(|entry| entry.snapshot_epoch == epoch);
                if let Some(entry) = entry {
                    entry.update(&change);
                }
            }
            (Kind::Update, None) => {}
        }

        Ok(())
    }

    fn on_loaded(&mut self, _: Now, out: &mut Effects<NoResponse>) {
        self.drop_deleted_topics(&mut out.records);
    }

    fn tick(&mut self, _: Now, _: &mut Effects<NoResponse>) {}

    fn next_deadline(&self) -> Option<i64> {
        None
    }

    fn on_unload(&mut self, _: &mut Effects<NoResponse>) {}

    fn log_event(partition: i32, event: Event<'_, Self>) {
        match event {
            Event::RecordSkipped { offset, error } => warn!(partition, offset, %error, "skipped an invalid record"),
            Event::Loaded { state, bytes } => {
                debug!(partition, keys = state.entries.len(), bytes, "loaded share state")
            }
            Event::Failed(LogError::NotLeader) => info!(partition, "unloaded share state after losing leadership"),
            Event::Failed(error) => warn!(partition, %error, "reloading share state after a failed load or append"),
        }
    }
}
