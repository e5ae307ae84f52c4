//! Checks a batch that a client sent, in Kafka's order and with Kafka's errors, and sets what a leader sets besides
//! offsets. Kafka: `LogValidator.java`, `UnifiedLog.analyzeAndValidateRecords`, `ProduceRequest.validateRecords`.

use bytes::BytesMut;
use millrace_metadata::config::TopicConfig;
use millrace_records::DecodeError;
use millrace_records::batch::{
    self, BatchView, HEADER_LEN, HEADER_LEN_UP_TO_MAGIC, LOG_OVERHEAD, MAGIC_V2, MIN_LENGTH_FIELD, NO_TIMESTAMP,
};
use millrace_records::compression::{self, StreamSource, decompression_limit};
use millrace_records::record::{SliceSource, Source, skip_record};

use crate::config::{Compression, TimestampType, topic_compression};
use crate::error::{AppendError, RecordError};

/// Record errors that are listed for one batch; the batch is refused as a whole anyway.
pub const MAX_RECORD_ERRORS: usize = 1000;
/// Produce version from which a client may send zstd (KIP-110).
const FIRST_VERSION_WITH_ZSTD: i16 = 7;
const ZSTD: u8 = 4;
/// Codec ids above are undefined.
const LAST_CODEC: u8 = 4;
/// Uncompressed bytes that are looked at, and put into another codec, while others wait: some milliseconds each.
const BRIEF_EXPANSION: u64 = 4 << 20;
const BRIEF_RECOMPRESSION: u64 = 256 << 10;
/// Least bytes of one record, its size byte included.
const SMALLEST_RECORD: u64 = 7;

/// Who writes: decides which checks apply (Kafka: `AppendOrigin`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Client,
    /// A coordinator of this broker: trusted with control batches and sequence-less producers.
    Coordinator,
}

/// The circumstances of a batch.
#[derive(Debug, Clone, Copy)]
pub struct ValidateSpec<'a> {
    pub config: &'a TopicConfig,
    pub origin: Origin,
    /// Produce version; [`i16::MAX`] for the broker's own batches.
    pub api_version: i16,
    pub now_ms: i64,
}

/// What was found in a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validated {
    pub record_count: i32,
    /// ms since 1970; −1 if no record has one.
    pub max_timestamp: i64,
    /// The time that the broker stamped, −1 with CreateTime.
    pub log_append_time: i64,
}

/// Checks `records`, which must hold exactly one v2 batch, and sets timestamp type, largest timestamp and codec as
/// the topic wants them. Trailing bytes that are not a batch are cut off, as in Kafka.
pub fn validate(records: &mut BytesMut, spec: ValidateSpec<'_>) -> Result<Validated, AppendError> {
    check(records, spec, u64::MAX, u64::MAX)?.ok_or(AppendError::ExpandsTooFar)
}

/// As [`validate`], where others wait meanwhile: `None` if it would take long; nothing has changed then.
pub fn validate_briefly(records: &mut BytesMut, spec: ValidateSpec<'_>) -> Result<Option<Validated>, AppendError> {
    check(records, spec, BRIEF_EXPANSION, BRIEF_RECOMPRESSION)
}

/// Expands up to `most` bytes, and only `most_recompressed` if they are to be put into another codec.
fn check(
    records: &mut BytesMut,
    spec: ValidateSpec<'_>,
    most: u64,
    most_recompressed: u64,
) -> Result<Option<Validated>, AppendError> {
    let size = one_batch(records, spec.api_version)?;
    let view = header(&records[..size], spec)?;
    let (codec, control) = (view.codec(), view.is_control());
    let target = topic_compression(spec.config).filter(|to| to.id() != codec && !(control && codec == 0));
    let most = if target.is_some() { most_recompressed } else { most };
    let found = match codec {
        0 if target.is_some() && view.payload().len() as u64 > most => return Ok(None),
        0 => walk(&mut SliceSource::new(view.payload()), view, spec)?,
        _ => {
            let budget = decompression_limit(size, usize::try_from(spec.config.max_message_bytes).unwrap_or(0));
            if view.count() as u64 > budget / SMALLEST_RECORD {
                return Err(AppendError::ExpandsTooFar);
            }
            let mut source = StreamSource::new(codec, view.payload(), budget.min(most)).map_err(malformed)?;
            match walk(&mut source, view, spec) {
                Err(AppendError::ExpandsTooFar) if most < budget => return Ok(None),
                found => found?,
            }
        }
    };
    records.truncate(size);
    let (max_timestamp, log_append_time) = match spec.config.message_timestamp_type {
        TimestampType::CreateTime => (found.max_timestamp, NO_TIMESTAMP),
        TimestampType::LogAppendTime => (spec.now_ms, spec.now_ms),
    };
    if let Some(target) = target {
        *records = recompress(records, found.bytes, target, spec.config)?;
    }
    let stamped = spec.config.message_timestamp_type == TimestampType::LogAppendTime;
    batch::set_max_timestamp(records, stamped, max_timestamp);
    Ok(Some(Validated { record_count: found.count, max_timestamp, log_append_time }))
}

