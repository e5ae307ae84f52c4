//! What a consumer has yet to receive from a partition.

use std::sync::Arc;

use millrace_log::FirstUnread;

use crate::error::ReadError;
use crate::partition::Partition;
use crate::read::run_blocking;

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
        run_blocking(move || self.unread(offset)).await
    }

    /// As [`Partition::describe_lag`], on any replica. May block on disk.
    pub fn unread(&self, offset: i64) -> Result<Unread, ReadError> {
        let high_watermark = self.high_watermark();
        Ok(self.unread_from(self.log().first_unread(offset, high_watermark)?, high_watermark))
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
