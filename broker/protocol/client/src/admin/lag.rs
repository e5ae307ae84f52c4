//! What consumers have yet to receive: DescribeLag, or ListOffsets and Fetch for a broker without it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_records::Batches;
use millrace_wire::ClientError;
use millrace_wire::extensions::{ConsumerPosition, DescribeLagRequest, MAX_LAG_POSITIONS, UnreadRange};
use millrace_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use millrace_wire::messages::fetch_response::PartitionData;
use millrace_wire::messages::older::ListOffsetsRequest;
use millrace_wire::messages::older::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use millrace_wire::messages::{BrokerId, FetchRequest};

use super::offsets::{CONSUMER, EARLIEST, LATEST};
use crate::aborted::AbortedFilter;
use crate::client::Client;
use crate::connection::Connection;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::protocol::{IsolationLevel, LAST_VERSION_WITH_TOPIC_NAMES, Offsets, topic_name};

/// Without DescribeLag: the positions for which a leader's records are fetched, and the requests and bytes for each.
const MAX_FETCHED_POSITIONS: usize = 200;
const MAX_FETCHES: usize = 8;
const FETCH_BYTES: i32 = 16 << 10;

impl Client {
    /// The range after each position, in their order. Asks the leaders concurrently, and gives their error where one
    /// fails. A range is `None` if the partition has no leader or an error.
    pub async fn describe_lag(&self, positions: &[ConsumerPosition]) -> Result<LagResponse, Error> {
        self.describe_lag_within(positions, Duration::MAX).await
    }

    /// As [`Client::describe_lag`]. A leader that takes longer than `limit` has a timeout as its error.
    pub async fn describe_lag_within(
        &self,
        positions: &[ConsumerPosition],
        limit: Duration,
    ) -> Result<LagResponse, Error> {
        let mut response = LagResponse { ranges: vec![None; positions.len()], errors: Vec::new() };
        let topics: BTreeSet<&String> = positions.iter().map(|position| &position.topic).collect();
        if topics.is_empty() {
            return Ok(response);
        }
        self.metadata(Some(&topics.into_iter().cloned().collect::<Vec<_>>())).await?;

        let mut by_leader: BTreeMap<i32, (Broker, Vec<usize>)> = BTreeMap::new();
        for (index, position) in positions.iter().enumerate() {
            if let Some(leader) = self.leader(&position.topic, position.partition) {
                by_leader.entry(leader.id).or_insert((leader, Vec::new())).1.push(index);
            }
        }

        let query = async |leader: &Broker, indexes: &[usize]| {
            let wanted: Vec<_> = indexes.iter().map(|index| positions[*index].clone()).collect();
            let call = async { self.broker(leader).connection().await?.describe_lag(&wanted).await };
            let expired = |_| Error::Request(Arc::new(ClientError::Timeout(limit)));
            tokio::time::timeout(limit, call).await.map_err(expired)?
        };
        let results = join_all(by_leader.values().map(|(leader, indexes)| query(leader, indexes))).await;

        for ((_, indexes), result) in by_leader.values().zip(results) {
            match result {
                Ok(ranges) => indexes.iter().zip(ranges).for_each(|(index, range)| response.ranges[*index] = range),
                Err(error) => response.errors.push(error),
            }
        }
        Ok(response)
    }
}

/// The result of [`Client::describe_lag`].
#[derive(Debug)]
pub struct LagResponse {
    pub ranges: Vec<Option<UnreadRange>>,
    /// Of the leaders that did not respond.
    pub errors: Vec<Error>,
}

impl Connection {
    /// As [`Client::describe_lag`], for partitions that this broker leads.
    pub async fn describe_lag(&self, positions: &[ConsumerPosition]) -> Result<Vec<Option<UnreadRange>>, Error> {
        if self.version::<DescribeLagRequest>().is_err() {
            return self.lag_by_fetching(positions).await;
        }

        let mut ranges = Vec::with_capacity(positions.len());
        for chunk in positions.chunks(MAX_LAG_POSITIONS) {
            let response = self.send(&DescribeLagRequest { positions: chunk.to_vec() }).await?;
            check("consumer lag", response.error_code, None)?;
            if response.ranges.len() != chunk.len() {
                return Err(Error::MissingEntry("partition"));
            }
            ranges.extend(response.ranges.into_iter().map(|range| (range.error_code == 0).then_some(range)));
        }
        Ok(ranges)
    }

