//! The records of a dead-letter topic (KIP-1191).

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use millrace_records::{BatchBuilder, Batches, OwnedRecord, decompression_limit};

use crate::partition::DeadLetters;
use crate::range_map::Span;

/// An upper bound on a batch header and one dead letter, without its key, its value and the group id.
const LETTER_BYTES: usize = 700;

/// The share partition that dead letters come from.
#[derive(Debug, Clone)]
pub struct Source {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    /// Whether a dead letter has the key and value of its record.
    pub copy_records: bool,
}

/// Builds one batch of at most `max_bytes` for the first of `pending`. `log` is a read from the first pending offset.
/// Also returns the offsets that are dealt with, which include those without a record, such as transaction markers.
pub fn build(
    source: &Source,
    pending: &[DeadLetters],
    log: &[Bytes],
    max_bytes: usize,
    now_ms: i64,
) -> (Option<BytesMut>, Vec<DeadLetters>) {
    let mut out = BatchBuilder::new();
    let mut end = 0;
    'log: for batch in log.iter().flat_map(|bytes| Batches::new(bytes.clone())).map_while(Result::ok) {
        let view = batch.view();
        let last = batch.view().last_offset();
        let from = pending.partition_point(|letters| letters.last < view.base_offset());
        let overlapping = pending[from..].iter().take_while(|letters| letters.first <= last);
        if !view.is_control() && overlapping.clone().next().is_some() {
            // A batch that cannot be decoded may be why consumers failed. Its dead letters have only headers.
            let records = batch.records(decompression_limit(view.payload().len(), max_bytes)).ok();
            let causes = overlapping.flat_map(|letters| {
                let offsets = letters.first.max(view.base_offset())..=letters.last.min(last);
                offsets.map(|offset| (offset, letters.value))
            });
            for (offset, cause) in causes {
                let found =
                    records.as_ref().map(|all| all.binary_search_by_key(&offset, |r| r.offset).map(|at| &all[at]));
                let Ok(record) = found.transpose() else { continue };
                let (delivery_count, was_rejected) = cause;
                let letter = Letter { offset, delivery_count, was_rejected, record };
                if !append(&mut out, source, letter, max_bytes, now_ms) {
                    end = offset;
                    break 'log;
                }
            }
        }

        end = last + 1;
    }

    let covered = pending
        .iter()
        .take_while(|letters| letters.first < end)
        .map(|all| Span { last: all.last.min(end - 1), ..*all });
    let batch = if out.is_empty() { None } else { Some(out.finish()) };
    (batch, covered.collect())
}

struct Letter<'a> {
    offset: i64,
    delivery_count: i16,
    was_rejected: bool,
    record: Option<&'a OwnedRecord>,
}

/// Returns false if the batch is full. A record that no batch could hold is not copied.
fn append(out: &mut BatchBuilder, source: &Source, letter: Letter<'_>, max_bytes: usize, now_ms: i64) -> bool {
    let Letter { offset, delivery_count, was_rejected, record } = letter;
    let fixed_bytes = LETTER_BYTES + source.group.len();
    let record = record.filter(|record| source.copy_records && fixed_bytes + payload_bytes(record) <= max_bytes);
    if !out.is_empty() && out.len() + fixed_bytes + record.map_or(0, payload_bytes) > max_bytes {
        return false;
    }

    // Kafka's texts, which consumers of the topic compare.
    let message =
        if was_rejected { "Offset rejected by client." } else { "Offset delivery count exceeded the threshold." };
    let partition = source.partition.to_string();
    let offset = offset.to_string();
    let count = delivery_count.to_string();

    let headers = [
        ("__dlq.errors.topic", Some(&*source.topic)),
        ("__dlq.errors.partition", Some(&partition)),
        ("__dlq.errors.offset", Some(&offset)),
        ("__dlq.errors.group", Some(&source.group)),
        ("__dlq.errors.delivery.count", Some(&count)),
        ("__dlq.errors.message", Some(message)),
    ];

    let key = record.and_then(|record| record.key.as_deref());
    let value = record.and_then(|record| record.value.as_deref());
    out.append_with_headers(now_ms, key, value, &headers);
    true
}

fn payload_bytes(record: &OwnedRecord) -> usize {
    record.key.iter().chain(&record.value).map(Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_batch_ends_early_and_an_oversized_record_is_not_copied() {
        let mut log = BatchBuilder::new();
        for len in [10, 10, 5_000, 900, 900] {
            log.append(0, Some(b"k"), Some(&vec![7; len]));
        }
        let source = Source { group: "g".into(), topic: "t".into(), partition: 3, copy_records: true };
        let pending = [Span { first: 1, last: 9, value: (2, true) }];
        let (batch, covered) = build(&source, &pending, &[log.finish().freeze()], 2_500, 0);
        assert_eq!(covered, [Span { last: 3, ..pending[0] }]);
        let letters = Batches::new(batch.unwrap().freeze()).next().unwrap().unwrap().records(1 << 20).unwrap();
        let sizes = Vec::from_iter(letters.iter().map(|letter| letter.value.as_ref().map(Bytes::len)));
        assert_eq!(sizes, [Some(10), None, Some(900)]);
        let headers = Vec::from_iter(letters[1].headers.iter().map(|(_, value)| value.clone().unwrap()));
        assert_eq!(headers, ["t", "3", "2", "g", "2", "Offset rejected by client."]);
    }
}
