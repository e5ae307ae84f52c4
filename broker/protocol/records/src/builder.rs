//! Builds a batch record by record.

use std::io;

use bytes::BytesMut;

use crate::batch::{BatchHeader, HEADER_LEN, NO_TIMESTAMP, TRANSACTIONAL_BIT};
use crate::compression::{Compression, recompress};
use crate::record::{Record, encode_record};

/// Builds one batch with offsets from 0; the leader assigns the final ones. Timestamps are in ms since 1970.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    /// Empty, or space for the header followed by the uncompressed records.
    buf: BytesMut,
    header: BatchHeader,
}

impl Default for BatchBuilder {
    fn default() -> BatchBuilder {
        BatchBuilder::new()
    }
}

impl BatchBuilder {
    /// Allocates nothing until the first record.
    pub fn new() -> BatchBuilder {
        BatchBuilder::with_capacity(0)
    }

    /// Reserves `bytes` for the whole uncompressed batch.
    pub fn with_capacity(bytes: usize) -> BatchBuilder {
        BatchBuilder { buf: BytesMut::with_capacity(bytes), header: BatchHeader::new(0, NO_TIMESTAMP) }
    }

    /// Marks the batch as written by an idempotent producer (KIP-98). May be called before or after appending.
    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> BatchBuilder {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Marks the batch as part of its producer's transaction.
    pub fn transactional(mut self) -> BatchBuilder {
        self.header.attributes |= TRANSACTIONAL_BIT;
        self
    }

    pub fn is_empty(&self) -> bool {
        self.header.count == 0
    }

    /// Uncompressed size in bytes, header included; 0 before the first record.
    pub fn len(&self) -> usize {
        self.buf.len()
    }

    /// Records appended so far.
    pub fn count(&self) -> i32 {
        self.header.count
    }

    /// Appends a record without headers. A null value is a tombstone.
    pub fn append(&mut self, timestamp: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.append_with_headers::<&[u8], &[u8]>(timestamp, key, value, &[]);
    }

    /// Appends a record. Headers keep their order, and a key may repeat.
    pub fn append_with_headers<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(K, Option<V>)],
    ) {
        let header = &mut self.header;
        if header.count == 0 {
            self.buf.resize(HEADER_LEN, 0);
            header.base_timestamp = timestamp;
            header.max_timestamp = timestamp;
        }
        let timestamp_delta = timestamp.wrapping_sub(header.base_timestamp);
        encode_record(&mut self.buf, Record { timestamp_delta, offset_delta: header.count, key, value }, headers);
        header.max_timestamp = header.max_timestamp.max(timestamp);
        header.last_offset_delta = header.count;
        header.count += 1;
    }

    /// Returns the uncompressed batch without copying it. Brokers reject a batch without records, so check
    /// [`BatchBuilder::is_empty`] first.
    pub fn finish(mut self) -> BytesMut {
        self.buf.resize(self.buf.len().max(HEADER_LEN), 0);
        self.header.write(&mut self.buf);
        self.buf
    }

    /// As [`BatchBuilder::finish`], with the records compressed.
    ///
    /// # Errors
    /// The compression library failed.
    pub fn finish_compressed(mut self, compression: Compression) -> io::Result<BytesMut> {
        if compression == Compression::None || self.is_empty() {
            return Ok(self.finish());
        }
        let records = &self.buf[HEADER_LEN..];
        let mut out = BytesMut::zeroed(HEADER_LEN);
        recompress(0, records, records.len() as u64, compression, &mut out, usize::MAX)?;
        self.header.attributes |= i16::from(compression.id());
        self.header.write(&mut out);
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;

    #[test]
    fn the_layout_matches_kafka() {
        let mut builder = BatchBuilder::new();
        builder.append(5, Some(b"k"), Some(b"v"));
        builder.append(9, Some(b"k"), None);
        let bytes = builder.producer(7, 1, 40).finish();
        assert_eq!((&bytes[8..]).get_i32() as usize, bytes.len() - 12);
        assert_eq!(&bytes[12..17], &[0xff, 0xff, 0xff, 0xff, 2]);
        assert_eq!((&bytes[17..]).get_u32(), crc32c::crc32c(&bytes[21..]));
        let mut fields = &bytes[21..];
        assert_eq!((fields.get_i16(), fields.get_i32(), fields.get_i64(), fields.get_i64()), (0, 1, 5, 9));
        assert_eq!((fields.get_i64(), fields.get_i16(), fields.get_i32(), fields.get_i32()), (7, 1, 40, 2));
        // Second record: size 7, attributes 0, timestamp +4, offset +1, key length 1, 'k', null value, no headers.
        assert_eq!(&bytes[bytes.len() - 8..], &[14, 0, 8, 2, 2, b'k', 1, 0]);
    }
}
