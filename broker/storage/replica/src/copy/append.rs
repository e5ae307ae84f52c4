//! The appends of a copy's leader: batches that keep their offsets, and the markers of a promotion.

use bytes::Bytes;
use millrace_log::Origin;
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_records::{BatchView, Marker};

use crate::error::AppendError;
use crate::partition::Partition;
use crate::state::{PartitionState, Writer};

/// A transaction of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopiedTxn {
    /// The source's id.
    pub producer_id: i64,
    pub first_offset: i64,
}

impl Partition {
    /// Fails unless this broker leads at `leader_epoch`.
    fn check_appending(&self, state: &PartitionState, leader_epoch: i32) -> Result<(), AppendError> {
        if !self.is_leader() || state.leader_epoch != leader_epoch || self.progress().is_resigning() {
            return Err(AppendError::NotLeader);
        }
        match self.progress().failure() {
            Some(error) => Err(millrace_log::AppendError::Storage(error).into()),
            None => Ok(()),
        }
    }

    /// Appends batches that have `leader_epoch` and their final offsets. Batches before an error are kept.
    pub(super) fn append_copied(&self, batches: Bytes, leader_epoch: i32) -> Result<(), AppendError> {
        // The lock keeps the leader epoch, and with it the writer, fixed during the append.
        let state = self.locked_state();
        self.check_appending(&state, leader_epoch)?;
        if state.writer != Writer::Link {
            return Err(AppendError::NotLeader);
        }

        if state.replicas.len() > 1 {
            self.log().journal_high_watermark(self.high_watermark());
        }

        let before = self.log_end_offset();
        let first_offset = BatchView::new(&batches).map_or(before, |first| first.base_offset());
        let appended = self.log().replicate(batches, leader_epoch, Origin::Client);
        let appended = appended.map_err(millrace_log::AppendError::Storage)?;

        if appended.bytes > 0 {
            self.request_confirmation();
            self.hosted_topic().appended(appended.bytes, appended.end - first_offset);
            self.progress().appended(appended.end, appended.bytes as u64);
            // Also forgets the transactions that have become stable.
            self.last_stable_offset();
        }
        match appended.stopped {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// The copied transactions whose marker this log lacks. Empty until the log is loaded.
    pub fn open_copied_transactions(&self) -> Vec<CopiedTxn> {
        self.open_copied().map(|(txn, _)| txn).collect()
    }

    /// Each comes with the marker that would abort it.
    fn open_copied(&self) -> impl Iterator<Item = (CopiedTxn, Marker)> {
        let open = self.log().open_txns().unwrap_or_default().into_iter();

        open.filter(|(_, marker)| marker.producer_id >= PRODUCER_ID_SHIFT).map(|(first_offset, marker)| {
            (CopiedTxn { producer_id: marker.producer_id - PRODUCER_ID_SHIFT, first_offset }, marker)
        })
    }

    /// Aborts the copied transactions that are open, as the leader of a topic whose copying has ended. Returns before
    /// the markers are committed; may block on disk.
    ///
    /// A promoted topic needs this too: a later leader may have copied batches that the promotion's leader lacked.
    pub fn abort_copied_transactions(&self, now_ms: i64) -> Result<Vec<CopiedTxn>, AppendError> {
        self.log().load().map_err(millrace_log::AppendError::Storage)?;

        let state = self.locked_state();
        self.check_appending(&state, state.leader_epoch)?;
        if matches!(state.writer, Writer::Link | Writer::Nobody) {
            return Err(AppendError::ReadOnly);
        }

        let mut aborted = Vec::new();
        for (txn, marker) in self.open_copied() {
            let cx = millrace_log::LeaderAppend {
                origin: Origin::Coordinator,
                api_version: i16::MAX,
                now_ms,
                leader_epoch: state.leader_epoch,
                after_gap: false,
            };
            let appended = self.log().append_as_leader(marker.encode(now_ms), cx)?;
            self.request_confirmation();
            self.progress().appended(appended.last_offset + 1, appended.bytes as u64);

            aborted.push(txn);
        }
        Ok(aborted)
    }
}
