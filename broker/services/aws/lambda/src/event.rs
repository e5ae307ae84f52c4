//! The events that a function receives, for a stream and for a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use millrace_aws::{Blob, Encoding, IsoTimestamp, Timestamp};
use millrace_aws_model::SmallText;
use millrace_client::Record;
use millrace_client::position::BatchEpochs;
use millrace_delivery::kpl::{Aggregate, UserRecord};
use millrace_kinesis::{ShardId, Shards, partition_key};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::filter::{Expectation, Pattern};

/// What a record takes in an event besides its key, data, headers and source.
const RECORD_OVERHEAD_BYTES: usize = 512;
/// JSON writes a control character in this many bytes.
const MAX_ESCAPED_BYTES: usize = 6;
/// The memory for the objects and lists of one record that a filter reads.
const MAX_PARSED_BYTES: usize = 16 << 20;

/// Where the records of a batch come from.
pub struct Origin {
    pub source_arn: String,
    pub topic: Arc<str>,
    pub partition: i32,
    pub kind: Kind,
    pub epochs: BatchEpochs,
}

pub enum Kind {
    Stream(Arc<Shards>, ShardId),
    Kafka { bootstrap_servers: String, has_append_times: bool },
}

/// The members that a tumbling window adds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WindowMembers<'a> {
    pub window: Span,
    pub state: &'a RawValue,
    pub shard_id: String,
    #[serde(rename = "eventSourceARN")]
    pub source_arn: &'a str,
    pub is_final_invoke_for_window: bool,
    pub is_window_terminated_early: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Span {
    pub start: IsoTimestamp,
    pub end: IsoTimestamp,
}

#[derive(Serialize)]
struct StreamEvent<'a> {
    #[serde(rename = "Records")]
    records: Vec<StreamRecord<'a>>,
    #[serde(flatten)]
    window: Option<WindowMembers<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StreamRecord<'a> {
    kinesis: StreamData,
    event_source: &'static str,
    event_version: &'static str,
    #[serde(rename = "eventID")]
    event_id: String,
    event_name: &'static str,
    invoke_identity_arn: &'a str,
    aws_region: &'a str,
    #[serde(rename = "eventSourceARN")]
    source_arn: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StreamData {
    kinesis_schema_version: &'static str,
    partition_key: SmallText,
    sequence_number: SmallText,
    data: Blob,
    approximate_arrival_timestamp: Timestamp,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KafkaEvent<'a> {
    event_source: &'static str,
    event_source_arn: &'a str,
    bootstrap_servers: &'a str,
    records: BTreeMap<String, Vec<KafkaRecord<'a>>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KafkaRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    timestamp_type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Blob>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Blob>,
    /// The bytes are signed, as in AWS.
    headers: Vec<BTreeMap<String, Vec<i8>>>,
}

fn length(field: Option<&Bytes>) -> usize {
    field.map_or(0, Bytes::len)
}

/// The length of the bytes as signed numbers, each with a comma.
fn number_list_bytes(bytes: &[u8]) -> usize {
    let widths = bytes.iter().map(|byte| match byte.cast_signed() {
        0..=9 => 2,
        -9..=-1 | 10..=99 => 3,
        -99..=-10 | 100.. => 4,
        ..=-100 => 5,
    });
    widths.sum()
}

impl Origin {
    /// The shard id, or `<topic>-<partition>`.
    pub fn name(&self) -> String {
        match self.kind {
            Kind::Stream(_, shard) => shard.to_string(),
            Kind::Kafka { .. } => format!("{}-{}", self.topic, self.partition),
        }
    }

    /// At least what the record takes in an event.
    pub fn weight(&self, record: &Record) -> usize {
        let base64 = |field: Option<&Bytes>| length(field).div_ceil(3) * 4;
        let header = |(name, value): &(Bytes, Option<Bytes>)| {
            MAX_ESCAPED_BYTES * (name.len() + 2) + value.as_deref().map_or(0, number_list_bytes)
        };
        let details = match self.kind {
            Kind::Stream(..) => MAX_ESCAPED_BYTES * length(record.key.as_ref()).min(1024) + 2 * self.source_arn.len(),
            Kind::Kafka { .. } => {
                base64(record.key.as_ref()) + record.headers.iter().map(header).sum::<usize>() + self.topic.len()
            }
        };
        RECORD_OVERHEAD_BYTES + base64(record.value.as_ref()) + details
    }

