//! A record on its way to a destination, and the error record that replaces it after a failure.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use millrace_delivery::failure::{Code, Failure};
use serde::Serialize;

use crate::payload;

/// Memory that a record takes beyond its key and data.
const RECORD_OVERHEAD_BYTES: usize = 160;

/// Where a record comes from. It is part of the staging format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Origin {
    #[prost(int32, tag = "1")]
    pub partition: i32,
    #[prost(int64, tag = "2")]
    pub offset: i64,
    /// The index within a KPL aggregate.
    #[prost(uint32, tag = "3")]
    pub subsequence: u32,
    /// The index among the records that `RecordDeAggregation` made of one.
    #[prost(uint32, tag = "4")]
    pub part: u32,
    /// ms since 1970.
    #[prost(int64, tag = "5")]
    pub arrival: i64,
    /// The leader epoch of the record's batch. From `millrace.version` 22 on.
    #[prost(int32, optional, tag = "6")]
    pub epoch: Option<i32>,
}

impl Origin {
    /// Unique within a delivery stream, and the same on every attempt. After a truncation, only the epoch tells a
    /// record from the one that had its offset.
    pub fn id(&self) -> String {
        let Origin { partition, offset, subsequence, part, .. } = self;
        match self.epoch {
            None | Some(0) => format!("{partition}.{offset}.{subsequence}.{part}"),
            Some(epoch) => format!("{partition}.{offset}.{subsequence}.{part}.{epoch}"),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub origin: Origin,
    /// The partition key or Kafka key.
    pub key: Bytes,
    pub data: Bytes,
    /// The data as it arrived, from `Decompression` until the end of the processors. An error record has these bytes.
    pub compressed: Option<Bytes>,
    /// The data with its schema id, once that is decoded. An error record otherwise has these bytes.
    pub encoded: Option<Bytes>,
}

impl Record {
    /// Bytes of memory.
    pub fn weight(&self) -> usize {
        let earlier: usize = self.compressed.iter().chain(&self.encoded).map(Bytes::len).sum();
        RECORD_OVERHEAD_BYTES + self.key.len() + self.data.len() + earlier
    }

    /// The line of JSON that AWS writes under the error prefix.
    pub fn into_error(self, failure: &Failure, attempts: u32, details: Option<ErrorDetails<'_>>) -> Record {
        let line = payload::encode(&ErrorRecord {
            attempts_made: attempts,
            arrival_timestamp: self.origin.arrival,
            error_code: &failure.code,
            error_message: &failure.message,
            attempt_ending_timestamp: now_ms(),
            raw_data: STANDARD.encode(self.compressed.as_ref().or(self.encoded.as_ref()).unwrap_or(&self.data)),
            details,
        });
        Record { origin: self.origin, data: (line + "\n").into(), ..Record::default() }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ErrorRecord<'a> {
    attempts_made: u32,
    arrival_timestamp: i64,
    error_code: &'a Code,
    error_message: &'a str,
    attempt_ending_timestamp: i64,
    raw_data: String,
    #[serde(flatten)]
    details: Option<ErrorDetails<'a>>,
}

/// The members that the failed step adds to an error record.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub enum ErrorDetails<'a> {
    Lambda {
        lambda_arn: &'a str,
    },
    Conversion {
        last_error_code: &'a Code,
        last_error_message: &'a str,
    },
    Http {
        subsequence_number: u32,
        data_id: String,
    },
    OpenSearch {
        es_document_id: Option<String>,
        es_index_name: String,
        es_type_name: &'a str,
    },
    Splunk {
        #[serde(rename = "EventId")]
        event_id: String,
    },
}

/// A record after the processors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Processed {
    /// With the values of the prefix's partition keys, in the order of their expressions.
    Ok(Record, Vec<String>),
    /// An error record.
    Failed(Record),
    /// The error record of one that its schema does not decode.
    Unconverted(Record),
    /// The error record of one that `Decompression` cannot read.
    Undecompressed(Record),
}

pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// The data of all records, without delimiters.
pub fn concatenate(records: &[Record]) -> Vec<u8> {
    let mut body = Vec::with_capacity(records.iter().map(|record| record.data.len()).sum());
    for record in records.iter() {
        body.extend_from_slice(&record.data);
    }
    body
}

/// Splits records into runs within both limits. A record larger than `max_bytes` is a run of its own.
pub fn runs(mut records: &[Record], max_records: usize, max_bytes: usize) -> impl Iterator<Item = &[Record]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |record: &&Record| {
            bytes += record.data.len();
            bytes <= max_bytes
        };
        let count = records.iter().take(max_records).take_while(fits).count();
        records.split_off(..count.max(1))
    })
}

/// A UUID that depends only on `parts`.
pub fn derived_uuid(parts: &[&str]) -> uuid::Uuid {
    use md5::Digest;
    let mut digest = md5::Md5::new();
    for part in parts {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    uuid::Builder::from_random_bytes(digest.finalize().into()).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_keep_both_limits_and_every_record() {
        let records = [1, 1, 1, 1, 9, 2, 3].map(|size| Record { data: vec![0; size].into(), ..Record::default() });
        assert_eq!(runs(&records, 3, 5).map(<[Record]>::len).collect::<Vec<_>>(), [3, 1, 1, 2]);
        assert_eq!(runs(&[], 3, 5).count(), 0);
    }
}
