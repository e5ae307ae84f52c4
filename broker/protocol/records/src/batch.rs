//! The 61-byte header of a record batch (format v2), read and patched in place.
//!
//! ```text
//!  off size field                 off size field
//!    0    8 base offset            27    8 base timestamp
//!    8    4 length after here      35    8 max timestamp
//!   12    4 leader epoch           43    8 producer id
//!   16    1 magic (2)              51    2 producer epoch
//!   17    4 CRC-32C of 21..        53    4 base sequence
//!   21    2 attributes             57    4 record count
//!   23    4 last offset delta      61    … records, compressed or not
//! ```
//!
//! The CRC excludes base offset and leader epoch, so the leader assigns them without recomputing it.

use bytes::{BufMut, BytesMut};

pub const HEADER_LEN: usize = 61;
/// Bytes of base offset and length field, which the length field does not count.
pub const LOG_OVERHEAD: usize = 12;
/// Bytes up to and including the magic byte: the minimum that identifies the format.
pub const HEADER_LEN_UP_TO_MAGIC: usize = 17;
/// Smallest value of the length field that any format allows (Kafka: `LegacyRecord.RECORD_OVERHEAD_V0`).
pub const MIN_LENGTH_FIELD: i32 = 14;

/// The only format that is stored.
pub const MAGIC_V2: i8 = 2;

pub const NO_TIMESTAMP: i64 = -1;
pub const NO_PRODUCER_ID: i64 = -1;
pub const NO_PRODUCER_EPOCH: i16 = -1;
pub const NO_SEQUENCE: i32 = -1;
pub const NO_LEADER_EPOCH: i32 = -1;

const AT_LENGTH: usize = 8;
const AT_EPOCH: usize = 12;
const AT_MAGIC: usize = 16;
const AT_CRC: usize = 17;
const AT_ATTRIBUTES: usize = 21;
const AT_LAST_DELTA: usize = 23;
const AT_BASE_TIMESTAMP: usize = 27;
const AT_MAX_TIMESTAMP: usize = 35;
const AT_PRODUCER_ID: usize = 43;
const AT_PRODUCER_EPOCH: usize = 51;
const AT_BASE_SEQUENCE: usize = 53;
const AT_COUNT: usize = 57;

pub(crate) const CODEC_MASK: i16 = 0x07;
pub(crate) const LOG_APPEND_TIME_BIT: i16 = 0x08;
pub(crate) const TRANSACTIONAL_BIT: i16 = 0x10;
pub(crate) const CONTROL_BIT: i16 = 0x20;
pub(crate) const DELETE_HORIZON_BIT: i16 = 0x40;

/// A borrowed batch of at least [`HEADER_LEN`] bytes, with accessors for its header.
#[derive(Clone, Copy)]
pub struct BatchView<'a> {
    pub(crate) bytes: &'a [u8],
}

impl<'a> BatchView<'a> {
    /// `None` if `bytes` is shorter than a header. Checks nothing else.
    pub fn new(bytes: &'a [u8]) -> Option<BatchView<'a>> {
        (bytes.len() >= HEADER_LEN).then_some(BatchView { bytes })
    }

    fn array<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut out = [0; N];
        out.copy_from_slice(&self.bytes[at..at + N]);
        out
    }
    fn i16(&self, at: usize) -> i16 {
        i16::from_be_bytes(self.array(at))
    }
    fn i32(&self, at: usize) -> i32 {
        i32::from_be_bytes(self.array(at))
    }
    fn i64(&self, at: usize) -> i64 {
        i64::from_be_bytes(self.array(at))
    }

