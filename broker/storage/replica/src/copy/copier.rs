//! Decides what a copy's leader asks its source, and applies the responses.
//!
//! ```text
//! Locate ─▶ ReadTail ─▶ Compare ◀─▶ Probe
//!    └─────────────────────┴─▶ Copy          OFFSET_OUT_OF_RANGE leads back to Locate
//! ```
//! The log end offset is the only checkpoint. A copier serves one leader, and ignores a response unless it still
//! needs the request that the response belongs to.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_records::batch::NO_LEADER_EPOCH;
use millrace_store::StoreError;

use super::batches::adopt;
use super::failure::{CopyError, CopyFailure};
use super::gap::Gap;
use super::tail;
use crate::partition::Partition;

/// The next request of a [`Copier`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The source's log start offset, for [`Copier::on_start`].
    Start,
    /// The local batch with this offset, for [`Copier::on_tail`]. It may be in the bucket.
    Tail(i64),
    /// A `read_committed` fetch from the source's leader.
    Fetch(SourcePosition),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourcePosition {
    pub offset: i64,
    /// The source's leader epoch of the batch before that offset, or −1.
    pub last_epoch: i32,
}

/// The offsets of the source's partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceEnds {
    pub log_start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
}

/// One partition of a Fetch response.
#[derive(Debug)]
pub enum SourceData {
    /// The last batch may be incomplete.
    Records(BytesMut, SourceEnds),
    /// An incremental response has omitted the partition.
    Unchanged,
    OutOfRange,
    /// The response has a diverging epoch (KIP-595).
    Diverged,
}

/// Decides whether the source may have removed a tombstone or a marker that the copy needs. It keeps those for
/// `retention_ms` after it has removed what they apply to. Times are wall-clock time.
#[derive(Debug, Clone, Copy)]
pub struct TombstoneWindow {
    /// From the topic's metadata, as is `retention_ms`.
    pub caught_up_ms: i64,
    pub retention_ms: i64,
    /// When the fetch was sent.
    pub requested_ms: i64,
    pub now_ms: i64,
}

enum Step {
    /// `rejected` is an offset that was out of range.
    Locate {
        rejected: Option<i64>,
    },
    ReadTail,
    Compare(Bytes),
    /// The source has not returned the last batch. A fetch at the end shows whether its log is shorter.
    Probe(Bytes),
    Copy,
}

pub struct Copier {
    partition: Arc<Partition>,
    leader_epoch: i32,
    step: Step,
    source_start: i64,
    source: Option<SourceEnds>,
    last_source_epoch: i32,
    /// When this log last had everything that was stable at the source, or nothing that the source still has.
    caught_up_ms: i64,
    /// The offsets of an earlier response, until this log has reached its high watermark.
    unverified: Option<SourceEnds>,
    missing_marker: Option<i64>,
    has_unproven_tail: bool,
}

impl Copier {
    /// For a partition that this broker leads at `leader_epoch`.
    pub fn new(partition: Arc<Partition>, leader_epoch: i32) -> Copier {
        Copier {
            partition,
            leader_epoch,
            step: Step::Locate { rejected: None },
            source_start: 0,
            source: None,
            last_source_epoch: NO_LEADER_EPOCH,
            caught_up_ms: i64::MIN,
            unverified: None,
            missing_marker: None,
            has_unproven_tail: false,
        }
    }

    /// Keeps the comparison with the source. This broker must have led the partition in every epoch in between.
    pub fn set_leader_epoch(&mut self, leader_epoch: i32) {
        self.leader_epoch = leader_epoch;
    }

    /// As of the last response.
    pub fn source(&self) -> Option<SourceEnds> {
        self.source
    }

    /// The first offset of a transaction that has ended at the source, which has sent no marker for it.
    ///
    /// A tiered source knows outcomes from its bucket. Its marker is then lost in an unclean election, or is above the
    /// high watermark of a new leader and still to come.
    pub fn missing_marker(&self) -> Option<i64> {
        self.missing_marker
    }

    /// Whether compaction has left nothing of the last batch to compare, so that the source may have another history.
    pub fn has_unproven_tail(&self) -> bool {
        self.has_unproven_tail
    }

    /// Call it once the need for a comparison of the whole log is stored.
    pub fn accept_unproven_tail(&mut self) {
        self.has_unproven_tail = false;
    }

    /// Whether the source is known to continue this log.
    pub fn is_copying(&self) -> bool {
        matches!(self.step, Step::Copy)
    }

    pub fn need(&self) -> Need {
        let end = self.partition.log_end_offset();

        match self.step {
            Step::Locate { .. } => Need::Start,
            Step::ReadTail => Need::Tail(end - 1),
            Step::Compare(_) => fetch_without_epoch(end - 1),
            Step::Probe(_) => fetch_without_epoch(end),
            Step::Copy if self.source_start > end => fetch_without_epoch(self.source_start),
            Step::Copy => Need::Fetch(SourcePosition { offset: end, last_epoch: self.last_source_epoch }),
        }
    }

    /// Call it when the source's partition has a new leader epoch, or after a connection to its leader has failed.
    pub fn on_source_change(&mut self) {
        self.unverified = None;

        // A known epoch proves nothing, because a Kafka that is restored from a snapshot uses it again.
        self.step = Step::Locate { rejected: None };
    }

