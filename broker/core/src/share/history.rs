//! Ties the state of a share partition to the history of its log. After an unclean election, new records get offsets
//! that the group may have finished. The leader epoch of the state's last record reveals that, as for a consumer (KIP-320).

use millrace_metadata::ErrorCode;
use millrace_metadata::features::{MILLRACE_VERSION, SHARE_RECORD_EPOCHS};
use millrace_replica::ReadError;
use millrace_share::{ShareState, Truncation};

use crate::Broker;
use crate::share::partitions::Hosted;

/// Adds the epoch of its last record to a state that is about to be written.
pub async fn with_last_record_epoch(
    broker: &Broker,
    hosted: &Hosted,
    mut state: ShareState,
) -> Result<ShareState, ErrorCode> {
    if broker.image().level(MILLRACE_VERSION) < SHARE_RECORD_EPOCHS {
        return Ok(state);
    }

    // A reset can put the start offset beyond the log's end.
    if (1..=hosted.replica.log_end_offset()).contains(&state.end_offset()) {
        state.last_record_epoch = hosted.replica.epoch_of(state.end_offset() - 1).await.map_err(consumer_error)?;
    }

    // Checked last, because a replica that has lost its leadership may have truncated its log.
    if hosted.is_led() { Ok(state) } else { Err(ErrorCode::NotLeaderOrFollower) }
}

/// Where the log has diverged from the records of `stored`, if it has.
pub async fn find_truncation(hosted: &Hosted, stored: &ShareState) -> Result<Option<Truncation>, ErrorCode> {
    let epoch = stored.last_record_epoch;
    if epoch < 0 {
        return Ok(None);
    }

    let found = hosted.replica.end_offset_for_epoch(stored.leader_epoch, epoch).await.map_err(consumer_error)?;
    let truncation = Truncation { epoch, end_offset: found.end };
    Ok(Some(truncation).filter(|truncation| truncation.applies_to(stored)))
}

/// An error after which consumers fetch again.
pub fn consumer_error(error: ReadError) -> ErrorCode {
    match error {
        ReadError::Storage(_) | ReadError::Remote(_) => ErrorCode::KafkaStorageError,
        _ => ErrorCode::NotLeaderOrFollower,
    }
}
