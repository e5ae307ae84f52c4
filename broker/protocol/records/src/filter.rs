//! Removes records from a batch, for compaction (`MemoryRecords.filterTo`).

use std::borrow::Cow;

use bytes::{BufMut, BytesMut};

use crate::batch::{BatchHeader, BatchView, CODEC_MASK, DELETE_HORIZON_BIT, HEADER_LEN, NO_TIMESTAMP};
use crate::compression::{Compression, decompress, recompress};
use crate::error::DecodeError;
use crate::record::{
    Record, Records, SliceSource, Source, put_varint, put_varlong, read_varint, read_varlong, varlong_len,
};

/// A batch with its records decompressed.
pub struct Unpacked<'a> {
    batch: BatchView<'a>,
    payload: Cow<'a, [u8]>,
}

impl<'a> Unpacked<'a> {
    /// # Errors
    /// The records are corrupt, or decompress to more than `limit` bytes.
    pub fn new(batch: BatchView<'a>, limit: u64) -> Result<Unpacked<'a>, DecodeError> {
        if batch.count() <= 0 {
            return Ok(Unpacked { batch, payload: Cow::Borrowed(&[]) });
        }

        let payload = match batch.codec() {
            0 => Cow::Borrowed(batch.payload()),
            codec => Cow::Owned(decompress(codec, batch.payload(), limit)?),
        };
        Ok(Unpacked { batch, payload })
    }

    pub fn records(&self) -> Records<'_> {
        Records::new(&self.payload, self.batch.count())
    }

    /// Encodes the batch with only the records that `keep` selects by index. Offsets, timestamps, producer and codec
    /// stay the same. `delete_horizon` becomes the base timestamp (KIP-534).
    ///
    /// # Errors
    /// A record is malformed, or compression failed.
    pub fn retain(&self, keep: &[bool], delete_horizon: Option<i64>) -> Result<BytesMut, DecodeError> {
        let mut header = BatchHeader { count: 0, ..self.batch.header() };
        if let Some(horizon) = delete_horizon {
            header.attributes |= DELETE_HORIZON_BIT;
            header.base_timestamp = horizon;
        }

        let shift = self.batch.base_timestamp().wrapping_sub(header.base_timestamp);
        let mut out = BytesMut::zeroed(HEADER_LEN);
        let mut max_timestamp = NO_TIMESTAMP;
        let mut records = self.records();

        for keep in keep {
            let start = records.position();
            let record = records.next().ok_or(DecodeError::Truncated)??;
            if *keep {
                copy_record(&mut out, &self.payload[start..records.position()], record, shift)?;
                max_timestamp = max_timestamp.max(self.batch.record_timestamp(record.timestamp_delta));
                header.count += 1;
            }
        }

        if header.count == 0 {
            return Ok(empty(self.batch));
        }

        header.max_timestamp = max_timestamp;
        if self.batch.codec() != 0 {
            let codec = *Compression::ALL.get(usize::from(self.batch.codec())).ok_or(DecodeError::Compression)?;
            let plain = std::mem::replace(&mut out, BytesMut::zeroed(HEADER_LEN));
            let records = &plain[HEADER_LEN..];
            recompress(0, records, records.len() as u64, codec, &mut out, usize::MAX)
                .map_err(|_| DecodeError::Compression)?;
        }

        header.write(&mut out);
        Ok(out)
    }
}

/// The batch without records. It still carries its offsets and its producer's sequence numbers.
pub fn empty(batch: BatchView<'_>) -> BytesMut {
    let attributes = batch.attributes() & !(CODEC_MASK | DELETE_HORIZON_BIT);
    BatchHeader { attributes, count: 0, base_timestamp: NO_TIMESTAMP, ..batch.header() }.encode(&[])
}

/// Copies an encoded record, and adds `shift` to its timestamp delta.
fn copy_record(out: &mut BytesMut, encoded: &[u8], record: Record<'_>, shift: i64) -> Result<(), DecodeError> {
    if shift == 0 {
        out.put_slice(encoded);
        return Ok(());
    }

    let mut source = SliceSource::new(encoded);
    read_varint(&mut source)?;
    let attributes = source.byte()?;
    read_varlong(&mut source)?;

    let delta = record.timestamp_delta.wrapping_add(shift);
    let rest = &encoded[source.position() as usize..];
    put_varint(out, (1 + varlong_len(delta) + rest.len()) as i32);
    out.put_u8(attributes);
    put_varlong(out, delta);
    out.put_slice(rest);
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::{BatchBuilder, Batches};

    proptest! {
        #[test]
        fn retained_records_are_unchanged(
            records in vec((0i64..1 << 50, any::<Option<Vec<u8>>>(), any::<bool>()), 1..20),
            codec in proptest::sample::select(&Compression::ALL[..]),
            horizon in proptest::option::of(0..i64::MAX),
        ) {
            let mut builder = BatchBuilder::new().producer(7, 1, 40);
            for (timestamp, value, _) in &records {
                builder.append_with_headers(*timestamp, Some(b"k"), value.as_deref(), &[("h", Some("v"))]);
            }
            let decode = |bytes: BytesMut| Batches::new(bytes.freeze()).next().unwrap().unwrap();
            let before = decode(builder.finish_compressed(codec).unwrap());
            let keep: Vec<bool> = records.iter().map(|(.., keep)| *keep).collect();
            let after = decode(Unpacked::new(before.view(), 1 << 20).unwrap().retain(&keep, horizon).unwrap());
            let mut expected = before.records(1 << 20).unwrap();
            expected.retain(|record| keep[record.offset as usize]);
            prop_assert_eq!(&after.records(1 << 20).unwrap(), &expected);
            let identity = |view: BatchView<'_>| (view.last_offset(), view.producer_id(), view.last_sequence());
            prop_assert_eq!(identity(after.view()), identity(before.view()));
            if !expected.is_empty() {
                prop_assert_eq!((after.view().codec(), after.view().delete_horizon()), (codec.id(), horizon));
            }
        }
    }
}
