//! The durable state of a share partition, as its leader and the share coordinator exchange it.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use millrace_metadata::{ErrorCode, TopicId};

use crate::epoch_starts::{EpochStart, EpochStarts};
use crate::range_map::{MAX_OFFSET, Span};

/// The start offset of a share partition that `share.auto.offset.reset` has not been applied to.
pub const UNKNOWN_OFFSET: i64 = -1;
/// The epoch of a record that is not known.
const UNKNOWN_EPOCH: i32 = -1;

/// Identifies a share partition. Its text form, `group:topic id:partition`, is the key in FindCoordinator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub topic: TopicId,
    pub partition: i32,
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic, self.partition)
    }
}

impl FromStr for ShareKey {
    type Err = ErrorCode;

    fn from_str(text: &str) -> Result<ShareKey, ErrorCode> {
        parse_key(text).ok_or(ErrorCode::InvalidRequest)
    }
}

fn parse_key(text: &str) -> Option<ShareKey> {
    // A group id may contain colons.
    let mut parts = text.rsplitn(3, ':');
    let partition = parts.next()?.parse().ok()?;
    let topic = parts.next()?.parse().ok()?;
    let group = parts.next().filter(|group| !group.trim().is_empty())?;
    Some(ShareKey { group: group.into(), topic, partition })
}

/// Kafka's ids of the record states that are stored. A lock is not stored: it ends with its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// Waits for its copy in the dead-letter topic (KIP-1191).
    Archiving = 3,
    Archived = 4,
}

/// The stored state of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    pub state: DeliveryState,
    pub delivery_count: i16,
}

impl Stored {
    /// Grows with each transition of a record, so the later of two states is known without their order of arrival.
    pub(crate) fn progress(self) -> (u8, i16) {
        let stage = match self.state {
            DeliveryState::Available => 0,
            DeliveryState::Archiving => 1,
            DeliveryState::Archived => 2,
            DeliveryState::Acknowledged => 3,
        };
        (stage, self.delivery_count)
    }

    fn is_finished(self) -> bool {
        matches!(self.state, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

pub type StateBatch = Span<Stored>;

impl StateBatch {
    /// Checks the fields of a request or record.
    ///
    /// # Errors
    /// `INVALID_REQUEST`
    pub fn parse(first: i64, last: i64, state: i8, delivery_count: i16) -> Result<StateBatch, ErrorCode> {
        let state = match state {
            0 | 1 => DeliveryState::Available,
            2 => DeliveryState::Acknowledged,
            3 => DeliveryState::Archiving,
            4 => DeliveryState::Archived,
            _ => return Err(ErrorCode::InvalidRequest),
        };
        let is_valid = (0..=last).contains(&first) && last <= MAX_OFFSET && delivery_count >= 0;
        let batch = Span { first, last, value: Stored { state, delivery_count } };
        if is_valid { Ok(batch) } else { Err(ErrorCode::InvalidRequest) }
    }
}

/// The state of a share partition or, in a write, its change. A number that is −1 is unknown or unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareState {
    /// Increases when the group's offsets are reset.
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// All earlier records are finished.
    pub start_offset: i64,
    /// The number of finished records after the start offset (KIP-1226).
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    /// The leader epoch of the record before [`ShareState::end_offset`]. It shows whether a log still has that record.
    pub last_record_epoch: i32,
    pub epoch_starts: EpochStarts,
}

impl Default for ShareState {
    /// What Kafka reports for a share partition that does not exist.
    fn default() -> Self {
        ShareState {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: UNKNOWN_OFFSET,
            delivery_complete_count: -1,
            batches: Vec::new(),
            last_record_epoch: UNKNOWN_EPOCH,
            epoch_starts: EpochStarts::default(),
        }
    }
}

impl ShareState {
    /// The number of unfinished records below `end_offset`; `None` without a start offset.
    pub fn lag(&self, end_offset: i64) -> Option<i64> {
        let finished = self.start_offset.saturating_add(self.delivery_complete_count.max(0).into());
        (self.start_offset >= 0).then(|| end_offset.saturating_sub(finished).max(0))
    }

    /// The offset after the last record that is finished or has a batch.
    pub fn end_offset(&self) -> i64 {
        self.batches.iter().map(|batch| batch.last + 1).fold(self.start_offset, i64::max)
    }

    /// This state without the records from `end_offset` on. The epoch of its last record is unknown.
    #[must_use]
    pub fn truncated(&self, end_offset: i64) -> ShareState {
        let kept = self.batches.iter().filter(|batch| batch.first < end_offset);
        let batches = Vec::from_iter(kept.map(|batch| Span { last: batch.last.min(end_offset - 1), ..*batch }));
        let finished: i64 = batches.iter().filter(|batch| batch.value.is_finished()).map(Span::count).sum();

        ShareState {
            start_offset: self.start_offset.min(end_offset),
            delivery_complete_count: finished.try_into().unwrap_or(i32::MAX),
            batches,
            last_record_epoch: UNKNOWN_EPOCH,
            ..*self
        }
    }
}

/// What a leader has found in its log: it has no record of `epoch` from `end_offset` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncation {
    pub epoch: i32,
    pub end_offset: i64,
}

impl Truncation {
    /// What a log with these epochs, its leader's included, has lost of `state`.
    pub fn find(state: &ShareState, log: &[EpochStart]) -> Option<Truncation> {
        let end_offset = state.epoch_starts.common_end(state.last_record_epoch, log);
        let truncation = Truncation { epoch: state.last_record_epoch, end_offset };

        truncation.applies_to(state).then_some(truncation)
    }

    /// Whether `state` has records that the log has lost. Later records have other epochs, so this is false for good
    /// once the state has been truncated.
    pub(crate) fn applies_to(self, state: &ShareState) -> bool {
        self.epoch >= 0 && self.epoch == state.last_record_epoch && (0..state.end_offset()).contains(&self.end_offset)
    }
}

/// An operation of the share coordinator on one share partition. Each can be repeated safely.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRequest {
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Also fences the leaders of earlier epochs.
    Read {
        leader_epoch: i32,
    },
    Write(ShareState),
    /// Forgets the records that the log has lost, and then writes.
    Truncate(Truncation, ShareState),
    Delete,
    /// Reads the state without its batches.
    Summary,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_parse_their_text_form() {
        let key = ShareKey { group: "a:b".into(), topic: TopicId([7; 16]), partition: 3 };
        assert_eq!(key.to_string(), "a:b:BwcHBwcHBwcHBwcHBwcHBw:3");
        assert_eq!(key.to_string().parse(), Ok(key));
        for text in ["", "g", "g:topic:0", ":BwcHBwcHBwcHBwcHBwcHBw:3", "g:BwcHBwcHBwcHBwcHBwcHBw:x"] {
            assert_eq!(text.parse::<ShareKey>(), Err(ErrorCode::InvalidRequest), "{text}");
        }
    }
}
