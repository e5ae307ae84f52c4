//! The arguments and results of appends.

use bytes::BytesMut;
use millrace_metadata::config::TopicConfig;

use crate::error::AppendError;
use crate::producer::TxnGuard;
use crate::validate::{Origin, ValidateSpec, Validated};

/// Parameters of a leader append.
#[derive(Debug, Clone, Copy)]
pub struct LeaderAppend {
    pub origin: Origin,
    /// Produce version; `i16::MAX` for the broker's own batches.
    pub api_version: i16,
    pub now_ms: i64,
    pub leader_epoch: i32,
    /// An earlier batch of this producer was rejected and has not been retried yet.
    pub after_gap: bool,
}

impl LeaderAppend {
    pub(crate) fn validation<'a>(&self, config: &'a TopicConfig) -> ValidateSpec<'a> {
        ValidateSpec { config, origin: self.origin, api_version: self.api_version, now_ms: self.now_ms }
    }
}

/// A batch for a leader append.
pub enum Incoming {
    /// Not validated yet.
    Raw(BytesMut),
    /// Validated by [`crate::PartitionLog::check`].
    Checked(BytesMut, Validated),
    /// Validated, and confirmed by the transaction coordinator.
    Guarded(BytesMut, Validated, TxnGuard),
    /// Validated, and to be appended only at this offset.
    At(BytesMut, Validated, i64),
}

impl Incoming {
    /// Adds the coordinator's confirmation to a checked batch.
    pub fn guarded(self, guard: TxnGuard) -> Incoming {
        match self {
            Incoming::Checked(records, validated) => Incoming::Guarded(records, validated, guard),
            other => other,
        }
    }

    /// Makes the append of a checked batch fail unless the log ends at `offset`.
    pub fn at(self, offset: i64) -> Incoming {
        match self {
            Incoming::Checked(records, validated) => Incoming::At(records, validated, offset),
            other => other,
        }
    }
}

impl From<BytesMut> for Incoming {
    fn from(records: BytesMut) -> Incoming {
        Incoming::Raw(records)
    }
}

/// The result of a leader append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    pub last_offset: i64,
    /// The broker's timestamp in ms, −1 with CreateTime. For a duplicate, the stored batch's max timestamp.
    pub log_append_time: i64,
    pub log_start_offset: i64,
    /// Bytes stored; 0 for a duplicate.
    pub bytes: usize,
}

/// The result of a follower append.
#[derive(Debug, Clone)]
pub struct FollowerAppended {
    /// Log end offset after the append.
    pub end: i64,
    /// Bytes that were appended.
    pub bytes: usize,
    /// Leader epoch of the last batch, −1 if the log never had one.
    pub epoch: i32,
    /// Why the batches from `end` on were rejected. Earlier ones were appended.
    pub stopped: Option<AppendError>,
}
