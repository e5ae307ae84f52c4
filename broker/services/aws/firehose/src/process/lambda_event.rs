//! The event that a Lambda function receives.

use millrace_aws::Blob;
use serde::Serialize;

use crate::payload;
use crate::record::Record;

/// What a function learns about the source of its records.
pub trait EventSource: Sync {
    fn envelope(&self) -> Envelope<'_>;
    fn content(&self, record: &Record) -> Content;
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Envelope<'a> {
    pub delivery_stream_arn: &'a str,
    pub region: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_kinesis_stream_arn: Option<&'a str>,
    #[serde(rename = "sourceMSKArn", skip_serializing_if = "Option::is_none")]
    pub source_msk_arn: Option<&'a str>,
}

/// A record's data and metadata.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub enum Content {
    DirectPut { data: Blob },
    Stream { data: Blob, kinesis_record_metadata: StreamMetadata },
    Kafka { kafka_record_value: Blob, msk_record_metadata: KafkaMetadata },
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamMetadata {
    pub shard_id: String,
    pub sequence_number: String,
    pub partition_key: String,
    pub subsequence_number: u32,
    pub approximate_arrival_timestamp: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KafkaMetadata {
    pub offset: String,
    pub partition_id: String,
    pub approximate_arrival_timestamp: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event<'a> {
    invocation_id: String,
    #[serde(flatten)]
    envelope: Envelope<'a>,
    records: Vec<EventRecord>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventRecord {
    record_id: String,
    approximate_arrival_timestamp: i64,
    #[serde(flatten)]
    content: Content,
}

/// The body of one invocation.
pub fn event(source: &dyn EventSource, records: &[Record]) -> String {
    let records = records.iter().map(|record| EventRecord {
        record_id: record.origin.id(),
        approximate_arrival_timestamp: record.origin.arrival,
        content: source.content(record),
    });

    let invocation_id = uuid::Uuid::new_v4().to_string();
    payload::encode(&Event { invocation_id, envelope: source.envelope(), records: records.collect() })
}
