//! Recognizes the batches of aborted transactions.

use std::collections::BTreeMap;

use millrace_records::BatchView;

use crate::transactions::CompletedTxn;

/// The first offset of each aborted transaction, by producer id and marker offset.
pub struct Aborted(BTreeMap<(i64, i64), i64>);

impl Aborted {
    pub fn new(txns: Vec<CompletedTxn>) -> Aborted {
        Aborted(txns.into_iter().map(|txn| ((txn.producer_id, txn.marker_offset), txn.first_offset)).collect())
    }

    pub fn contains(&self, batch: BatchView<'_>) -> bool {
        if !batch.is_transactional() {
            return false;
        }

        let id = batch.producer_id();
        let next = self.0.range((id, batch.last_offset())..=(id, i64::MAX)).next();
        next.is_some_and(|(_, first_offset)| *first_offset <= batch.last_offset())
    }
}