    pub fn base_offset(&self) -> i64 {
        self.i64(0)
    }
    /// Bytes that follow the length field.
    pub fn length_field(&self) -> i32 {
        self.i32(AT_LENGTH)
    }
    /// Size of the whole batch in bytes according to its length field; `None` if that is less than a header.
    pub fn size(&self) -> Option<usize> {
        let size = usize::try_from(self.length_field()).ok()? + LOG_OVERHEAD;
        (size >= HEADER_LEN).then_some(size)
    }
    pub fn leader_epoch(&self) -> i32 {
        self.i32(AT_EPOCH)
    }
    pub fn magic(&self) -> i8 {
        self.bytes[AT_MAGIC] as i8
    }
    pub fn crc(&self) -> u32 {
        u32::from_be_bytes(self.array(AT_CRC))
    }
    pub fn attributes(&self) -> i16 {
        self.i16(AT_ATTRIBUTES)
    }
    /// Compression codec id, 0–7.
    pub fn codec(&self) -> u8 {
        (self.attributes() & CODEC_MASK) as u8
    }
    pub fn is_log_append_time(&self) -> bool {
        self.attributes() & LOG_APPEND_TIME_BIT != 0
    }
    pub fn is_transactional(&self) -> bool {
        self.attributes() & TRANSACTIONAL_BIT != 0
    }
    pub fn is_control(&self) -> bool {
        self.attributes() & CONTROL_BIT != 0
    }
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes() & DELETE_HORIZON_BIT != 0
    }
    /// When compaction may remove the batch's tombstones or transaction marker, in ms since 1970 (KIP-534).
    pub fn delete_horizon(&self) -> Option<i64> {
        self.has_delete_horizon().then(|| self.base_timestamp())
    }
    pub fn last_offset_delta(&self) -> i32 {
        self.i32(AT_LAST_DELTA)
    }
    pub fn last_offset(&self) -> i64 {
        self.base_offset().wrapping_add(i64::from(self.last_offset_delta()))
    }
    pub fn base_timestamp(&self) -> i64 {
        self.i64(AT_BASE_TIMESTAMP)
    }
    pub fn max_timestamp(&self) -> i64 {
        self.i64(AT_MAX_TIMESTAMP)
    }
    /// Timestamp of the record with this delta, in ms since 1970. With LogAppendTime all records share the batch's.
    #[inline]
    pub fn record_timestamp(&self, delta: i64) -> i64 {
        if self.is_log_append_time() { self.max_timestamp() } else { self.base_timestamp().wrapping_add(delta) }
    }
    pub fn producer_id(&self) -> i64 {
        self.i64(AT_PRODUCER_ID)
    }
    pub fn has_producer_id(&self) -> bool {
        self.producer_id() > NO_PRODUCER_ID
    }
    pub fn producer_epoch(&self) -> i16 {
        self.i16(AT_PRODUCER_EPOCH)
    }
    pub fn base_sequence(&self) -> i32 {
        self.i32(AT_BASE_SEQUENCE)
    }
    /// Sequence number of the last record, wrapping from 2³¹−1 to 0; −1 without sequence numbers.
    pub fn last_sequence(&self) -> i32 {
        match self.base_sequence() {
            NO_SEQUENCE => NO_SEQUENCE,
            base => increment_sequence(base, self.last_offset_delta()),
        }
    }
    pub fn count(&self) -> i32 {
        self.i32(AT_COUNT)
    }
    /// The records after the header, possibly compressed.
    pub fn payload(&self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..]
    }
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }
    pub fn header(&self) -> BatchHeader {
        BatchHeader {
            base_offset: self.base_offset(),
            leader_epoch: self.leader_epoch(),
            attributes: self.attributes(),
            last_offset_delta: self.last_offset_delta(),
            base_timestamp: self.base_timestamp(),
            max_timestamp: self.max_timestamp(),
            producer_id: self.producer_id(),
            producer_epoch: self.producer_epoch(),
            base_sequence: self.base_sequence(),
            count: self.count(),
        }
    }
    pub fn computed_crc(&self) -> u32 {
        crc_fast::crc32_iscsi(&self.bytes[AT_ATTRIBUTES..])
    }
    pub fn crc_matches(&self) -> bool {
        self.crc() == self.computed_crc()
    }
}

/// `sequence + by` in the space 0..=2³¹−1 (Kafka: `DefaultRecordBatch.incrementSequence`).
pub fn increment_sequence(sequence: i32, by: i32) -> i32 {
    (i64::from(sequence) + i64::from(by)).rem_euclid(1 << 31) as i32
}

/// Sets base offset and leader epoch, which the CRC does not cover. Ignores input shorter than a header.
pub fn set_offset_and_epoch(bytes: &mut [u8], base_offset: i64, leader_epoch: i32) {
    if bytes.len() < HEADER_LEN {
        return;
    }
    bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
    bytes[AT_EPOCH..AT_EPOCH + 4].copy_from_slice(&leader_epoch.to_be_bytes());
}

