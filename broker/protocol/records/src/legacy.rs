//! Converts the message formats 0 and 1, which Kafka before 4.0 may still store, to batches with the same offsets.
//!
//! ```text
//! entry = offset:i64 size:i32 crc32:u32 magic:i8 attributes:i8 [timestamp:i64, in format 1] key:bytes value:bytes
//! ```
//! A compressed entry has further entries as its value, and the offset of the last one. Their own offsets are absolute
//! in format 0, and relative in format 1. Kafka: `AbstractLegacyRecordBatch.java`.

use std::borrow::Cow;

use bytes::{Buf, BytesMut};

use crate::batch::{
    BatchHeader, CODEC_MASK, HEADER_LEN_UP_TO_MAGIC, LOG_APPEND_TIME_BIT, LOG_OVERHEAD, MAGIC_V2, MIN_LENGTH_FIELD,
    NO_TIMESTAMP,
};
use crate::compression::{Compression, compress, decompress, decompression_limit};
use crate::error::DecodeError;
use crate::record::{Record, put_record};

/// Uncompressed messages share a batch until it has this size.
const BATCH_BYTES: usize = 64 << 10;
/// The start of an LZ4 frame as Kafka writes it. In format 0 the header checksum that follows is wrong (KIP-57).
const LZ4_HEADER: [u8; 6] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40];
const LZ4_HEADER_CHECKSUM: u8 = 0x82;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LegacyError {
    #[error("the checksum of the message at offset {0} is wrong")]
    Checksum(i64),
    #[error("message format {0} is unknown")]
    Magic(u8),
    #[error("the offsets of a compressed message are out of order")]
    Offsets,
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// The whole entries of any format at the start of `bytes`.
pub fn entries(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = bytes.get(8..)?.try_get_i32().ok().filter(|length| *length >= MIN_LENGTH_FIELD)?;
        bytes.split_off(..LOG_OVERHEAD + length as usize)
    })
}

fn is_legacy(entry: &[u8]) -> bool {
    entry[HEADER_LEN_UP_TO_MAGIC - 1] != MAGIC_V2 as u8
}

/// Returns the whole entries of a Fetch response as batches of format 2. Copies nothing if all have that format.
pub fn up_convert(mut records: BytesMut) -> Result<BytesMut, LegacyError> {
    if !entries(&records).any(is_legacy) {
        records.truncate(entries(&records).map(<[u8]>::len).sum());
        return Ok(records);
    }

    let mut converter = Converter { out: BytesMut::with_capacity(records.len()), open: None, payload: Vec::new() };
    for entry in entries(&records) {
        converter.add_entry(entry)?;
    }
    converter.close_batch(Compression::None)?;
    Ok(converter.out)
}

#[derive(Clone, Copy)]
struct Message<'a> {
    offset: i64,
    magic: u8,
    attributes: i16,
    timestamp: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    fn parse(mut entry: &'a [u8]) -> Result<Message<'a>, LegacyError> {
        // `entries` has checked that the fields up to the attributes are there.
        let offset = entry.get_i64();
        entry.advance(4);
        if entry.get_u32() != crc_fast::crc32_iso_hdlc(entry) {
            return Err(LegacyError::Checksum(offset));
        }

        let magic = entry.get_u8();
        let attributes = i16::from(entry.get_u8());
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            1 => entry.try_get_i64().map_err(|_| DecodeError::Truncated)?,
            _ => return Err(LegacyError::Magic(magic)),
        };

        let key = nullable(&mut entry)?;
        let value = nullable(&mut entry)?;
        Ok(Message { offset, magic, attributes, timestamp, key, value })
    }

    fn timestamp_type(&self) -> i16 {
        if self.magic == 0 { 0 } else { self.attributes & LOG_APPEND_TIME_BIT }
    }

    fn decompress(&self, compression: Compression) -> Result<Vec<u8>, DecodeError> {
        let mut value = Cow::Borrowed(self.value.unwrap_or_default());
        if self.magic == 0
            && matches!(compression, Compression::Lz4(_))
            && value.starts_with(&LZ4_HEADER)
            && let Some(checksum) = value.to_mut().get_mut(LZ4_HEADER.len())
        {
            *checksum = LZ4_HEADER_CHECKSUM;
        }

        decompress(compression.id(), &value, decompression_limit(value.len(), 0))
    }
}

