//! Checks the batches that a follower receives.

use bytes::Bytes;
use millrace_records::BatchView;

use crate::error::AppendError;
use crate::state::LogState;

/// Splits the next batch off `records`, if it is complete and valid after log end offset `end`.
pub(crate) fn next_replicated_batch(
    records: &mut Bytes,
    end: i64,
    leader_epoch: i32,
    state: &LogState,
) -> Result<Option<Bytes>, AppendError> {
    let Some(view) = BatchView::new(records) else {
        return Ok(None);
    };

    let size = view.size().ok_or(AppendError::Corrupt("a batch is smaller than its header"))?;
    if size > records.len() || view.leader_epoch() > leader_epoch {
        return Ok(None);
    }

    let bytes = records.split_to(size);
    let view = BatchView::new(&bytes).ok_or(AppendError::Corrupt("a batch is smaller than its header"))?;
    if !view.crc_matches() {
        return Err(AppendError::Corrupt("the batch's checksum does not match its content"));
    }
    if view.base_offset() < end || view.last_offset() < view.base_offset() {
        return Err(AppendError::UnexpectedOffset { base_offset: view.base_offset(), end });
    }
    if state.epochs.latest().is_some_and(|latest| view.leader_epoch() < latest) {
        return Err(AppendError::Corrupt("the batch's leader epoch is older than the log's"));
    }
    Ok(Some(bytes))
}