/// Asks the leader to append the batch only in `leader_epoch`, and only if its log ends at `end`. The base offset
/// becomes `end + 1`, so a broker without conditional appends rejects the batch.
pub fn set_condition(bytes: &mut [u8], end: i64, leader_epoch: i32) {
    set_offset_and_epoch(bytes, end + 1, leader_epoch);
}

/// The log end offset from [`set_condition`], if the batch has one.
pub fn expected_end(bytes: &[u8]) -> Option<i64> {
    BatchView::new(bytes).map(|batch| batch.base_offset()).filter(|offset| *offset > 0).map(|offset| offset - 1)
}

/// Sets timestamp type and max timestamp, and updates the CRC if either changed.
pub fn set_max_timestamp(bytes: &mut [u8], log_append_time: bool, max_timestamp: i64) {
    let Some(view) = BatchView::new(bytes) else {
        return;
    };
    if view.is_log_append_time() == log_append_time && view.max_timestamp() == max_timestamp {
        return;
    }
    let flag = if log_append_time { LOG_APPEND_TIME_BIT } else { 0 };
    let attributes = (view.attributes() & !LOG_APPEND_TIME_BIT) | flag;
    bytes[AT_ATTRIBUTES..AT_ATTRIBUTES + 2].copy_from_slice(&attributes.to_be_bytes());
    bytes[AT_MAX_TIMESTAMP..AT_MAX_TIMESTAMP + 8].copy_from_slice(&max_timestamp.to_be_bytes());
    update_crc(bytes);
}

/// Replaces the producer id of a whole batch, and updates the CRC.
pub fn set_producer_id(bytes: &mut [u8], producer_id: i64) {
    if bytes.len() < HEADER_LEN {
        return;
    }
    bytes[AT_PRODUCER_ID..AT_PRODUCER_ID + 8].copy_from_slice(&producer_id.to_be_bytes());
    update_crc(bytes);
}

/// Sets codec, length and CRC after the payload was replaced.
pub fn set_codec(bytes: &mut [u8], codec: u8) {
    let Some(view) = BatchView::new(bytes) else {
        return;
    };
    let attributes = (view.attributes() & !CODEC_MASK) | i16::from(codec);
    bytes[AT_ATTRIBUTES..AT_ATTRIBUTES + 2].copy_from_slice(&attributes.to_be_bytes());
    let length = (bytes.len() - LOG_OVERHEAD) as i32;
    bytes[AT_LENGTH..AT_LENGTH + 4].copy_from_slice(&length.to_be_bytes());
    update_crc(bytes);
}

/// Recomputes the CRC of a whole batch.
pub fn update_crc(bytes: &mut [u8]) {
    if bytes.len() < HEADER_LEN {
        return;
    }
    let crc = crc_fast::crc32_iscsi(&bytes[AT_ATTRIBUTES..]);
    bytes[AT_CRC..AT_CRC + 4].copy_from_slice(&crc.to_be_bytes());
}

/// The header fields of a new batch. [`crate::BatchBuilder`] derives them from the records.
#[derive(Debug, Clone, Copy)]
pub struct BatchHeader {
    pub base_offset: i64,
    pub leader_epoch: i32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub count: i32,
}

impl BatchHeader {
    /// The header for `count` uncompressed records at `timestamp`, without a producer id.
    pub fn new(count: i32, timestamp: i64) -> BatchHeader {
        BatchHeader {
            base_offset: 0,
            leader_epoch: NO_LEADER_EPOCH,
            attributes: 0,
            last_offset_delta: count - 1,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            count,
        }
    }

    /// Encodes this header and `payload` as one batch with a valid CRC.
    pub fn encode(&self, payload: &[u8]) -> BytesMut {
        let mut out = BytesMut::with_capacity(HEADER_LEN + payload.len());
        out.resize(HEADER_LEN, 0);
        out.put_slice(payload);
        self.write(&mut out);
        out
    }

    /// Fills in the first [`HEADER_LEN`] bytes of `batch`, whose payload is already in place.
    pub(crate) fn write(&self, batch: &mut [u8]) {
        let length = (batch.len() - LOG_OVERHEAD) as i32;
        let mut out = &mut batch[..HEADER_LEN];
        out.put_i64(self.base_offset);
        out.put_i32(length);
        out.put_i32(self.leader_epoch);
        out.put_i8(MAGIC_V2);
        out.put_u32(0);
        out.put_i16(self.attributes);
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.count);
        update_crc(batch);
    }
}
