//! Decodes stored batches into the records and markers that a state machine replays.

use std::error::Error;

use bytes::Bytes;
use millrace_records::{Batches, Marker, OwnedRecord, decompression_limit};

use crate::state_machine::ReplayRecord;

pub enum Entry {
    /// Precedes the entries of each batch.
    LeaderEpoch(i32),
    Record(ReplayRecord),
    Marker(Marker),
}

/// Calls `each` with every entry of `bytes` and its offset, and returns the offset after the last batch. Skips control
/// records that are not transaction markers.
pub fn decode(bytes: Bytes, mut each: impl FnMut(i64, Entry)) -> Result<Option<i64>, Box<dyn Error + Send + Sync>> {
    let mut batches = Batches::new(bytes);
    let mut next_offset = None;
    for batch in &mut batches {
        let batch = batch?;
        let view = batch.view();
        each(view.last_offset(), Entry::LeaderEpoch(view.leader_epoch()));

        let transactional_producer = view.is_transactional().then(|| (view.producer_id(), view.producer_epoch()));
        if let Some(marker) = Marker::read(view) {
            each(view.base_offset(), Entry::Marker(marker));
        } else if !view.is_control() {
            for OwnedRecord { offset, key, value, .. } in batch.records(decompression_limit(view.payload().len(), 0))? {
                each(offset, Entry::Record(ReplayRecord { offset, key, value, transactional_producer }));
            }
        }
        next_offset = Some(view.last_offset().saturating_add(1));
    }

    if batches.remaining() > 0 { Err("the last batch is truncated".into()) } else { Ok(next_offset) }
}

#[cfg(test)]
mod tests {
    use millrace_records::{BatchBuilder, BatchHeader, Compression};
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn built_batches_round_trip(
            records in vec((vec(any::<u8>(), 0..40), option::of(vec(any::<u8>(), 0..300)), 0i64..100_000), 1..30),
            // The log compresses batches if the topic's `compression.type` was changed.
            codec in proptest::sample::select(
                &[Compression::None, Compression::Gzip(-1), Compression::Snappy, Compression::Lz4(9), Compression::Zstd(3)][..]
            ),
        ) {
            let mut builder = BatchBuilder::new();
            let mut expected = Vec::new();
            for ((key, value, timestamp), offset) in records.into_iter().zip(0..) {
                builder.append(timestamp, Some(&key), value.as_deref());
                let (key, value) = (Some(key.into()), value.map(Bytes::from));
                expected.push(ReplayRecord { offset, key, value, transactional_producer: None });
            }
            let bytes = builder.finish_compressed(codec).unwrap().freeze();
            prop_assert!(decode(bytes.slice(..bytes.len() - 1), |_, _| ()).is_err());
            let mut decoded = Vec::new();
            let next = decode(bytes, |_, entry| if let Entry::Record(record) = entry { decoded.push(record) });
            prop_assert_eq!(next.unwrap(), Some(expected.len() as i64));
            prop_assert_eq!(decoded, expected);
        }

        #[test]
        fn corrupt_batches_do_not_panic(
            payload in vec(any::<u8>(), 0..140), len in 1usize..400, attributes: i16, count: i32
        ) {
            let mut bytes = BatchHeader { attributes, count, ..BatchHeader::new(1, 0) }.encode(&payload);
            bytes.truncate(len);
            let _ = decode(bytes.freeze(), |_, _| ());
        }
    }
}