/// Length of the one batch in `records`: what can be said before the partition is looked at
/// (`ProduceRequest.validateRecords`).
pub fn one_batch(records: &[u8], api_version: i16) -> Result<usize, AppendError> {
    const NOT_ONE: &str = "Produce requests must have exactly one record batch per partition";
    let size = batch_size(records)?.ok_or_else(|| AppendError::invalid(NOT_ONE))?;
    if records[HEADER_LEN_UP_TO_MAGIC - 1] as i8 != MAGIC_V2 {
        return Err(AppendError::invalid("Produce requests are only allowed to contain record batches with magic 2"));
    }
    let zstd = BatchView::new(&records[..size]).is_some_and(|batch| batch.codec() == ZSTD);
    if zstd && api_version < FIRST_VERSION_WITH_ZSTD {
        return Err(AppendError::UnsupportedCompression);
    }
    match batch_size(&records[size..])? {
        Some(_) => Err(AppendError::invalid(NOT_ONE)),
        None => Ok(size),
    }
}

/// Size of the batch at the start of `bytes`, or `None` if there is no whole one.
/// Kafka: `ByteBufferLogInputStream.nextBatchSize`.
fn batch_size(bytes: &[u8]) -> Result<Option<usize>, AppendError> {
    if bytes.len() < HEADER_LEN_UP_TO_MAGIC {
        return Ok(None);
    }
    let mut length = [0; 4];
    length.copy_from_slice(&bytes[8..12]);
    let length = i32::from_be_bytes(length);
    if length < MIN_LENGTH_FIELD {
        return Err(AppendError::Corrupt("the batch's length is below the least possible"));
    }
    if !(0..=MAGIC_V2).contains(&(bytes[HEADER_LEN_UP_TO_MAGIC - 1] as i8)) {
        return Err(AppendError::Corrupt("the batch has an unknown magic byte"));
    }
    let size = LOG_OVERHEAD + length as usize;
    Ok((size <= bytes.len()).then_some(size))
}

/// The checks that need only the header and the checksum.
fn header<'a>(bytes: &'a [u8], spec: ValidateSpec<'_>) -> Result<BatchView<'a>, AppendError> {
    let view = BatchView::new(bytes).ok_or(AppendError::Corrupt("the batch is smaller than its header"))?;
    let client = spec.origin == Origin::Client;
    if client && view.base_offset() != 0 {
        return Err(AppendError::invalid("the base offset of a produced batch must be 0"));
    }
    check_size(bytes.len(), spec.config)?;
    if !view.crc_matches() {
        return Err(AppendError::Corrupt("the batch's checksum does not match its content"));
    }
    if view.codec() > LAST_CODEC {
        return Err(AppendError::invalid("unknown compression codec"));
    }
    let count = view.count();
    if count <= 0 {
        return Err(AppendError::invalid("the batch's record count is not positive"));
    }
    if i64::from(view.last_offset_delta()) + 1 != i64::from(count) {
        return Err(AppendError::invalid("the batch's record count does not match its offset range"));
    }
    if client && view.is_control() {
        return Err(AppendError::invalid("clients are not allowed to write control records"));
    }
    if client && view.has_producer_id() && view.base_sequence() < 0 {
        return Err(AppendError::invalid("a batch with a producer id needs a sequence number"));
    }
    if client && view.has_producer_id() && view.producer_epoch() < 0 {
        // Older than "none", as Kafka has it.
        let (producer_id, epoch) = (view.producer_id(), view.producer_epoch());
        return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current: -1 });
    }
    if view.is_log_append_time() {
        let records =
            vec![RecordError { index: 0, message: "producers may not set the timestamp type to LogAppendTime" }];
        return Err(AppendError::InvalidTimestamp { records });
    }
    Ok(view)
}

