//! Validates a produced batch, in Kafka's order and with Kafka's errors, and applies the topic's timestamp type and
//! codec. Kafka: `LogValidator.java`, `UnifiedLog.analyzeAndValidateRecords`, `ProduceRequest.validateRecords`.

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

/// Maximum record errors reported per batch; one is enough to reject it.
pub const MAX_RECORD_ERRORS: usize = 1000;
/// Produce version from which a client may send zstd (KIP-110).
const FIRST_VERSION_WITH_ZSTD: i16 = 7;
const ZSTD: u8 = 4;
/// Codec ids above are undefined.
const LAST_CODEC: u8 = 4;
/// Uncompressed bytes that inline validation may scan, and may recompress. Each takes a few milliseconds.
const MAX_INLINE_SCAN_BYTES: u64 = 4 << 20;
const MAX_INLINE_RECOMPRESSION_BYTES: u64 = 256 << 10;
/// Minimum size of a record, including its size byte.
const MIN_RECORD_BYTES: u64 = 7;

/// The source of a batch, which decides the checks that apply (Kafka: `AppendOrigin`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Client,
    /// A local coordinator, which may write control batches and batches without sequence numbers. The topic's limits on
    /// size and timestamps do not apply, because it has already applied the records.
    Coordinator,
}

/// Parameters of a validation.
#[derive(Debug, Clone, Copy)]
pub struct ValidateSpec<'a> {
    pub config: &'a TopicConfig,
    pub origin: Origin,
    /// Produce version; [`i16::MAX`] for the broker's own batches.
    pub api_version: i16,
    pub now_ms: i64,
}

/// A summary of a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validated {
    pub record_count: i32,
    /// ms since 1970; −1 if no record has one.
    pub max_timestamp: i64,
    /// The broker's timestamp in ms, −1 with CreateTime.
    pub log_append_time: i64,
}

/// Validates `records`, which must hold exactly one v2 batch, and sets timestamp type, max timestamp and codec
/// according to the topic. Drops a partial trailing batch, as Kafka does.
pub fn validate(records: &mut BytesMut, spec: ValidateSpec<'_>) -> Result<Validated, AppendError> {
    check(records, spec, u64::MAX, u64::MAX)?.ok_or(AppendError::DecompressionLimitExceeded)
}

/// As [`validate`], with bounded work, for threads that serve other requests. Returns `None` and changes nothing if the
/// batch exceeds the bound.
pub fn validate_inline(records: &mut BytesMut, spec: ValidateSpec<'_>) -> Result<Option<Validated>, AppendError> {
    check(records, spec, MAX_INLINE_SCAN_BYTES, MAX_INLINE_RECOMPRESSION_BYTES)
}

/// Returns `None` beyond `max_scanned` uncompressed bytes, or beyond `max_recompressed` if the codec changes.
fn check(
    records: &mut BytesMut,
    spec: ValidateSpec<'_>,
    max_scanned: u64,
    max_recompressed: u64,
) -> Result<Option<Validated>, AppendError> {
    let size = single_batch_size(records, spec.api_version)?;
    let view = validate_header(&records[..size], spec)?;
    let codec = view.codec();
    let control = view.is_control();
    let target = topic_compression(spec.config).filter(|to| to.id() != codec && !(control && codec == 0));
    let max_scanned = if target.is_some() { max_recompressed } else { max_scanned };

    let summary = match codec {
        0 if target.is_some() && view.payload().len() as u64 > max_scanned => return Ok(None),
        0 => validate_records(&mut SliceSource::new(view.payload()), view, spec)?,
        _ => {
            let limit = decompression_limit(size, usize::try_from(spec.config.max_message_bytes).unwrap_or(0));
            if view.count() as u64 > limit / MIN_RECORD_BYTES {
                return Err(AppendError::DecompressionLimitExceeded);
            }
            let mut source = StreamSource::new(codec, view.payload(), limit.min(max_scanned)).map_err(malformed)?;
            match validate_records(&mut source, view, spec) {
                Err(AppendError::DecompressionLimitExceeded) if max_scanned < limit => return Ok(None),
                Ok(_) if source.is_truncated() => return Err(malformed(DecodeError::Compression)),
                summary => summary?,
            }
        }
    };

    // Only a batch that is rebuilt anyway gets new offset deltas.
    if !summary.has_consecutive_deltas && target.is_none() {
        return Err(AppendError::invalid("the record offset deltas are not consecutive from 0"));
    }

    records.truncate(size);
    let (max_timestamp, log_append_time) = match spec.config.message_timestamp_type {
        TimestampType::CreateTime => (summary.max_timestamp, NO_TIMESTAMP),
        TimestampType::LogAppendTime => (spec.now_ms, spec.now_ms),
    };
    if let Some(target) = target {
        *records = recompress(records, &summary, target, spec)?;
    }

    let stamped = spec.config.message_timestamp_type == TimestampType::LogAppendTime;
    batch::set_max_timestamp(records, stamped, max_timestamp);
    Ok(Some(Validated { record_count: summary.count, max_timestamp, log_append_time }))
}

/// Returns the size of the single batch in `records`, after the checks that need no partition
/// (`ProduceRequest.validateRecords`).
pub fn single_batch_size(records: &[u8], api_version: i16) -> Result<usize, AppendError> {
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
        return Err(AppendError::Corrupt("the batch length is below the minimum"));
    }
    if !(0..=MAGIC_V2).contains(&(bytes[HEADER_LEN_UP_TO_MAGIC - 1] as i8)) {
        return Err(AppendError::Corrupt("the batch has an unknown magic byte"));
    }

    let size = LOG_OVERHEAD + length as usize;
    Ok((size <= bytes.len()).then_some(size))
}

