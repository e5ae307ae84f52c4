//! Decides what remains of each batch (`Cleaner.cleanInto`, `CleanedTransactionMetadata.java`).

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use millrace_records::filter::{Unpacked, empty};
use millrace_records::{BatchView, DecodeError, decompression_limit};

use super::aborted::Aborted;
use super::key_map::{Hashed, KeyHash, KeyMap};
use super::plan::NEVER;
use super::survivors::Survivors;
use crate::producer::Producer;

/// What identifies a producer's last batch.
pub enum LastWrite {
    Data {
        last_offset: i64,
    },
    /// The producer has written no data in its epoch.
    Marker {
        epoch: i16,
    },
}

impl LastWrite {
    pub fn of(producer: &Producer) -> LastWrite {
        let data = producer.batches().last().map(|last| LastWrite::Data { last_offset: last.last_offset });
        data.unwrap_or(LastWrite::Marker { epoch: producer.epoch })
    }
}

/// Filters the batches of one log in offset order, from its start.
pub struct BatchFilter {
    pub keys: KeyMap,
    /// If set, it decides in place of `keys`.
    pub survivors: Option<Survivors>,
    /// No pass over this log has reached the records from this offset on.
    pub dirty_start: i64,
    /// They cover the records below this offset. Later ones stay untouched.
    pub until: i64,
    pub aborted: Aborted,
    pub producers: HashMap<i64, LastWrite>,
    pub now_ms: i64,
    /// See `CleaningPlan::last_offset`.
    pub last_offset: i64,
    /// See `CleaningBounds::expiry_offset`.
    pub expiry_offset: i64,
    pub delete_retention_ms: i64,
    pub max_message_bytes: usize,
    /// The bucket has records before the first batch.
    pub follows_evicted: bool,
    pub progress: Progress,
}

pub struct Progress {
    /// Producers with a batch since their last marker, and whether any of these batches is retained.
    in_txn: HashMap<i64, bool>,
    /// Producers that have had a marker, if the log follows evicted records.
    ended: HashSet<i64>,
    /// The leader epoch of the previous batch.
    leader_epoch: i32,
    /// Offsets of the removed markers, ascending.
    pub removed_markers: Vec<i64>,
    /// The earliest delete horizon that is still ahead.
    pub next_horizon_ms: i64,
    /// The offset of the first batch that awaits its horizon.
    pub first_scheduled: Option<i64>,
    /// Reused for each batch.
    keep: Vec<bool>,
    pub records: Vec<Hashed>,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress {
            in_txn: HashMap::new(),
            ended: HashSet::new(),
            leader_epoch: -1,
            removed_markers: Vec::new(),
            next_horizon_ms: NEVER,
            first_scheduled: None,
            keep: Vec::new(),
            records: Vec::new(),
        }
    }
}

