//! Sequence checks that Kafka 4.3 lacks.

use millrace_records::batch::{BatchView, increment_sequence};
use millrace_store::{Plog, ReadSpec};

use super::{BatchMetadata, Producer};
use crate::error::AppendError;

impl Producer {
    /// Whether `batch` shares its sequence numbers with a batch of another transaction.
    ///
    /// When librdkafka aborts, it drops the batches that wait for a retry and assigns their sequence numbers again,
    /// although they may have been stored or may still arrive. To take the new batch for a duplicate would lose it.
    pub(super) fn reuses_sequence(&self, batch: BatchView<'_>, after_gap: bool) -> bool {
        if !batch.is_transactional() || batch.producer_epoch() != self.epoch {
            return false;
        }

        let sequence = batch.base_sequence();
        let Some(stored) = self.batches().iter().find(|stored| stored.first_sequence() == sequence) else {
            // The batch before it on its connection was refused, so another one has taken that place in the log.
            return self.follows_abort && after_gap && sequence == increment_sequence(self.last_sequence(), 1);
        };

        self.txn_first_offset < 0 || stored.last_offset < self.txn_first_offset
    }

    /// Fails if the apparent duplicate `batch` has other records than `stored`. That is then a late batch of an aborted
    /// transaction, or a coordinator that lost its state has granted the epoch twice. May block on disk.
    pub(crate) fn check_duplicate(
        &self,
        batch: BatchView<'_>,
        stored: BatchMetadata,
        plog: &dyn Plog,
    ) -> Result<(), AppendError> {
        let may_collide = self.follows_abort || stored.first_sequence() == 0;
        if !may_collide || stored.first_offset() != self.txn_first_offset {
            return Ok(());
        }

        let from = stored.last_offset;
        let chunk = plog.read(ReadSpec { from, until: from + 1, max_bytes: 1, at_least_one: true, copy: false })?;
        // The headers may differ, because a client can set a new base timestamp for a retry.
        match chunk.batches.first().and_then(|bytes| BatchView::new(bytes)) {
            Some(original) if original.payload() != batch.payload() => {
                Err(AppendError::SequenceReused { producer_id: batch.producer_id(), sequence: batch.base_sequence() })
            }
            Some(_) | None => Ok(()),
        }
    }
}