/// The checks that need only the header and the checksum.
fn validate_header<'a>(bytes: &'a [u8], spec: ValidateSpec<'_>) -> Result<BatchView<'a>, AppendError> {
    let view = BatchView::new(bytes).ok_or(AppendError::Corrupt("the batch is smaller than its header"))?;
    let client = spec.origin == Origin::Client;
    if client && view.base_offset() != 0 {
        return Err(AppendError::invalid("the base offset of a produced batch must be 0"));
    }

    if client {
        check_size(bytes.len(), spec.config)?;
    }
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
        // Kafka reports a negative epoch as older than "no epoch".
        let producer_id = view.producer_id();
        let epoch = view.producer_epoch();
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

struct RecordSummary {
    count: i32,
    /// Uncompressed size of all records.
    bytes: u64,
    max_timestamp: i64,
    /// Whether the offset deltas are 0, 1, 2 …
    has_consecutive_deltas: bool,
}

/// Validates all records. Allocates only for the error list of a rejected batch.
fn validate_records<S: Source>(
    source: &mut S,
    view: BatchView<'_>,
    spec: ValidateSpec<'_>,
) -> Result<RecordSummary, AppendError> {
    let count = view.count();
    let base = view.base_timestamp();
    let range = TimestampRange::new(spec);
    let needs_key = spec.config.cleanup_policy.compact && !view.is_control();
    let is_limited = spec.origin == Origin::Client && view.codec() != 0;
    let max_record_bytes = if is_limited { spec.config.max_decompressed_message_bytes } else { i32::MAX };
    let mut max_timestamp = NO_TIMESTAMP;
    let mut errors = Vec::new();
    let mut bad_timestamp = false;
    let mut has_consecutive_deltas = true;

    for index in 0..count {
        let record = skip_record(source).map_err(malformed)?;
        if record.size > max_record_bytes {
            return Err(AppendError::invalid("a decompressed record exceeds max.decompressed.message.bytes"));
        }

        has_consecutive_deltas &= record.offset_delta == index;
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
        return Err(AppendError::invalid("the batch has trailing bytes after its last record"));
    }

    match (errors.is_empty(), bad_timestamp) {
        (true, _) => Ok(RecordSummary { count, bytes: source.position(), max_timestamp, has_consecutive_deltas }),
        (false, true) => Err(AppendError::InvalidTimestamp { records: errors }),
        (false, false) => {
            Err(AppendError::InvalidRecord { message: "one or more records have been rejected", records: errors })
        }
    }
}

/// The timestamps that a topic accepts.
struct TimestampRange {
    min: i64,
    max: i64,
}

impl TimestampRange {
    fn new(spec: ValidateSpec<'_>) -> TimestampRange {
        if spec.origin == Origin::Coordinator || spec.config.message_timestamp_type == TimestampType::LogAppendTime {
            return TimestampRange { min: i64::MIN, max: i64::MAX };
        }

        TimestampRange {
            min: spec.now_ms.saturating_sub(spec.config.message_timestamp_before_max_ms),
            max: spec.now_ms.saturating_add(spec.config.message_timestamp_after_max_ms),
        }
    }

    #[inline]
    fn allows(&self, timestamp: i64) -> bool {
        (self.min..=self.max).contains(&timestamp) || timestamp == NO_TIMESTAMP
    }
}

fn malformed(error: DecodeError) -> AppendError {
    match error {
        DecodeError::Truncated => AppendError::invalid("the batch has fewer records than its record count"),
        DecodeError::Varint => AppendError::invalid("a record contains a malformed varint"),
        DecodeError::Size => AppendError::invalid("a record's size does not match its content"),
        DecodeError::NegativeLength => AppendError::invalid("a record contains a negative length"),
        DecodeError::Compression => AppendError::invalid("the compressed records are corrupt"),
        DecodeError::LimitExceeded => AppendError::DecompressionLimitExceeded,
    }
}

/// Re-encodes a batch with another codec and consecutive offset deltas. Keys, values, headers, timestamps, producer id,
/// epoch and sequence are unchanged.
fn recompress(
    records: &[u8],
    summary: &RecordSummary,
    to: Compression,
    spec: ValidateSpec<'_>,
) -> Result<BytesMut, AppendError> {
    let (header, payload) = records.split_at(HEADER_LEN);
    let codec = BatchView::new(records).map_or(0, |view| view.codec());
    let client = spec.origin == Origin::Client;
    let limit = usize::try_from(if client { spec.config.max_message_bytes } else { i32::MAX }).unwrap_or(0);
    let mut out = BytesMut::with_capacity(records.len());
    out.extend_from_slice(header);

    let max_payload = limit.saturating_sub(HEADER_LEN);
    let encoded = if summary.has_consecutive_deltas {
        compression::recompress(codec, payload, summary.bytes, to, &mut out, max_payload)
    } else {
        compression::recompress_renumbered(codec, payload, to, &mut out, max_payload)
    };
    encoded.map_err(|error| match error.kind() {
        // Compression stopped at the limit, so the final size, which Kafka reports, is unknown.
        std::io::ErrorKind::FileTooLarge => AppendError::TooLarge { size: limit + 1, limit },
        _ => AppendError::invalid("failed to recompress the records"),
    })?;
    if client {
        check_size(out.len(), spec.config)?;
    }
    batch::set_codec(&mut out, to.id());
    Ok(out)
}

#[doc(hidden)]
pub use crate::compat::in_validate::*;

#[cfg(test)]
mod tests;
