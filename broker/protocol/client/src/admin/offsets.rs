//! ListOffsets, and the timestamps of batches.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;
use millrace_records::BatchView;
use millrace_records::batch::MAGIC_V2;
use millrace_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use millrace_wire::messages::older::ListOffsetsRequest;
use millrace_wire::messages::older::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use millrace_wire::messages::{BrokerId, FetchRequest, MetadataResponse};

use crate::client::Client;
use crate::error::Error;
use crate::metadata::Broker;
use crate::protocol::{IsolationLevel, LAST_VERSION_WITH_TOPIC_NAMES, Offsets, TopicPartition, name_of, topic_name};

/// The ListOffsets timestamp for the log start offset.
pub const EARLIEST: i64 = -2;
/// For the high watermark.
pub const LATEST: i64 = -1;
/// For the record with the highest timestamp (KIP-734).
pub const MAX_TIMESTAMP: i64 = -3;
/// For the first offset on the leader's disk (KIP-405).
pub const EARLIEST_LOCAL: i64 = -4;

/// The replica ids of a consumer, and of a tool that also sees records above the high watermark.
pub(super) const CONSUMER: i32 = -1;
const DEBUGGING: i32 = -2;

/// The pause before leaders are asked again.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The offset and the timestamp of each partition that has a leader, or its error code.
type Lookups = BTreeMap<TopicPartition, Result<(i64, i64), i16>>;

/// Timestamps of a batch, in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchTimestamps {
    pub first: i64,
    pub max: i64,
}

impl Client {
    /// The offsets at a timestamp in ms, [`EARLIEST`] or [`LATEST`], of the partitions in `metadata` that pass the
    /// filter. Omits a partition that has no leader or an error.
    pub async fn list_offsets(
        &self,
        metadata: &MetadataResponse,
        filter: impl Fn(&str, i32) -> bool,
        timestamp: i64,
    ) -> Result<Offsets, Error> {
        let found = self.list_offsets_with_timestamps(metadata, filter, timestamp).await?;
        Ok(found.into_iter().map(|(key, (offset, _))| (key, offset)).collect())
    }

    /// As [`Client::list_offsets`], but omits no partition: it follows leader elections for the request timeout.
    ///
    /// # Errors
    /// The last failure: an unreachable leader, or [`Error::FetchTimeout`] for a partition without an offset.
    pub async fn list_all_offsets(
        &self,
        metadata: &MetadataResponse,
        filter: impl Fn(&str, i32) -> bool,
        timestamp: i64,
    ) -> Result<Offsets, Error> {
        self.list_all_offsets_as(metadata, filter, timestamp, IsolationLevel::ReadUncommitted).await
    }

