//! Ties the state of a share partition to the history of its log. After an unclean election, new records get offsets
//! that the group may have finished. The leader epoch of the state's last record reveals that, as for a consumer (KIP-320).

use millrace_metadata::ErrorCode;
use millrace_metadata::features::{MILLRACE_VERSION, SHARE_RECORD_EPOCHS};
use millrace_replica::ReadError;
use millrace_share::{EpochStart, EpochStarts, ShareState, Truncation};

use crate::Broker;
use crate::share::partitions::Hosted;

/// The log of a share partition, for as long as this broker leads it.
pub struct History<'a> {
    broker: &'a Broker,
    hosted: &'a Hosted,
    epoch_starts: EpochStarts,
}

impl<'a> History<'a> {
    pub async fn load(broker: &'a Broker, hosted: &'a Hosted) -> Result<History<'a>, ErrorCode> {
        let epoch_starts = EpochStarts::of_log(&epochs(hosted).await?, hosted.replica.unclean_epoch());
        Ok(History { broker, hosted, epoch_starts })
    }

    fn has_record_epochs(&self) -> bool {
        self.broker.image().level(MILLRACE_VERSION) >= SHARE_RECORD_EPOCHS
    }

    /// Whether the log may have lost records since this leader epoch, and a state could record that.
    pub fn may_have_diverged_since(&self, leader_epoch: i32) -> bool {
        self.has_record_epochs() && self.hosted.replica.unclean_epoch() > leader_epoch
    }

    /// Completes a state that is about to be written.
    pub async fn describe(&self, mut state: ShareState) -> Result<ShareState, ErrorCode> {
        if !self.has_record_epochs() {
            return Ok(state);
        }

        let replica = &self.hosted.replica;
        state.epoch_starts = self.epoch_starts;
        // A reset can put the start offset beyond the log's end.
        if (1..=replica.log_end_offset()).contains(&state.end_offset()) {
            state.last_record_epoch = replica.epoch_of(state.end_offset() - 1).await.map_err(consumer_error)?;
        }

        // Checked last, because a replica that has lost its leadership may have truncated its log.
        if self.hosted.is_led() { Ok(state) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Where the log has diverged from the records of `stored`, if it has.
    pub async fn find_truncation(&self, stored: &ShareState) -> Result<Option<Truncation>, ErrorCode> {
        if stored.last_record_epoch < 0 {
            return Ok(None);
        }

        Ok(Truncation::find(stored, &epochs(self.hosted).await?))
    }
}

async fn epochs(hosted: &Hosted) -> Result<Vec<EpochStart>, ErrorCode> {
    let epochs = hosted.replica.epoch_starts().await.map_err(consumer_error)?;
    Ok(epochs.iter().map(|entry| (entry.epoch, entry.start)).collect())
}

/// An error after which consumers fetch again.
pub fn consumer_error(error: ReadError) -> ErrorCode {
    match error {
        ReadError::Storage(_) | ReadError::Remote(_) => ErrorCode::KafkaStorageError,
        _ => ErrorCode::NotLeaderOrFollower,
    }
}
