//! The source's part of a Lambda event.

use millrace_aws::Blob;
use millrace_client::position::Position;
use millrace_kinesis::Shards;
use millrace_metadata::Image;

use crate::documents::{DeliveryStream, SourceKind};
use crate::process::lambda_event::{Content, Envelope, EventSource, KafkaMetadata, StreamMetadata};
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
    fn envelope(&self) -> Envelope<'_> {
        let DeliveryStream { arn, source, .. } = self.stream;
        let mut envelope = Envelope {
            delivery_stream_arn: arn,
            region: arn.split(':').nth(3),
            source_kinesis_stream_arn: None,
            source_msk_arn: None,
        };

        match &source.kind {
            SourceKind::DirectPut(_) => {}
            SourceKind::Stream(source) => envelope.source_kinesis_stream_arn = Some(&source.kinesis_stream_arn),
            SourceKind::Kafka(source) => envelope.source_msk_arn = Some(&source.msk_cluster_arn),
        }
        envelope
    }

    fn content(&self, record: &Record) -> Content {
        let origin = record.origin;
        let data = Blob(record.data.clone());

        match self.stream.source.kind {
            SourceKind::DirectPut(_) => Content::DirectPut { data },
            SourceKind::Stream(_) => {
                let position = Position { offset: origin.offset, epoch: origin.epoch };
                let located = self.shards.as_ref().and_then(|shards| shards.locate_record(origin.partition, position));
                let (shard_id, sequence_number) = located.unwrap_or_default();
                let metadata = StreamMetadata {
                    shard_id,
                    sequence_number,
                    partition_key: String::from_utf8_lossy(&record.key).into_owned(),
                    subsequence_number: origin.subsequence,
                    approximate_arrival_timestamp: origin.arrival,
                };
                Content::Stream { data, kinesis_record_metadata: metadata }
            }
            SourceKind::Kafka(_) => {
                let metadata = KafkaMetadata {
                    offset: origin.offset.to_string(),
                    partition_id: origin.partition.to_string(),
                    approximate_arrival_timestamp: origin.arrival,
                };
                Content::Kafka { kafka_record_value: data, msk_record_metadata: metadata }
            }
        }
    }
}
