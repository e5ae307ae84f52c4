//! Produces to a topic with `acks=all`.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use millrace_client::producer::{Acks, Producer, partition_for_key};
use millrace_client::{CallError, Client, ClientConfig, Compression, Error, Record, estimated_size};
use millrace_metadata::ErrorCode;
use tokio::sync::Mutex;

use crate::batch::Unsent;

pub struct TopicSink {
    topic: String,
    config: ClientConfig,
    /// `None` before the first batch and after a rejection, which may have come from outdated topic settings.
    session: Mutex<Option<Box<Session>>>,
}

struct Session {
    producer: Producer,
    /// The unacknowledged batches by partition. A retry sends the same bytes, so a leader discards a duplicate.
    batches: BTreeMap<i32, Bytes>,
    /// The partitions of the leading records, which are in `batches`.
    partitions: Vec<i32>,
}

impl TopicSink {
    pub fn new(topic: &str, config: ClientConfig) -> TopicSink {
        TopicSink { topic: topic.to_owned(), config, session: Mutex::default() }
    }

    /// Sends the leading records, and removes those that were acknowledged. After a failure, pass the rest again.
    pub async fn put(&self, records: &mut Vec<Unsent>, key: impl Fn(&[u8]) -> Option<String>) -> Result<(), CallError> {
        let mut slot = self.session.lock().await;
        let session = match &mut *slot {
            Some(session) => session,
            None => {
                let client = Client::connect(self.config.clone()).await.map_err(unsent)?;
                let producer =
                    Producer::new(&client, &self.topic, Acks::All, Compression::None).await.map_err(unsent)?;
                slot.insert(Box::new(Session { producer, batches: BTreeMap::new(), partitions: Vec::new() }))
            }
        };
        if session.batches.is_empty() {
            session.encode(records, key).map_err(unsent)?;
        }

        let outcome = session.producer.deliver(&mut session.batches, &mut BTreeMap::new()).await;
        let mut partitions = session.partitions.iter();
        records.retain(|_| partitions.next().is_none_or(|partition| session.batches.contains_key(partition)));
        session.partitions.retain(|partition| session.batches.contains_key(partition));

        let is_rejected = match &outcome {
            Err(Error::Api { code, .. }) => !session.producer.can_retry(*code),
            Err(Error::UnknownPartition { .. }) => true,
            _ => false,
        };
        if is_rejected {
            *slot = None;
        }
        outcome.map_err(unacknowledged)
    }
}

/// Classifies a failure before any record was sent.
fn unsent(error: Error) -> CallError {
    match error.code() {
        Some(ErrorCode::MessageTooLarge) => CallError::Denied(with_remedy(&error)),
        Some(ErrorCode::UnknownTopicOrPartition) => CallError::Unavailable(with_remedy(&error)),
        _ => CallError::of_connect(error),
    }
}

/// The producer reports only its last attempt. An earlier one may have appended the batch and lost the response.
fn unacknowledged(error: Error) -> CallError {
    CallError::Indeterminate(with_remedy(&error))
}

fn with_remedy(error: &Error) -> String {
    match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => format!("{error}; create it with `millrace topic create`"),
        Some(ErrorCode::MessageTooLarge) => format!("{error}; raise the topic's max.message.bytes to 1048588"),
        _ => error.to_string(),
    }
}

impl Session {
    /// Encodes as many leading records as one batch could hold. A larger record goes alone, so it fails no other.
    fn encode(&mut self, records: &[Unsent], key: impl Fn(&[u8]) -> Option<String>) -> Result<(), Error> {
        let count = self.producer.partitions().max(1);
        // As with Kafka's sticky partitioner, the records without a key stay together.
        let sticky = rand::random_range(0..count);
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;

        let mut by_partition = BTreeMap::<i32, Vec<Record>>::new();
        let mut partitions = Vec::new();
        let mut bytes = 0;
        for Unsent { data, .. } in records {
            let key = key(data).map(Bytes::from);
            let partition = key.as_ref().map_or(sticky, |key| partition_for_key(key, count));
            let record = Record { timestamp, key, value: Some(data.clone()), ..Record::default() };
            bytes += estimated_size(&record);
            if bytes > self.producer.max_batch_bytes() && !partitions.is_empty() {
                break;
            }
            partitions.push(partition);
            by_partition.entry(partition).or_default().push(record);
        }

        let batches = by_partition.iter().map(|(index, records)| Ok((*index, self.producer.encode(*index, records)?)));
        self.batches = batches.collect::<Result<_, Error>>()?;
        self.partitions = partitions;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_means_that_nothing_was_done_only_before_the_first_attempt() {
        for code in
            [ErrorCode::TopicAuthorizationFailed, ErrorCode::UnknownTopicOrPartition, ErrorCode::MessageTooLarge]
        {
            let error = millrace_client::check("topic t", code.code(), None).unwrap_err();
            let before = unsent(error.clone());

            assert!(matches!(before, CallError::Denied(_) | CallError::Unavailable(_)));
            assert_eq!(unacknowledged(error), CallError::Indeterminate(before.to_string()));
        }
    }
}
