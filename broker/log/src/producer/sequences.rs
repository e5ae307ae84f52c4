//! Sequence checks that Kafka 4.3 lacks.

use millrace_records::batch::{BatchView, increment_sequence};

use super::Producer;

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

        let has_ended = self.txn_first_offset < 0 || stored.last_offset < self.txn_first_offset;
        let is_first = stored.first_offset() == self.txn_first_offset;
        has_ended || (is_first && self.first_payload_crc.is_some_and(|crc| crc != batch.payload_crc()))
    }
}
