//! What `read_committed` consumers and transaction coordinators need from a log. Nothing here blocks on disk: `None`
//! means that the caller must first call [`PartitionLog::load`].

use millrace_records::Marker;

use crate::partition_log::PartitionLog;
use crate::transactions::CompletedTxn;

impl PartitionLog {
    /// The offset below which every transaction has its marker below the high watermark.
    pub fn last_stable_offset(&self, high_watermark: i64) -> Option<i64> {
        let unstable = self.try_state(|state, _| {
            state
                .transactions
                .first_unreplicated(high_watermark)
                .into_iter()
                .chain(state.producers.first_open_txn())
                .min()
        })?;
        match unstable {
            Some(offset) => Some(offset.max(self.log_start()).min(high_watermark)),
            None => Some(high_watermark),
        }
    }

    /// First offset of the earliest open transaction. Also `None` if there is none.
    pub fn first_open_txn(&self) -> Option<i64> {
        self.try_state(|state, _| state.producers.first_open_txn())?
    }

    /// An offset from which the local log has no transactional batch or marker.
    pub fn transactions_end(&self) -> Option<i64> {
        self.try_state(|state, end| match state.producers.first_open_txn() {
            Some(_) => end,
            None => state.transactions.spans.0.last().map_or(0, |(marker_offset, _)| marker_offset + 1),
        })
    }

    /// For each open transaction, its first offset and the marker that would abort it. Oldest first.
    pub fn open_txns(&self) -> Option<Vec<(i64, Marker)>> {
        self.try_state(|state, _| {
            let open = state.producers.open_txns().map(|(producer_id, producer)| {
                let coordinator_epoch = producer.coordinator_epoch.max(0);
                let marker =
                    Marker { producer_id, producer_epoch: producer.epoch, coordinator_epoch, committed: false };
                (producer.txn_first_offset, marker)
            });
            open.collect()
        })
    }

    /// The aborted transactions that overlap `[from, until)`.
    pub fn aborted_txns(&self, from: i64, until: i64) -> Option<Vec<CompletedTxn>> {
        self.try_state(|state, _| state.transactions.aborted(from, until).collect())
    }

    /// Whether the producer has an open transaction at `epoch`, so that its next batch needs no verification.
    pub fn has_open_txn(&self, producer_id: i64, epoch: i16) -> bool {
        let is_open =
            self.try_state(|state, _| state.producers.get(producer_id).is_some_and(|p| p.has_open_txn(epoch)));
        is_open.unwrap_or(false)
    }
}
