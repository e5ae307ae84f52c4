//! Splits fetched bytes into batches and decodes their records without copying keys or values.

use bytes::Bytes;

use crate::batch::{BatchView, MAGIC_V2};
use crate::compression::decompress;
use crate::error::{BatchError, DecodeError};
use crate::page::{PageLimits, decompress_window};
use crate::record::{Headers, MAX_RECORD_OVERHEAD, Record, Records};

/// A record with absolute offset and timestamp. Its fields share the buffer that it was decoded from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnedRecord {
    pub offset: i64,
    /// ms since 1970.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
    /// A key may repeat.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// Consecutive records of one batch.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub records: Vec<OwnedRecord>,
    /// Whether the batch has further records. The page then has at least one.
    pub is_partial: bool,
}

/// Iterates over consecutive batches, control batches included, and checks magic and CRC of each.
///
/// Ends after the first error. A partial trailing batch, which a Fetch response may have, is not an error: it stays
/// in [`Batches::remaining`].
#[derive(Debug, Clone)]
pub struct Batches {
    bytes: Bytes,
}

impl Batches {
    pub fn new(bytes: Bytes) -> Batches {
        Batches { bytes }
    }

    /// Bytes not yet consumed. Once the iterator has ended without an error, the size of the partial trailing batch.
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;
    fn next(&mut self) -> Option<Self::Item> {
        let view = BatchView::new(&self.bytes)?;
        let batch = match view.size() {
            Some(size) if size > self.bytes.len() => return None,
            _ if view.magic() != MAGIC_V2 => Err(BatchError::Magic(view.magic())),
            None => Err(BatchError::Length(view.length_field())),
            Some(size) => Batch::checked(self.bytes.split_to(size)),
        };
        if batch.is_err() {
            self.bytes.clear();
        }
        Some(batch)
    }
}

/// One whole batch with a valid CRC.
#[derive(Debug, Clone)]
pub struct Batch {
    bytes: Bytes,
}

impl Batch {
    fn checked(bytes: Bytes) -> Result<Batch, BatchError> {
        let batch = Batch { bytes };
        let view = batch.view();
        if view.crc_matches() { Ok(batch) } else { Err(BatchError::Checksum { base_offset: view.base_offset() }) }
    }

