//! Converts between records and batches, with the codec of `millrace-records`.

use bytes::Bytes;
pub use millrace_records::OwnedRecord as Record;
use millrace_records::{Batch, BatchBuilder, Batches, Compression, HEADER_LEN};

use crate::error::Error;

/// The largest size that the length field of an uncompressed batch can express.
const MAX_DECOMPRESSED_BYTES: u64 = i32::MAX as u64;

/// A record that does not keep the rest of its response in memory.
pub fn copied(record: &Record) -> Record {
    let headers = record.headers.iter().map(|(name, value)| (Bytes::copy_from_slice(name), copied_field(value)));
    Record { key: copied_field(&record.key), value: copied_field(&record.value), headers: headers.collect(), ..*record }
}

fn copied_field(field: &Option<Bytes>) -> Option<Bytes> {
    field.as_deref().map(Bytes::copy_from_slice)
}

/// Approximate bytes that a record takes in an uncompressed batch.
pub fn estimated_size(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + length(value) + 10).sum();
    20 + length(&record.key) + length(&record.value) + headers
}

/// Encodes at least one record as a batch; the leader assigns the offsets. `producer` is the producer id, epoch and
/// base sequence of an idempotent producer (KIP-98).
pub fn encode_batch(
    records: &[Record],
    compression: Compression,
    producer: Option<(i64, i16, i32)>,
) -> Result<Bytes, Error> {
    let mut builder = BatchBuilder::with_capacity(HEADER_LEN + records.iter().map(estimated_size).sum::<usize>());
    if let Some((id, epoch, sequence)) = producer {
        builder = builder.producer(id, epoch, sequence);
    }
    for record in records {
        builder.append_with_headers(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
    }
    let batch = builder.finish_compressed(compression);
    Ok(batch.map_err(|error| Error::InvalidMessage(format!("failed to compress a batch: {error}")))?.freeze())
}

/// Decodes the records from offset `from` on. Skips control batches and a partial trailing batch.
pub fn decode_records(bytes: Bytes, from: i64) -> Result<Vec<Record>, Error> {
    decode_filtered(bytes, from, |_| true)
}

/// As [`decode_records`], for the batches that `keep` accepts. It sees every batch, control batches included.
pub(crate) fn decode_filtered(
    bytes: Bytes,
    from: i64,
    mut keep: impl FnMut(&Batch) -> bool,
) -> Result<Vec<Record>, Error> {
    let mut records = Vec::new();
    for batch in Batches::new(bytes) {
        let batch = batch.map_err(|error| Error::CorruptBatch(error.to_string()))?;
        if keep(&batch) && !batch.view().is_control() {
            let all = batch.records(MAX_DECOMPRESSED_BYTES).map_err(|error| Error::CorruptBatch(error.to_string()))?;
            records.extend(all.into_iter().filter(|record| record.offset >= from));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip_with_every_codec() {
        let headers = vec![("a".into(), Some("1".into())), ("a".into(), None), ("b".into(), Some("".into()))];
        let records = [
            Record { offset: 0, timestamp: 1000, key: Some("k".into()), value: Some("v".repeat(500).into()), headers },
            Record { offset: 1, timestamp: 900, key: None, value: None, headers: Vec::new() },
        ];
        for codec in Compression::ALL {
            let batch = encode_batch(&records, codec, None).unwrap();
            // A Fetch response may end inside a batch.
            let fetched = Bytes::from([&batch[..], &batch[..batch.len() - 1]].concat());
            assert_eq!(decode_records(fetched.clone(), 0).unwrap(), records, "{codec:?}");
            assert_eq!(decode_records(fetched, 1).unwrap(), records[1..], "{codec:?}");
        }
    }

    #[test]
    fn a_corrupt_batch_is_rejected() {
        let mut bytes = encode_batch(&[Record::default()], Compression::None, None).unwrap().to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        assert!(decode_records(bytes.into(), 0).unwrap_err().to_string().contains("checksum"));
    }
}
