//! Advances a leader's log start offset: DeleteRecords and retention.
//!
//! With several replicas, the leader reports each deletion to the controller, so that every later leader repeats it.
//! DeleteRecords deletes first, and waits for that. Retention reports first, because a leader that was replaced may
//! have outdated settings.
//!
//! A partition with uploaded records has its log start offset in the metadata. Its leader asks the controller for a new
//! one, and deletes local records only once the metadata has it.

use std::sync::Arc;

use millrace_metadata::Image;
use millrace_metadata::config::Retention;
use millrace_metadata::features::{MILLRACE_VERSION, ONE_HISTORY};
use millrace_metadata::replica_logs::LogPosition;
use millrace_metadata::tiering::RemoteHead;
use millrace_store::StoreError;

use crate::error::{DeleteRecordsError, ReadError};
use crate::partition::Partition;
use crate::read::run_blocking;
use crate::state::Writer;

impl Partition {
    /// Durably advances the log start offset to `offset`, or to the high watermark for −1. Returns the new start,
    /// for [`Partition::wait_for_low_watermark`].
    pub async fn delete_records(&self, offset: i64) -> Result<i64, DeleteRecordsError> {
        let policy = self.log().config().cleanup_policy;
        if self.is_leader() && policy.compact && !policy.delete {
            return Err(DeleteRecordsError::NotDeletable);
        }
        self.trim(offset).await
    }

    /// As [`Partition::delete_records`], regardless of `cleanup.policy`.
    pub async fn trim(&self, offset: i64) -> Result<i64, DeleteRecordsError> {
        if !self.is_leader() {
            return Err(DeleteRecordsError::NotLeader);
        }
        if self.is_read_only() {
            return Err(DeleteRecordsError::ReadOnly);
        }

        let high_watermark = self.high_watermark();
        let to = if offset == -1 { high_watermark } else { offset };
        if to < 0 || to > high_watermark {
            return Err(DeleteRecordsError::OutOfRange { offset, high_watermark });
        }

        let mut trimmed = Ok(());
        if self.log().remote_head().is_none() {
            let log = self.log().clone();
            trimmed = run_blocking(move || {
                log.set_log_start(to)?;
                Ok(log.stable_location().dir.store()?.sync_unless_full()?)
            })
            .await;
        }
        let start = self.log_start_offset().max(to);
        self.request_start(start);

        trimmed.map(|()| start).map_err(|error| match error {
            ReadError::Storage(error) => DeleteRecordsError::Storage(error),
            _ => DeleteRecordsError::NotLeader,
        })
    }

    /// Whether the metadata lacks this leader's deletion of the records below `start`, and another replica may need it.
    pub(crate) fn is_trim_unreported(&self, image: &Image, start: i64) -> bool {
        let trim = LogPosition { epoch: self.led_since().unwrap_or(i32::MAX), end: start };
        let is_replicated = image.partition_by_id(self.key()).is_some_and(|known| known.replicas.len() > 1);
        is_replicated && image.level(MILLRACE_VERSION) >= ONE_HISTORY && !image.replica_logs(self.key()).has_trim(trim)
    }

    /// Before this replica leads, deletes the records that others deleted while it was down. Blocks on disk.
    pub(crate) fn repeat_deletions(&self) -> Result<(), StoreError> {
        let image = self.shared().image();
        let logs = image.replica_logs(self.key());
        let own_start = self.local_start_offset();
        let mut start = own_start;

        // The elected start may be the one of a replica that had left its earlier records to the bucket.
        if let Some(elected) = logs.elected()
            && !self.lacks_history(elected.start, own_start)
            && !self.may_follow_erased_uploads(elected.start)
        {
            start = start.max(elected.start);
        }
        for trim in logs.trims.iter().filter(|trim| trim.end > own_start) {
            if let Some(last) = self.log().epoch_ends(trim.epoch.saturating_add(1), 1)?.pop() {
                start = start.max(trim.end.min(last.end));
            }
        }
        if start == own_start {
            return Ok(());
        }

        // Only committed records can be deleted.
        let start = start.min(self.durable_end_offset());
        self.progress().restore_high_watermark(start);
        self.log().set_log_start(start)
    }

    /// Deletes the committed records below `offset`, as the leader. Blocks on disk.
    pub fn advance_start(&self, offset: i64) -> Result<(), StoreError> {
        if self.log().remote_head().is_none() {
            self.log().set_log_start(offset)?;
        }
        self.request_start(offset);
        Ok(())
    }

    /// As [`Partition::advance_start`], for retention. With several replicas or uploaded records, it waits for the
    /// controller, unless only a deletion can free a full disk. Blocks on disk.
    pub fn expire_below(&self, offset: i64) -> Result<(), StoreError> {
        let is_unreported = self.is_trim_unreported(&self.shared().image(), offset);
        if self.log().remote_head().is_none() && (!is_unreported || self.log_dir().store()?.is_full()) {
            return self.advance_start(offset);
        }

        let expiry = LogPosition { epoch: self.leader_epoch(), end: offset };
        self.shared().pending.expiries.lock().insert(self.key(), expiry);
        self.shared().report_due.notify_one();
        Ok(())
    }

    /// Also follows a local deletion, because the first upload may have begun meanwhile.
    fn request_start(&self, offset: i64) {
        let is_applied = self.log().remote_head().is_none_or(|head| head.start >= offset);
        if is_applied {
            self.progress().log_start_moved();
        }

        // Even a replica in the ISR can miss the deletion, and then lead.
        if !is_applied || self.is_trim_unreported(&self.shared().image(), offset) {
            self.queue_start(offset);
        }
    }

