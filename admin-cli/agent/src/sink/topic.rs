//! Produces to a topic with `acks=all`.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use millrace_client::producer::{Acks, Producer, partition_for_key};
use millrace_client::{Client, ClientConfig, Compression, Error, Record};
use millrace_metadata::ErrorCode;
use tokio::sync::Mutex;

pub struct TopicSink {
    topic: String,
    config: ClientConfig,
    /// `None` before the first batch and after a failure, which may have come from outdated topic settings.
    producer: Mutex<Option<Producer>>,
}

impl TopicSink {
    pub fn new(topic: &str, config: ClientConfig) -> TopicSink {
        TopicSink { topic: topic.to_owned(), config, producer: Mutex::default() }
    }

    /// After a failure, some of the records may have been written.
    pub async fn put(&self, values: &[Bytes], key: impl Fn(&[u8]) -> Option<String>) -> Result<(), String> {
        self.produce(values, key).await.map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) => format!("{error}; create it with `millrace topic create`"),
            Some(ErrorCode::MessageTooLarge) => format!("{error}; raise the topic's max.message.bytes to 1048588"),
            _ => error.to_string(),
        })
    }

    async fn produce(&self, values: &[Bytes], key: impl Fn(&[u8]) -> Option<String>) -> Result<(), Error> {
        let mut slot = self.producer.lock().await;
        let mut producer = match slot.take() {
            Some(producer) => producer,
            None => {
                let client = Client::connect(self.config.clone()).await?;
                Producer::new(&client, &self.topic, Acks::All, Compression::None).await?
            }
        };
        let partitions = producer.partitions().max(1);
        // As with Kafka's sticky partitioner, the records without a key stay together.
        let sticky = rand::random_range(0..partitions);
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
        let mut records = BTreeMap::<i32, Vec<Record>>::new();
        for value in values {
            let key = key(value).map(Bytes::from);
            let partition = key.as_ref().map_or(sticky, |key| partition_for_key(key, partitions));
            let record = Record { timestamp, key, value: Some(value.clone()), ..Record::default() };
            records.entry(partition).or_default().push(record);
        }
        producer.send(&records).await?;
        *slot = Some(producer);
        Ok(())
    }
}