fn nullable<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, DecodeError> {
    match usize::try_from(bytes.try_get_i32().map_err(|_| DecodeError::Truncated)?) {
        Ok(length) => bytes.split_off(..length).map(Some).ok_or(DecodeError::Truncated),
        Err(_) => Ok(None),
    }
}

struct Converter {
    out: BytesMut,
    /// The batch whose records are in `payload`.
    open: Option<BatchHeader>,
    payload: Vec<u8>,
}

impl Converter {
    fn add_entry(&mut self, entry: &[u8]) -> Result<(), LegacyError> {
        if !is_legacy(entry) {
            self.close_batch(Compression::None)?;
            self.out.extend_from_slice(entry);
            return Ok(());
        }

        let message = Message::parse(entry)?;
        let compression = match message.attributes & CODEC_MASK {
            0 => Compression::None,
            1 => Compression::Gzip(-1),
            2 => Compression::Snappy,
            3 => Compression::Lz4(1),
            _ => return Err(DecodeError::Compression.into()),
        };

        if compression != Compression::None {
            self.close_batch(Compression::None)?;
            self.add_inner_messages(message, compression)?;
            return self.close_batch(compression);
        }

        if self.open.is_some_and(|open| !can_follow(&open, message)) || self.payload.len() >= BATCH_BYTES {
            self.close_batch(Compression::None)?;
        }
        self.add_message(message)
    }

    fn add_inner_messages(&mut self, wrapper: Message<'_>, compression: Compression) -> Result<(), LegacyError> {
        let inner = wrapper.decompress(compression)?;
        if entries(&inner).map(<[u8]>::len).sum::<usize>() != inner.len() {
            return Err(DecodeError::Truncated.into());
        }

        let last = Message::parse(entries(&inner).last().ok_or(DecodeError::Truncated)?)?;
        let base = if wrapper.magic == 0 { 0 } else { wrapper.offset.wrapping_sub(last.offset) };

        for entry in entries(&inner) {
            let message = Message::parse(entry)?;
            let timestamp = if wrapper.timestamp_type() == 0 { message.timestamp } else { wrapper.timestamp };
            let offset = base.wrapping_add(message.offset);
            self.add_message(Message { offset, timestamp, key: message.key, value: message.value, ..wrapper })?;
        }
        Ok(())
    }

    fn add_message(&mut self, message: Message<'_>) -> Result<(), LegacyError> {
        let header = self.open.get_or_insert(BatchHeader {
            base_offset: message.offset,
            attributes: message.timestamp_type(),
            ..BatchHeader::new(0, message.timestamp)
        });
        let offset_delta = offset_delta(header, message).ok_or(LegacyError::Offsets)?;

        let timestamp_delta = message.timestamp.wrapping_sub(header.base_timestamp);
        let record = Record { timestamp_delta, offset_delta, key: message.key, value: message.value };
        put_record(&mut self.payload, record, &[]);

        header.last_offset_delta = offset_delta;
        header.max_timestamp = header.max_timestamp.max(message.timestamp);
        header.count += 1;
        Ok(())
    }

    fn close_batch(&mut self, compression: Compression) -> Result<(), LegacyError> {
        let Some(mut header) = self.open.take() else { return Ok(()) };
        header.attributes |= i16::from(compression.id());

        let payload = compress(compression, &self.payload).map_err(|_| DecodeError::Compression)?;
        self.out.extend_from_slice(&header.encode(&payload));
        self.payload.clear();
        Ok(())
    }
}

fn offset_delta(batch: &BatchHeader, message: Message<'_>) -> Option<i32> {
    let delta = i32::try_from(message.offset.checked_sub(batch.base_offset)?).ok()?;
    (delta > batch.last_offset_delta).then_some(delta)
}

/// With LogAppendTime, all records of a batch have one timestamp.
fn can_follow(batch: &BatchHeader, message: Message<'_>) -> bool {
    offset_delta(batch, message).is_some()
        && batch.attributes == message.timestamp_type()
        && (batch.attributes == 0 || batch.max_timestamp == message.timestamp)
}
