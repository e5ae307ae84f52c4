//! What a consumer has yet to receive from a partition.

use std::sync::Arc;
use std::time::Duration;

use millrace_log::FirstUnread;
use millrace_metadata::tiering::RemoteHead;
use millrace_records::BatchView;
use millrace_store::ReadSpec;

use crate::error::ReadError;
use crate::partition::Partition;
use crate::purgatory::DelayedFetch;
use crate::read::run_blocking;

/// How long a lag query waits for the timestamp of an uploaded batch.
const REMOTE_WAIT: Duration = Duration::from_millis(250);

/// A partition's offsets, and the first record after a consumer's position.
#[derive(Debug, Clone, Copy)]
pub struct Unread {
    pub log_start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// `None` if the consumer has caught up.
    pub first: Option<FirstUnread>,
}

impl Partition {
    /// Serves DescribeLag: what a consumer at `offset` has yet to receive.
    pub async fn describe_lag(self: Arc<Self>, offset: i64) -> Result<Unread, ReadError> {
        self.check_leader(-1)?;
        // Until then the high watermark may be lower than the previous leader's.
        if self.epoch_start() > self.high_watermark() {
            return Err(ReadError::OffsetNotAvailable);
        }

        let high_watermark = self.high_watermark();
        if offset >= high_watermark {
            return Ok(self.unread_from(None, high_watermark));
        }
        if let Some(head) = self.log().remote_head()
            && let from = offset.max(self.log_start_offset())
            && from < self.local_start_offset().min(head.end)
        {
            let loaded = DelayedFetch::new(1);
            self.watch(&loaded, self.progress().readable());
            if self.uploaded_timestamp(head, from) < 0 {
                let _ = tokio::time::timeout(REMOTE_WAIT, loaded.woken()).await;
            }
        }

        run_blocking(move || self.unread(offset)).await
    }

    /// As [`Partition::describe_lag`], on any replica. May block on disk.
    pub fn unread(&self, offset: i64) -> Result<Unread, ReadError> {
        let high_watermark = self.high_watermark();
        let from = offset.max(self.log_start_offset());
        let first = match self.log().remote_head().filter(|head| from < self.local_start_offset().min(head.end)) {
            Some(head) => Some(FirstUnread { offset: from, timestamp: self.uploaded_timestamp(head, from) }),
            None => self.log().first_unread(from, high_watermark)?,
        };
        Ok(self.unread_from(first, high_watermark))
    }

    /// The timestamp of the uploaded batch at `offset`; −1 until that batch is loaded.
    fn uploaded_timestamp(&self, head: Arc<RemoteHead>, offset: i64) -> i64 {
        let spec = ReadSpec { from: offset, until: head.end, max_bytes: 0, at_least_one: true, copy: false };
        let batches = self.read_remote(head, spec).ok().flatten().unwrap_or_default().batches;
        batches.first().and_then(|bytes| BatchView::new(bytes)).map_or(-1, |batch| batch.max_timestamp())
    }

    fn unread_from(&self, first: Option<FirstUnread>, high_watermark: i64) -> Unread {
        Unread {
            log_start: self.log_start_offset(),
            // A lookup that found a record has loaded the producer state.
            last_stable: self.log().last_stable_offset(high_watermark).unwrap_or(high_watermark),
            high_watermark,
            first,
        }
    }
}
