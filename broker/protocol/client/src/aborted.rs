//! Recognizes the batches of the aborted transactions that a Fetch response lists (KIP-98).

use std::collections::BTreeSet;

use millrace_records::BatchView;
use millrace_wire::messages::fetch_response::AbortedTransaction;

pub(crate) struct AbortedFilter {
    /// Sorted by first offset, descending.
    upcoming: Vec<AbortedTransaction>,
    /// Producers that are inside an aborted transaction at the current batch.
    producers: BTreeSet<i64>,
}

impl AbortedFilter {
    pub fn new(mut upcoming: Vec<AbortedTransaction>) -> AbortedFilter {
        upcoming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        AbortedFilter { upcoming, producers: BTreeSet::new() }
    }

    /// Must see every batch, in order.
    pub fn skip_if_aborted(&mut self, batch: BatchView<'_>) -> bool {
        while let Some(next) = self.upcoming.pop_if(|next| next.first_offset <= batch.last_offset()) {
            self.producers.insert(next.producer_id.0);
        }
        if batch.is_control() {
            // A commit or abort marker ends the transaction.
            self.producers.remove(&batch.producer_id());
        }
        batch.is_transactional() && self.producers.contains(&batch.producer_id())
    }
}