    pub fn on_start(&mut self, source_start: i64) -> Result<(), CopyFailure> {
        let Step::Locate { rejected } = self.step else { return Ok(()) };
        let end = self.partition.log_end_offset();
        if rejected.is_some_and(|offset| offset >= source_start) {
            return Err(CopyFailure::Truncated { end });
        }

        self.source_start = source_start;
        self.step = if self.has_source_records() { Step::ReadTail } else { Step::Copy };
        Ok(())
    }

    /// `None` if the log no longer has that batch.
    pub fn on_tail(&mut self, batch: Option<Bytes>) {
        if matches!(self.step, Step::ReadTail) {
            self.step = match batch {
                Some(batch) => Step::Compare(batch),
                None => Step::Copy,
            };
        }
    }

    /// Applies the response to a fetch at `position`. Returns before the batches are committed; may block on disk.
    pub fn on_fetch(
        &mut self,
        position: SourcePosition,
        data: SourceData,
        window: TombstoneWindow,
    ) -> Result<(), CopyError> {
        if self.need() != Need::Fetch(position) {
            return Ok(());
        }

        let records = match data {
            SourceData::Diverged => return Err(CopyFailure::Truncated { end: position.offset }.into()),
            SourceData::OutOfRange => {
                // Kafka also responds so to an epoch that it does not know. The comparison then decides.
                let rejected = (position.last_epoch == NO_LEADER_EPOCH).then_some(position.offset);
                self.step = Step::Locate { rejected };
                self.last_source_epoch = NO_LEADER_EPOCH;
                return Ok(());
            }
            SourceData::Unchanged => BytesMut::new(),
            SourceData::Records(records, ends) => {
                self.source = Some(ends);
                records
            }
        };

        match &self.step {
            Step::Compare(tail) => match tail::compare(tail, records, position.offset + 1)? {
                Some(found) => {
                    // The source checks a known epoch itself.
                    if self.last_source_epoch == NO_LEADER_EPOCH {
                        self.last_source_epoch = found.epoch;
                    }
                    self.has_unproven_tail |= !found.is_proven;
                    self.step = Step::Copy;
                }
                // Other partitions have filled the response. A probe could take this partition's every turn.
                None if self.source.is_some_and(|source| source.last_stable > position.offset) => {}
                None => self.step = Step::Probe(tail.clone()),
            },
            Step::Probe(tail) => self.step = Step::Compare(tail.clone()),
            Step::Copy => self.copy(records, position.offset, window)?,
            Step::Locate { .. } | Step::ReadTail => {}
        }
        Ok(())
    }

    /// Deletes the committed records that the source has deleted. Call it after each response; may block on disk.
    pub fn follow_start(&self) -> Result<(), StoreError> {
        let Some(source) = self.source.filter(|_| self.is_copying()) else { return Ok(()) };

        let start = source.log_start.min(self.partition.high_watermark());
        let is_current = self.partition.is_leader() && self.partition.leader_epoch() == self.leader_epoch;
        if is_current && start > self.partition.log_start_offset() {
            self.partition.advance_start(start)?;
        }
        Ok(())
    }

    /// Whether this log has offsets that the source has not deleted.
    fn has_source_records(&self) -> bool {
        self.partition.log_end_offset() > self.source_start.max(self.partition.log_start_offset())
    }

    fn copy(&mut self, records: BytesMut, from: i64, window: TombstoneWindow) -> Result<(), CopyError> {
        let Some(source) = self.source else { return Ok(()) };
        let log = self.partition.log();
        let end = log.end();
        log.load()?;

        // No tombstone or marker at the source can then apply to this log.
        if !self.has_source_records() && (from > end || log.first_open_txn().is_none()) {
            self.caught_up_ms = window.now_ms;
        }

        let batches = adopt(records, from..source.high_watermark, end, self.leader_epoch)?;
        match batches {
            Some(batches) => {
                let age_ms = window.now_ms.saturating_sub(self.caught_up_ms.max(window.caught_up_ms));
                if batches.has_gap && age_ms > window.retention_ms {
                    return Err(CopyFailure::MissedTombstones { offset: end, retention_ms: window.retention_ms }.into());
                }

                self.gap(from, batches.first_offset).begin(window.now_ms)?;
                self.partition.append_copied(batches.bytes, self.leader_epoch)?;
                self.last_source_epoch = batches.last_source_epoch;
            }
            // The last stable offset would not do: an open transaction's batch may begin before the log start offset.
            None if from > end && source.high_watermark == from => {
                self.gap(from, from).skip(window.now_ms)?;
                self.last_source_epoch = NO_LEADER_EPOCH;
            }
            None => {}
        }

        if log.end() >= source.last_stable {
            self.caught_up_ms = self.caught_up_ms.max(window.requested_ms);
        }
        self.check_markers(source);
        Ok(())
    }

    fn gap(&self, source_start: i64, next: i64) -> Gap<'_> {
        Gap { partition: &self.partition, leader_epoch: self.leader_epoch, source_start, next }
    }

    /// Each transaction that begins below a last stable offset should have its marker below the high watermark.
    fn check_markers(&mut self, source: SourceEnds) {
        let log = self.partition.log();
        let earlier = *self.unverified.get_or_insert(source);

        if log.end() >= earlier.high_watermark {
            let ended = source.log_start..earlier.last_stable;
            self.missing_marker = log.first_open_txn().filter(|first| ended.contains(first));
            self.unverified = None;
        }
    }
}

fn fetch_without_epoch(offset: i64) -> Need {
    Need::Fetch(SourcePosition { offset, last_epoch: NO_LEADER_EPOCH })
}