    /// The header: offsets, producer, control and transactional flags.
    pub fn view(&self) -> BatchView<'_> {
        BatchView { bytes: &self.bytes }
    }

    /// Decodes all records; for a control batch, the transaction marker.
    ///
    /// # Errors
    /// A record is malformed, or the records decompress to more than `limit` bytes.
    pub fn records(&self, limit: u64) -> Result<Vec<OwnedRecord>, DecodeError> {
        let view = self.view();
        // Compaction leaves empty batches, whose payload is not valid in any codec.
        if view.count() <= 0 {
            return Ok(Vec::new());
        }

        let payload = match view.codec() {
            0 => self.bytes.slice_ref(view.payload()),
            codec => decompress(codec, view.payload(), limit)?.into(),
        };

        let mut records = Records::new(&payload, view.count());
        // The count is untrusted, so the payload bounds the reservation.
        let mut out = Vec::with_capacity((view.count() as usize).min(payload.len() / MAX_RECORD_OVERHEAD));
        while let Some((record, headers)) = records.next_with_headers().transpose()? {
            out.push(self.owned(&payload, record, headers));
        }
        Ok(out)
    }

    /// Decodes records from offset `from` on, in bounded memory.
    ///
    /// # Errors
    /// A record is malformed, or the first one exceeds `limits.record_bytes`.
    pub fn page(&self, from: i64, limits: PageLimits) -> Result<Page, DecodeError> {
        let view = self.view();
        let mut page = Page::default();
        if view.count() <= 0 {
            return Ok(page);
        }

        let first_delta = from.saturating_sub(view.base_offset());
        let (payload, count) = match view.codec() {
            0 => (self.bytes.slice_ref(view.payload()), view.count()),
            codec => {
                let window = decompress_window(codec, view.payload(), view.count(), first_delta, limits)?;
                page.is_partial = window.is_partial;
                (window.bytes.into(), window.count)
            }
        };

        // Empty records and headers take many times their encoded size once they are decoded.
        let mut records = Records::new(&payload, count);
        let mut overhead = 0;
        while let Some((record, headers)) = records.next_with_headers().transpose()? {
            if i64::from(record.offset_delta) < first_delta {
                continue;
            }

            let own = size_of::<OwnedRecord>() + headers.remaining() * size_of::<(Bytes, Option<Bytes>)>();
            if !page.records.is_empty() && (overhead >= limits.bytes || own > limits.record_bytes) {
                page.is_partial = true;
                break;
            } else if own > limits.record_bytes {
                return Err(DecodeError::LimitExceeded);
            }

            overhead += own;
            page.records.push(self.owned(&payload, record, headers));
        }

        Ok(page)
    }

    fn owned(&self, payload: &Bytes, record: Record<'_>, headers: Headers<'_>) -> OwnedRecord {
        let share = |bytes: &[u8]| payload.slice_ref(bytes);
        OwnedRecord {
            offset: self.view().base_offset().wrapping_add(i64::from(record.offset_delta)),
            timestamp: self.view().record_timestamp(record.timestamp_delta),
            key: record.key.map(share),
            value: record.value.map(share),
            headers: headers.map(|(key, value)| (share(key), value.map(share))).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchHeader, set_max_timestamp, set_offset_and_epoch};
    use crate::builder::BatchBuilder;
    use crate::compression::Compression;

    fn build(records: &[OwnedRecord], compression: Compression) -> BytesMut {
        let mut builder = BatchBuilder::new();
        for r in records {
            builder.append_with_headers(r.timestamp, r.key.as_deref(), r.value.as_deref(), &r.headers);
        }
        builder.finish_compressed(compression).unwrap()
    }

    fn first(bytes: BytesMut) -> Result<Batch, BatchError> {
        Batches::new(bytes.freeze()).next().unwrap()
    }

    fn record() -> impl Strategy<Value = OwnedRecord> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..150).prop_map(Bytes::from);
        let nullable = || prop::option::of(bytes());
        (any::<i64>(), nullable(), nullable(), prop::collection::vec((bytes(), nullable()), 0..3))
            .prop_map(|(timestamp, key, value, headers)| OwnedRecord { offset: 0, timestamp, key, value, headers })
    }

    proptest! {
        #[test]
        fn records_round_trip(mut records in prop::collection::vec(record(), 1..10), codec in 0usize..5) {
            records.iter_mut().zip(100..).for_each(|(record, offset)| record.offset = offset);
            let mut bytes = build(&records, Compression::ALL[codec]);
            set_offset_and_epoch(&mut bytes, 100, 0);
            let batch = first(bytes).unwrap();
            prop_assert_eq!(batch.view().last_offset(), 99 + records.len() as i64);
            prop_assert_eq!(&batch.records(u64::MAX).unwrap(), &records);
            for bytes in [0, 300, usize::MAX] {
                let (limits, mut paged) = (PageLimits { bytes, record_bytes: 1 << 20 }, Vec::new());
                loop {
                    let page = batch.page(100 + paged.len() as i64, limits).unwrap();
                    prop_assert!(bytes > 0 || page.records.len() == 1);
                    paged.extend(page.records);
                    if !page.is_partial {
                        break;
                    }
                }
                prop_assert_eq!(&paged, &records);
            }
        }

        #[test]
        fn arbitrary_payloads_never_panic(payload in prop::collection::vec(any::<u8>(), 0..200), count: i32, attributes in 0i16..8) {
            let header = BatchHeader { attributes, count, ..BatchHeader::new(1, 0) };
            let batch = first(header.encode(&payload)).unwrap();
            let _ = (batch.records(1 << 20), batch.page(1, PageLimits { bytes: 100, record_bytes: 1000 }));
        }
    }

    #[test]
    fn a_page_ends_before_a_record_over_the_limit_which_can_be_skipped() {
        let limits = PageLimits { bytes: 1 << 20, record_bytes: 1000 };
        let large = OwnedRecord { value: Some(vec![0; 1001].into()), ..OwnedRecord::default() };
        let many_headers = OwnedRecord { headers: vec![(Bytes::new(), None); 100], ..OwnedRecord::default() };
        for record in [large, many_headers] {
            let records = [OwnedRecord::default(), record, OwnedRecord::default()];
            let batch = first(build(&records, Compression::Snappy)).unwrap();
            let page = |from| batch.page(from, limits).map(|page| (page.records.len(), page.is_partial));
            assert_eq!([0, 1, 2].map(page), [Ok((1, true)), Err(DecodeError::LimitExceeded), Ok((1, false))]);
        }
    }

    #[test]
    fn a_partial_trailing_batch_is_left_over() {
        let one = build(&[OwnedRecord::default()], Compression::None);
        for len in 0..one.len() {
            let mut batches = Batches::new([&one[..], &one[..len]].concat().into());
            assert!(batches.next().unwrap().is_ok() && batches.next().is_none());
            assert_eq!(batches.remaining(), len);
        }
    }

    #[test]
    fn corrupt_headers_are_errors() {
        let corrupt = |at: usize, byte: u8| {
            let mut bytes = build(&[OwnedRecord::default()], Compression::None);
            bytes[at] = byte;
            first(bytes).unwrap_err()
        };
        assert_eq!(corrupt(11, 3), BatchError::Length(3));
        assert_eq!(corrupt(16, 1), BatchError::Magic(1));
        assert_eq!(corrupt(61, 0), BatchError::Checksum { base_offset: 0 });
    }

    #[test]
    fn log_append_time_overrides_record_timestamps() {
        let mut bytes = build(&[OwnedRecord::default()], Compression::None);
        set_max_timestamp(&mut bytes, true, 77);
        assert_eq!(first(bytes).unwrap().records(0).unwrap()[0].timestamp, 77);
    }

    #[test]
    fn an_empty_compressed_control_batch_has_no_records() {
        let batch = first(BatchHeader { attributes: 0x21, ..BatchHeader::new(0, 0) }.encode(&[])).unwrap();
        assert!(batch.view().is_control());
        assert_eq!(batch.records(0), Ok(Vec::new()));
    }
}