    /// For Apache Kafka and older releases. Without Read on the topic, a range has no timestamp and includes markers.
    async fn lag_by_fetching(&self, positions: &[ConsumerPosition]) -> Result<Vec<Option<UnreadRange>>, Error> {
        let starts = self.offsets_of(positions, EARLIEST, IsolationLevel::ReadUncommitted).await?;
        let stable = self.offsets_of(positions, LATEST, IsolationLevel::ReadCommitted).await?;
        let ends = self.offsets_of(positions, LATEST, IsolationLevel::ReadUncommitted).await?;

        let range = |position: &ConsumerPosition| {
            let key = (position.topic.clone(), position.partition);
            let log_start_offset = *starts.get(&key)?;
            let high_watermark = *ends.get(&key)?;
            Some(UnreadRange {
                error_code: 0,
                log_start_offset,
                last_stable_offset: *stable.get(&key)?,
                high_watermark,
                first_offset: position.offset.max(log_start_offset).min(high_watermark),
                timestamp: -1,
            })
        };
        let mut ranges: Vec<_> = positions.iter().map(range).collect();

        // The shortest ranges come first, because they may hold nothing but markers.
        let known = positions.iter().zip(&mut ranges).filter_map(|(position, range)| Some((position, range.as_mut()?)));
        let mut lagging: Vec<_> = known.filter(|(_, range)| range.first_offset < range.high_watermark).collect();
        lagging.sort_by_key(|(_, range)| range.high_watermark - range.first_offset);
        for (position, range) in lagging.into_iter().take(MAX_FETCHED_POSITIONS) {
            for _ in 0..MAX_FETCHES {
                let Some(data) = self.fetch_start(position, range).await? else { break };
                if skip_undelivered(data, range) {
                    break;
                }
            }
        }
        Ok(ranges)
    }

    async fn offsets_of(
        &self,
        positions: &[ConsumerPosition],
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Result<Offsets, Error> {
        let mut partitions: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
        for position in positions {
            partitions.entry(&position.topic).or_default().insert(position.partition);
        }

        let entry = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
        let topics = partitions.into_iter().map(|(topic, indexes)| {
            let entries = indexes.into_iter().map(entry).collect();
            ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(entries)
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(CONSUMER))
            .with_isolation_level(isolation as i8)
            .with_topics(topics.collect());

        let mut offsets = Offsets::new();
        for topic in self.send(&request).await?.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                offsets.insert((topic.name.to_string(), partition.partition_index), partition.offset);
            }
        }
        Ok(offsets)
    }

    /// The first batches of a range. `None` if the partition has an error.
    async fn fetch_start(
        &self,
        position: &ConsumerPosition,
        range: &UnreadRange,
    ) -> Result<Option<PartitionData>, Error> {
        // Only `read_committed` lists the aborted transactions, but it returns nothing from the last stable offset on.
        let is_stable = range.first_offset < range.last_stable_offset;
        let isolation = if is_stable { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
        let entry = FetchPartition::default()
            .with_partition(position.partition)
            .with_fetch_offset(range.first_offset)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default().with_topic(topic_name(&position.topic)).with_partitions(vec![entry]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(CONSUMER))
            .with_max_bytes(FETCH_BYTES)
            .with_isolation_level(isolation as i8)
            .with_topics(vec![topic]);

        let version = self.version::<FetchRequest>()?.min(LAST_VERSION_WITH_TOPIC_NAMES);
        let response = self.send_version(version, &request).await?;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).find(|data| data.error_code == 0))
    }
}

/// Advances the range past markers and aborted or empty batches. Returns whether its first record is now known.
fn skip_undelivered(data: PartitionData, range: &mut UnreadRange) -> bool {
    let mut aborted = AbortedFilter::new(data.aborted_transactions.unwrap_or_default());
    for batch in Batches::new(data.records.unwrap_or_default()).map_while(Result::ok) {
        let batch = batch.view();
        range.first_offset = range.first_offset.max(batch.base_offset()).min(range.high_watermark);
        if range.first_offset == range.high_watermark {
            break;
        }
        if !aborted.skip_if_aborted(batch) && !batch.is_control() && batch.count() > 0 {
            range.timestamp = batch.max_timestamp();
            return true;
        }
        range.first_offset = (batch.last_offset() + 1).min(range.high_watermark);
    }
    range.first_offset == range.high_watermark
}
