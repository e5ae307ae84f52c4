//! The source's part of a Lambda event.

use millrace_kinesis::Shards;
use millrace_metadata::Image;
use serde_json::{Value, json};

use crate::documents::{DeliveryStream, SourceKind};
use crate::process::lambda::EventSource;
use crate::record::Record;

pub struct StreamEvents<'a> {
    stream: &'a DeliveryStream,
    /// Of a stream source.
    shards: Option<Shards>,
}

impl<'a> StreamEvents<'a> {
    pub fn new(image: &Image, stream: &'a DeliveryStream) -> StreamEvents<'a> {
        StreamEvents { stream, shards: stream.source_topic(image).and_then(|topic| Shards::of(image, &topic)) }
    }
}

impl EventSource for StreamEvents<'_> {
    fn envelope(&self) -> Value {
        let DeliveryStream { arn, source, .. } = self.stream;
        let mut envelope = json!({ "deliveryStreamArn": arn, "region": arn.split(':').nth(3) });
        match source.kind {
            SourceKind::DirectPut => {}
            SourceKind::Stream => envelope["sourceKinesisStreamArn"] = source.members["KinesisStreamARN"].clone(),
            SourceKind::Kafka => envelope["sourceMSKArn"] = source.members["MSKClusterARN"].clone(),
        }
        envelope
    }

    fn describe(&self, record: &Record) -> (Value, &'static str) {
        let origin = record.origin;
        match self.stream.source.kind {
            SourceKind::DirectPut => (json!({}), "data"),
            SourceKind::Stream => {
                let located = self.shards.as_ref().and_then(|shards| shards.locate(origin.partition, origin.offset));
                let (shard, sequence_number) = located.unwrap_or_default();
                let metadata = json!({
                    "shardId": shard,
                    "sequenceNumber": sequence_number,
                    "partitionKey": String::from_utf8_lossy(&record.key),
                    "subsequenceNumber": origin.subsequence,
                    "approximateArrivalTimestamp": origin.arrival,
                });
                (json!({ "kinesisRecordMetadata": metadata }), "data")
            }
            SourceKind::Kafka => {
                let metadata = json!({
                    "offset": origin.offset.to_string(),
                    "partitionId": origin.partition.to_string(),
                    "approximateArrivalTimestamp": origin.arrival,
                });
                (json!({ "mskRecordMetadata": metadata }), "kafkaRecordValue")
            }
        }
    }
}