    pub fn event(&self, records: &[&Record], window: Option<WindowMembers<'_>>) -> Vec<u8> {
        let mut body = Vec::with_capacity(records.iter().map(|record| self.weight(record)).sum());
        // Only a map whose keys are not strings can fail.
        let _ = match &self.kind {
            Kind::Stream(shards, shard) => {
                let mut arn = self.source_arn.split(':').skip(3);
                let region = arn.next().unwrap_or_default();
                let identity = format!("arn:aws:iam::{}:role/millrace", arn.next().unwrap_or_default());
                let record = |record: &&Record| {
                    let kinesis = stream_data(shards, *shard, &self.epochs, record);
                    StreamRecord {
                        event_id: format!("{shard}:{}", &*kinesis.sequence_number),
                        kinesis,
                        event_source: "aws:kinesis",
                        event_version: "1.0",
                        event_name: "aws:kinesis:record",
                        invoke_identity_arn: &identity,
                        aws_region: region,
                        source_arn: &self.source_arn,
                    }
                };
                serde_json::to_writer(&mut body, &StreamEvent { records: records.iter().map(record).collect(), window })
            }
            Kind::Kafka { bootstrap_servers, .. } => {
                let records = [(self.name(), records.iter().map(|record| self.kafka_record(record)).collect())].into();
                let event = KafkaEvent {
                    event_source: "aws:kafka",
                    event_source_arn: &self.source_arn,
                    bootstrap_servers,
                    records,
                };
                serde_json::to_writer(&mut body, &event)
            }
        };
        body
    }

    fn kafka_record(&self, record: &Record) -> KafkaRecord<'_> {
        let has_append_times = matches!(self.kind, Kind::Kafka { has_append_times: true, .. });
        let header = |(name, value): &(Bytes, Option<Bytes>)| {
            let bytes = value.iter().flatten().map(|byte| byte.cast_signed()).collect();
            BTreeMap::from([(String::from_utf8_lossy(name).into_owned(), bytes)])
        };

        KafkaRecord {
            topic: &self.topic,
            partition: self.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: if has_append_times { "LOG_APPEND_TIME" } else { "CREATE_TIME" },
            key: record.key.clone().map(Blob),
            value: record.value.clone().map(Blob),
            headers: record.headers.iter().map(header).collect(),
        }
    }

    /// Whether the record matches one of the patterns. An aggregate does if one of its records does, or if it has too
    /// many to compare.
    pub fn matches(&self, record: &Record, patterns: &[Pattern]) -> bool {
        let data = record.value.as_ref().filter(|_| matches!(self.kind, Kind::Stream(..)));
        let Some(mut aggregate) = data.and_then(Aggregate::parse) else { return self.matches_alone(record, patterns) };

        let mut bytes = 0;
        aggregate.any(|UserRecord { key, data }| {
            bytes += RECORD_OVERHEAD_BYTES + key.len();
            let each = Record { key: Some(key), value: Some(data), headers: Vec::new(), ..*record };
            bytes > MAX_PARSED_BYTES || self.matches_alone(&each, patterns)
        })
    }

    /// The patterns see the data decoded. JSON passes if it is too complex, or has a value that cannot be compared.
    fn matches_alone(&self, record: &Record, patterns: &[Pattern]) -> bool {
        let bare = Record { value: None, headers: Vec::new(), key: record.key.clone(), ..*record };
        let data = record.value.as_deref().unwrap_or_default();
        // A Kafka value that is a list passes every pattern for an object.
        let first = data.trim_ascii_start().first();
        let has_members = matches!((first, &self.kind), (Some(b'{'), _) | (Some(b'['), Kind::Stream(..)))
            && serde_json::from_slice::<IgnoredAny>(data).is_ok();
        if has_members && Encoding::Json.structure_bytes(data, MAX_PARSED_BYTES).is_err() {
            return true;
        }
        let Ok(json) = has_members.then(|| serde_json::from_slice::<Value>(data)).transpose() else { return true };

        match &self.kind {
            Kind::Stream(shards, shard) => {
                let mut event =
                    serde_json::to_value(stream_data(shards, *shard, &self.epochs, &bare)).unwrap_or_default();
                let is_json = json.is_some();
                event["data"] = json.unwrap_or_default();
                let is_comparable = |pattern: &&Pattern| is_json || !pattern.expects("data", Expectation::Object);
                patterns.iter().filter(is_comparable).any(|pattern| pattern.matches(&event, &|_, _| false))
            }
            Kind::Kafka { .. } => {
                let mut event = serde_json::to_value(self.kafka_record(&bare)).unwrap_or_default();
                let text = str::from_utf8(data).ok().filter(|_| record.value.is_some());
                let format = json.as_ref().map(|_| Expectation::Object).or(text.map(|_| Expectation::Text));
                event["value"] = json.or(text.map(Value::from)).unwrap_or_default();

                // As in AWS, only the other members decide if the value has another format than the pattern.
                let is_skipped =
                    |name: &str, expected| name == "value" && record.value.is_some() && format != Some(expected);
                patterns.iter().any(|pattern| pattern.matches(&event, &is_skipped))
            }
        }
    }
}

/// The last event of a tumbling window has no records.
pub fn final_event(window: WindowMembers<'_>) -> Vec<u8> {
    serde_json::to_vec(&StreamEvent { records: Vec::new(), window: Some(window) }).unwrap_or_default()
}

fn stream_data(shards: &Shards, shard: ShardId, epochs: &BatchEpochs, record: &Record) -> StreamData {
    StreamData {
        kinesis_schema_version: "1.0",
        partition_key: partition_key(record.key.as_deref(), record.offset),
        sequence_number: SmallText::new(shards.sequence_at(shard, epochs.position(record.offset))),
        data: Blob(record.value.clone().unwrap_or_default()),
        approximate_arrival_timestamp: Timestamp(record.timestamp),
    }
}