    /// Deletes the records that a follower of the same history has deleted under an earlier leader, as by a shorter
    /// retention. Does not block.
    pub(crate) fn adopt_follower_start(&self, start: i64) {
        // Eviction also advances the start of a log, and shows as a deletion once tiered storage is turned off.
        let may_be_evicted = self.shared().image().tiering().claim().is_some();
        if !may_be_evicted && start <= self.epoch_start().min(self.durable_end_offset()) {
            // Only committed records can be deleted.
            self.progress().restore_high_watermark(start);
            self.queue_start(start);
        }
    }

    /// Leaves the deletion to [`crate::ElectionReports`].
    fn queue_start(&self, offset: i64) {
        let mut starts = self.shared().pending.starts.lock();
        let requested = starts.entry(self.key()).or_default();
        *requested = offset.max(*requested);
        self.shared().report_due.notify_one();
    }

    /// The limits of the whole partition. A copy has none, because it follows its source's log start offset.
    pub fn retention(&self) -> Retention {
        if self.is_read_only() { Retention::UNLIMITED } else { self.log().config().retention() }
    }

    /// Applies retention as far as that needs no bucket, and returns whether it deletes anything. Blocks on disk.
    pub(crate) fn apply_retention(&self, now_ms: i64) -> Result<bool, StoreError> {
        let retention = self.retention();
        let mut from = self.local_start_offset();

        if let Some(head) = self.log().remote_head().filter(|_| self.log_start_offset() < from) {
            from = from.max(head.end);
            let is_expired = retention.ms >= 0 && head.newest_ms < now_ms.saturating_sub(retention.ms);
            let is_excess = retention.bytes >= 0
                && self.log().bytes_between(from, self.log_end_offset())? >= retention.bytes.unsigned_abs();
            if !is_expired && !is_excess {
                return Ok(false);
            }
        }

        let mut new_start = self.log().retained_from(from..self.high_watermark(), retention, now_ms)?;
        if new_start > self.log_start_offset() && self.is_copied(self.log_start_offset()) {
            let kept_bytes = self.log().bytes_between(new_start, self.log_end_offset())?;
            for retention in self.copied_retentions(kept_bytes) {
                new_start = self.log().retained_from(from..new_start, retention, now_ms)?;
                if !self.is_copied(new_start) {
                    break;
                }
            }
            // Only a scan of the bucket can tell how much of it must stay.
            if new_start == from && kept_bytes > 0 {
                return Ok(false);
            }
        }
        if new_start <= self.log_start_offset() {
            return Ok(false);
        }
        self.expire_below(new_start)?;
        Ok(true)
    }

    /// Applies the partition's head from the metadata. Blocks on disk.
    pub(crate) fn set_remote_head(&self, head: Option<Arc<RemoteHead>>) -> Result<(), StoreError> {
        let before = self.log_start_offset();
        // First, so that no lookup finds a local record once the deletion is visible. Followers learn it by fetching.
        let trimmed = match &head {
            Some(head) if self.is_leader() => self.adopt_start(head),
            _ => Ok(()),
        };

        self.log().set_remote_head(head);
        if self.log_start_offset() != before {
            self.progress().log_start_moved();
        }
        trimmed
    }

    fn adopt_start(&self, head: &RemoteHead) -> Result<(), StoreError> {
        self.progress().restore_high_watermark(head.start.min(self.durable_end_offset()));
        self.log().set_log_start(head.start)
    }

    /// Prepares this idle replica to lead. False if it needs the bucket first. Blocks on disk.
    pub(crate) fn align_with(&self, head: &RemoteHead) -> Result<bool, StoreError> {
        if !self.continues(head)? || self.lacks_markers(head)? {
            return Ok(false);
        }
        if head.root.is_none() && self.log_end_offset() < head.start {
            self.skip_to(head.start)?;
        }

        // From now on only the head counts, not what an earlier leader has reported.
        self.log().follow_log_start(head.start)?;
        self.adopt_start(head).map(|()| true)
    }

    /// Whether a transaction is open here although the bucket has its outcome, as after an unclean election.
    fn lacks_markers(&self, head: &RemoteHead) -> Result<bool, StoreError> {
        let is_marked = self.shared().pending.marked.lock().get(&self.key()) == Some(&self.leader_epoch());
        if head.root.is_none() || is_marked || self.has_marker_writer(head) {
            return Ok(false);
        }

        self.log().load()?;
        Ok(self.log().first_open_txn().is_some_and(|first| first < head.end))
    }

    /// With the batches up to a consistent cut, the coordinators end the open transactions. A link copies their markers.
    pub(crate) fn has_marker_writer(&self, head: &RemoteHead) -> bool {
        head.restore.is_some_and(|restore| restore.root.is_some()) || self.is_link_copy()
    }

    pub(crate) fn is_link_copy(&self) -> bool {
        matches!(self.locked_state().writer, Writer::Link | Writer::Nobody)
    }

    /// Whether this log continues the uploaded records. Blocks on disk.
    pub(crate) fn continues(&self, head: &RemoteHead) -> Result<bool, StoreError> {
        let end = self.log_end_offset();
        if head.restore.is_some_and(|restore| end < restore.end) {
            return Ok(false);
        }

        if head.root.is_none() || end < head.end {
            return Ok(head.root.is_none());
        }

        let epoch = self.log().epoch_of(head.end - 1)?;
        // A log that begins after the uploaded records need not know their epochs.
        let is_unknown = epoch < 0 && self.local_start_offset() >= head.end;
        // A restore reads a later manifest, in which compaction may have removed all batches of that epoch.
        let is_compacted = epoch < head.last_epoch && head.restore.is_some_and(|restore| restore.root.is_some());
        Ok(epoch == head.last_epoch || is_unknown || is_compacted)
    }
}