    /// As [`Client::list_all_offsets`]. For a reader of committed records, [`LATEST`] is the last stable offset.
    pub async fn list_all_offsets_as(
        &self,
        metadata: &MetadataResponse,
        filter: impl Fn(&str, i32) -> bool,
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Result<Offsets, Error> {
        let names: Vec<String> = metadata.topics.iter().map(|topic| name_of(topic).to_owned()).collect();
        let partitions = metadata.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index))
        });
        let wanted: Vec<TopicPartition> = partitions.filter(|(topic, index)| filter(topic, *index)).collect();
        let mut refreshed = None;
        let mut failing_since = None;

        loop {
            let leaders = refreshed.as_ref().unwrap_or(metadata);
            let lookups = self.query_offsets(leaders, &filter, CONSUMER, timestamp, isolation);
            let error = match lookups.await {
                // A refreshed topic can have more partitions.
                Ok(found) => match wanted.iter().map(|key| Ok((key.clone(), offset_of(&found, key)?))).collect() {
                    Ok(offsets) => return Ok(offsets),
                    Err(error) => error,
                },
                Err(error) if error.is_connection_failure() => error,
                Err(error) => return Err(error),
            };
            if failing_since.get_or_insert_with(Instant::now).elapsed() > self.config().request_timeout {
                return Err(error);
            }

            tokio::time::sleep(RETRY_BACKOFF).await;
            refreshed = self.refresh_leaders(&names).await.ok().or(refreshed);
        }
    }

    /// As [`Client::list_offsets`], with each record's timestamp. Both are −1 if there is no such record.
    pub async fn list_offsets_with_timestamps(
        &self,
        metadata: &MetadataResponse,
        filter: impl Fn(&str, i32) -> bool,
        timestamp: i64,
    ) -> Result<BTreeMap<TopicPartition, (i64, i64)>, Error> {
        let found = self.query_offsets(metadata, filter, CONSUMER, timestamp, IsolationLevel::ReadUncommitted).await?;
        Ok(found.into_iter().filter_map(|(key, lookup)| Some((key, lookup.ok()?))).collect())
    }

    /// The first offset of the oldest open transaction, or else the high watermark.
    pub async fn last_stable_offsets(&self, metadata: &MetadataResponse) -> Result<Offsets, Error> {
        let found = self.query_offsets(metadata, |_, _| true, CONSUMER, LATEST, IsolationLevel::ReadCommitted).await?;
        Ok(successful_offsets(found))
    }

    /// The leaders' log end offsets, which include the records above the high watermark.
    pub async fn log_end_offsets(&self, metadata: &MetadataResponse) -> Result<Offsets, Error> {
        let found =
            self.query_offsets(metadata, |_, _| true, DEBUGGING, LATEST, IsolationLevel::ReadUncommitted).await?;
        Ok(successful_offsets(found))
    }

    async fn query_offsets(
        &self,
        metadata: &MetadataResponse,
        filter: impl Fn(&str, i32) -> bool,
        replica_id: i32,
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Result<Lookups, Error> {
        let mut by_leader: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();
        for topic in &metadata.topics {
            let name = name_of(topic);
            for partition in topic.partitions.iter().filter(|partition| filter(name, partition.partition_index)) {
                let index = partition.partition_index;
                let entry = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
                let topics = by_leader.entry(partition.leader_id.0).or_default();
                match topics.last_mut().filter(|last| last.name.as_str() == name) {
                    Some(last) => last.partitions.push(entry),
                    None => {
                        topics
                            .push(ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(vec![entry]));
                    }
                }
            }
        }

        let mut found = BTreeMap::new();
        for broker in &metadata.brokers {
            let Some(topics) = by_leader.remove(&broker.node_id.0) else { continue };
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(replica_id))
                .with_isolation_level(isolation as i8)
                .with_topics(topics);
            let response = self.broker(&Broker::from(broker)).send(&request).await?;

            for topic in &response.topics {
                for partition in &topic.partitions {
                    let code = partition.error_code;
                    let lookup = if code == 0 { Ok((partition.offset, partition.timestamp)) } else { Err(code) };
                    found.insert((topic.name.to_string(), partition.partition_index), lookup);
                }
            }
        }

        Ok(found)
    }

    /// The timestamps of the batches that contain these offsets. Omits a partition that has no leader or an error.
    pub async fn batch_timestamps(
        &self,
        metadata: &MetadataResponse,
        offsets: &Offsets,
    ) -> Result<BTreeMap<TopicPartition, BatchTimestamps>, Error> {
        let mut found = BTreeMap::new();
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let key = (name_of(topic).to_owned(), partition.partition_index);
                let leader = metadata.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
                let (Some(offset), Some(leader)) = (offsets.get(&key), leader) else { continue };

                // A broker returns one whole batch despite the size limit, but only for a request's first partition.
                let entry = FetchPartition::default()
                    .with_partition(key.1)
                    .with_fetch_offset(*offset)
                    .with_partition_max_bytes(1);
                let topic = FetchTopic::default().with_topic(topic_name(&key.0)).with_partitions(vec![entry]);
                let request = FetchRequest::default()
                    .with_replica_id(BrokerId(CONSUMER))
                    .with_max_bytes(1)
                    .with_min_bytes(0)
                    .with_topics(vec![topic]);
                let response = self.broker(&leader.into()).send_up_to(LAST_VERSION_WITH_TOPIC_NAMES, &request).await?;
                let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
                let batch =
                    partitions.filter(|partition| partition.error_code == 0).find_map(|partition| partition.records);
                found.extend(batch.as_deref().and_then(timestamps).map(|timestamps| (key, timestamps)));
            }
        }

        Ok(found)
    }
}

fn successful_offsets(lookups: Lookups) -> Offsets {
    lookups.into_iter().filter_map(|(key, lookup)| Some((key, lookup.ok()?.0))).collect()
}

fn offset_of(lookups: &Lookups, partition: &TopicPartition) -> Result<i64, Error> {
    let code = match lookups.get(partition) {
        Some(Ok((offset, _))) => return Ok(*offset),
        Some(Err(code)) => ErrorCode::from_code(*code),
        None => None,
    };

    let (topic, index) = partition.clone();
    let cause = match code {
        // The leader cannot read its disk or the bucket.
        Some(code @ (ErrorCode::KafkaStorageError | ErrorCode::RequestTimedOut)) => {
            let resource = format!("partition {topic}-{index}");
            Error::Api { resource, code, message: code.default_message().to_owned() }
        }
        _ => Error::NoLeader { topic: topic.clone(), partitions: vec![index] },
    };
    Err(Error::FetchTimeout { topic, partition: index, cause: Box::new(cause) })
}

fn timestamps(batch: &[u8]) -> Option<BatchTimestamps> {
    let batch = BatchView::new(batch).filter(|batch| batch.magic() == MAGIC_V2)?;
    Some(BatchTimestamps { first: batch.base_timestamp(), max: batch.max_timestamp() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_legacy_batches_have_no_timestamps() {
        let mut batch = vec![0; 61];
        (batch[16], batch[34], batch[42]) = (2, 7, 9);
        assert_eq!(timestamps(&batch), Some(BatchTimestamps { first: 7, max: 9 }));
        assert_eq!(timestamps(&batch[..40]), None);
        batch[16] = 1;
        assert_eq!(timestamps(&batch), None);
        assert_eq!(timestamps(&[]), None);
    }
}