fn check_size(size: usize, config: &TopicConfig) -> Result<(), AppendError> {
    let limit = usize::try_from(config.max_message_bytes).unwrap_or(0);
    if size > limit {
        return Err(AppendError::TooLarge { size, limit });
    }
    let limit = usize::try_from(config.segment_bytes).unwrap_or(0);
    if size > limit {
        return Err(AppendError::LargerThanSegment { size, limit });
    }
    Ok(())
}

struct Walked {
    count: i32,
    /// Of all records, uncompressed.
    bytes: u64,
    max_timestamp: i64,
}

/// Walks all records without allocating; the error list is made only for a batch that is refused.
fn walk<S: Source>(source: &mut S, view: BatchView<'_>, spec: ValidateSpec<'_>) -> Result<Walked, AppendError> {
    let count = view.count();
    let base = view.base_timestamp();
    let range = TimestampRange::new(spec);
    let needs_key = spec.config.cleanup_policy.compact && !view.is_control();
    let mut max_timestamp = NO_TIMESTAMP;
    let mut errors = Vec::new();
    let mut bad_timestamp = false;
    for index in 0..count {
        let record = skip_record(source).map_err(malformed)?;
        if record.offset_delta != index {
            return Err(AppendError::invalid("the offsets of the records do not count up from 0"));
        }
        let timestamp = base.wrapping_add(record.timestamp_delta);
        max_timestamp = max_timestamp.max(timestamp);
        let error = if needs_key && record.key_len < 0 {
            "a compacted topic does not accept a record without key"
        } else if !range.allows(timestamp) {
            bad_timestamp = true;
            "the timestamp is out of the range that the topic allows"
        } else {
            continue;
        };
        if errors.len() < MAX_RECORD_ERRORS {
            errors.push(RecordError { index, message: error });
        }
    }
    if !source.at_end().map_err(malformed)? {
        return Err(AppendError::invalid("bytes follow the last record"));
    }
    match (errors.is_empty(), bad_timestamp) {
        (true, _) => Ok(Walked { count, bytes: source.position(), max_timestamp }),
        (false, true) => Err(AppendError::InvalidTimestamp { records: errors }),
        (false, false) => {
            Err(AppendError::InvalidRecord { message: "one or more records have been rejected", records: errors })
        }
    }
}

/// The timestamps that a CreateTime topic takes.
struct TimestampRange {
    least: i64,
    most: i64,
}

impl TimestampRange {
    fn new(spec: ValidateSpec<'_>) -> TimestampRange {
        match spec.config.message_timestamp_type {
            TimestampType::LogAppendTime => TimestampRange { least: i64::MIN, most: i64::MAX },
            TimestampType::CreateTime => TimestampRange {
                least: spec.now_ms.saturating_sub(spec.config.message_timestamp_before_max_ms),
                most: spec.now_ms.saturating_add(spec.config.message_timestamp_after_max_ms),
            },
        }
    }

    #[inline]
    fn allows(&self, timestamp: i64) -> bool {
        (self.least..=self.most).contains(&timestamp) || timestamp == NO_TIMESTAMP
    }
}

fn malformed(error: DecodeError) -> AppendError {
    match error {
        DecodeError::Truncated => AppendError::invalid("the records end before their count is reached"),
        DecodeError::Varint => AppendError::invalid("a record holds a malformed number"),
        DecodeError::Size => AppendError::invalid("a record's size does not match its content"),
        DecodeError::NegativeLength => AppendError::invalid("a record holds a negative length"),
        DecodeError::Compression => AppendError::invalid("the compressed records are damaged"),
        DecodeError::LimitExceeded => AppendError::ExpandsTooFar,
    }
}

/// The same batch in another codec; its records take `len` bytes. They stay as they are, and so do producer id, epoch and
/// sequence.
fn recompress(records: &[u8], len: u64, to: Compression, config: &TopicConfig) -> Result<BytesMut, AppendError> {
    let (header, payload) = records.split_at(HEADER_LEN);
    let codec = BatchView::new(records).map_or(0, |view| view.codec());
    let limit = usize::try_from(config.max_message_bytes).unwrap_or(0);
    let mut out = BytesMut::with_capacity(records.len());
    out.extend_from_slice(header);
    let most = limit.saturating_sub(HEADER_LEN);
    compression::recompress((codec, payload), len, to, &mut out, most).map_err(|error| match error.kind() {
        // Kafka finds the size out afterwards.
        std::io::ErrorKind::FileTooLarge => AppendError::TooLarge { size: limit + 1, limit },
        _ => AppendError::invalid("the records could not be compressed"),
    })?;
    check_size(out.len(), config)?;
    batch::set_codec(&mut out, to.id());
    Ok(out)
}

#[cfg(test)]
mod tests;
