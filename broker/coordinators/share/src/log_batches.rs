//! What a share partition needs to know about the batches of a read. Only their headers are examined.

use bytes::Bytes;
use millrace_records::BatchView;

/// The offsets of one record batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    pub first: i64,
    pub last: i64,
    /// The batch has data of an aborted transaction, which must not be delivered.
    pub is_aborted: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
}

/// One entry per batch; `None` if a header is truncated.
pub fn log_batches(batches: &[Bytes], mut aborted: Vec<AbortedTxn>) -> Option<Vec<LogBatch>> {
    aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.marker_offset));
    batches.iter().map(|bytes| BatchView::new(bytes).map(|view| describe(view, &aborted))).collect()
}

/// `aborted` must be sorted by producer id and marker offset.
fn describe(view: BatchView<'_>, aborted: &[AbortedTxn]) -> LogBatch {
    let producer_id = view.producer_id();
    let first = view.base_offset();
    let next = aborted.get(aborted.partition_point(|txn| (txn.producer_id, txn.marker_offset) < (producer_id, first)));
    let in_aborted_txn = next.is_some_and(|txn| txn.producer_id == producer_id && txn.first_offset <= first);
    // As in Kafka, markers are delivered, and the client acknowledges them as gaps.
    LogBatch {
        first,
        last: view.last_offset(),
        is_aborted: in_aborted_txn && view.is_transactional() && !view.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use millrace_records::BatchBuilder;

    use super::*;

    #[test]
    fn only_the_aborted_transaction_of_a_producer_is_marked() {
        let batch = |offset: i64, producer| {
            let mut batch = BatchBuilder::new().producer(producer, 0, 0).transactional();
            batch.append(0, None, None);
            let mut bytes = batch.finish();
            bytes[..8].copy_from_slice(&offset.to_be_bytes());
            bytes.freeze()
        };
        let aborted = vec![AbortedTxn { producer_id: 7, first_offset: 2, marker_offset: 5 }];
        let batches = log_batches(&[batch(0, 7), batch(2, 7), batch(3, 8), batch(4, 7), batch(6, 7)], aborted).unwrap();
        assert_eq!(Vec::from_iter(batches.iter().filter(|b| b.is_aborted).map(|b| b.first)), [2, 4]);
    }
}