pub fn unpack(batch: BatchView<'_>, max_message_bytes: usize) -> Result<Unpacked<'_>, DecodeError> {
    Unpacked::new(batch, decompression_limit(batch.bytes().len(), max_message_bytes))
}

impl BatchFilter {
    /// What remains of `bytes`, whose header is `batch`.
    pub fn apply(&mut self, batch: BatchView<'_>, bytes: &Bytes) -> Result<Option<Bytes>, DecodeError> {
        if batch.base_offset() >= self.until {
            return Ok(Some(bytes.clone()));
        }

        let horizon = self.now_ms.saturating_add(self.delete_retention_ms);
        if batch.last_offset() < self.dirty_start || batch.delete_horizon().is_none_or(|stored| stored >= horizon) {
            return self.filter(batch, bytes);
        }

        // Another log's cleaner has set the horizon, while consumers could still read the earlier values from this one.
        let unpacked = unpack(batch, self.max_message_bytes)?;
        let renewed = unpacked.retain(&vec![true; unpacked.records().count()], Some(horizon))?.freeze();
        self.filter(BatchView::new(&renewed).ok_or(DecodeError::Truncated)?, &renewed)
    }

    fn filter(&mut self, batch: BatchView<'_>, bytes: &Bytes) -> Result<Option<Bytes>, DecodeError> {
        let starts_epoch =
            std::mem::replace(&mut self.progress.leader_epoch, batch.leader_epoch()) != batch.leader_epoch();
        // A replica that copies this log learns the leader epochs from its batches, and needs all to find a divergence.
        let needs_header = starts_epoch || self.is_last(batch);
        if batch.is_control() {
            return self.marker(batch, bytes, needs_header);
        }

        let mut retained = if self.aborted.contains(batch) { None } else { self.records(batch, bytes)? };
        if retained.is_none() && needs_header {
            retained = Some(if batch.count() > 0 { empty(batch).freeze() } else { bytes.clone() });
        }
        if batch.is_transactional() {
            *self.progress.in_txn.entry(batch.producer_id()).or_default() |= retained.is_some();
        }
        Ok(retained)
    }

    /// The last cleaned batch lets readers advance to the end of the gap, and a producer's last batch lets a new
    /// replica restore its epoch and sequence number.
    fn is_last(&self, batch: BatchView<'_>) -> bool {
        if batch.last_offset() + 1 >= self.until {
            return true;
        }

        match self.producers.get(&batch.producer_id()) {
            Some(&LastWrite::Data { last_offset }) => last_offset == batch.last_offset(),
            Some(&LastWrite::Marker { epoch }) => batch.is_control() && batch.producer_epoch() == epoch,
            None => false,
        }
    }

    fn marker(&mut self, batch: BatchView<'_>, bytes: &Bytes, is_needed: bool) -> Result<Option<Bytes>, DecodeError> {
        let data = self.progress.in_txn.remove(&batch.producer_id());
        let may_end_evicted = self.follows_evicted && self.progress.ended.insert(batch.producer_id());
        if data == Some(true) || is_needed || may_end_evicted {
            return Ok(Some(bytes.clone()));
        }

        match batch.delete_horizon() {
            // A follower can copy a marker that already has a horizon. It stays until a pass has removed the data.
            Some(_) if self.is_expired(batch) && data.is_none() => {
                self.progress.removed_markers.push(batch.base_offset());
                Ok(None)
            }
            Some(_) => {
                self.schedule_deletion(batch);
                Ok(Some(bytes.clone()))
            }
            None => {
                let horizon = self.schedule_deletion(batch);
                Ok(Some(unpack(batch, self.max_message_bytes)?.retain(&[true], Some(horizon))?.freeze()))
            }
        }
    }

    /// `None` if no record remains.
    fn records(&mut self, batch: BatchView<'_>, bytes: &Bytes) -> Result<Option<Bytes>, DecodeError> {
        let unpacked = unpack(batch, self.max_message_bytes)?;
        let tombstones_expired = self.is_expired(batch);
        let mut has_tombstone = false;
        self.progress.keep.clear();
        self.keys.hash(unpacked.records(), &mut self.progress.records)?;

        for record in &self.progress.records {
            let offset = batch.base_offset() + i64::from(record.offset_delta);
            let is_exempt = offset >= self.until.min(self.last_offset);
            let keep = is_exempt
                || (record.key.is_some_and(|key| self.is_latest(key, offset))
                    && (!record.is_tombstone || !tombstones_expired));
            has_tombstone |= keep && record.is_tombstone && !is_exempt;
            self.progress.keep.push(keep);
        }

        // A tombstone's retention starts once every earlier value of its key is gone.
        let horizon =
            if has_tombstone && batch.last_offset() < self.until { Some(self.schedule_deletion(batch)) } else { None };
        let new_horizon = horizon.filter(|_| !batch.has_delete_horizon());
        let keep = &self.progress.keep;

        Ok(if !keep.contains(&true) {
            None
        } else if keep.contains(&false) || new_horizon.is_some() {
            Some(unpacked.retain(keep, new_horizon)?.freeze())
        } else {
            Some(bytes.clone())
        })
    }

    fn is_latest(&self, key: KeyHash, offset: i64) -> bool {
        match &self.survivors {
            Some(survivors) => survivors.contains(offset),
            None => self.keys.get(key).is_none_or(|latest| latest <= offset),
        }
    }

    fn is_expired(&self, batch: BatchView<'_>) -> bool {
        batch.last_offset() < self.expiry_offset && batch.delete_horizon().is_some_and(|horizon| horizon <= self.now_ms)
    }

    /// Returns the batch's delete horizon, or the one that it must get.
    fn schedule_deletion(&mut self, batch: BatchView<'_>) -> i64 {
        let horizon = batch.delete_horizon().unwrap_or(self.now_ms.saturating_add(self.delete_retention_ms));
        self.progress.next_horizon_ms = self.progress.next_horizon_ms.min(horizon);
        self.progress.first_scheduled.get_or_insert(batch.base_offset());
        horizon
    }
}
