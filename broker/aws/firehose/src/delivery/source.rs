//! Reads a source or staging topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use millrace_aws::cluster::{Cluster, ClusterError, Route};
use millrace_client::leader::{Fetched, Read};
use millrace_metadata::{TopicId, TopicImage};

use crate::documents::{Buffer, DeliveryStream, Range, SourceKind};
use crate::failure::{Code, Failure};
use crate::kpl;
use crate::record::{Origin, Record};

const READ_BYTES: usize = 2 * 1024 * 1024;

#[derive(Clone)]
pub struct Topic {
    pub cluster: Cluster,
    pub id: TopicId,
}

impl Topic {
    pub fn source_of(cluster: &Cluster, stream: &DeliveryStream) -> Result<Topic, Failure> {
        let deleted = || Failure::new("Source.NotFound", "the source was deleted; create a new delivery stream");
        Ok(Topic { cluster: cluster.clone(), id: stream.source_topic(&cluster.image()).ok_or_else(deleted)?.id })
    }

    pub fn image(&self) -> Result<Arc<TopicImage>, ClusterError> {
        let topic = self.cluster.image().topic_by_id(&self.id).cloned();
        topic.ok_or_else(|| ClusterError::Retriable(format!("the topic {} does not exist", self.id)))
    }

    pub fn partitions(&self) -> std::ops::Range<i32> {
        0..self.image().map_or(0, |topic| topic.partitions.len() as i32)
    }

    /// Sends a request to the partition's leader, and again while the leader changes.
    pub async fn request<T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        partition: i32,
        send: impl Fn(Route) -> F,
    ) -> Result<T, ClusterError> {
        let send = &send;
        self.cluster.retry(|_| async move { send(self.cluster.route(&self.image()?, partition)).await }).await
    }

    /// The end offsets of the partitions that have a leader.
    pub async fn ends(&self) -> BTreeMap<i32, i64> {
        let mut ends = BTreeMap::new();
        let Ok(topic) = self.image() else { return ends };
        for partition in self.partitions() {
            ends.extend(self.cluster.route(&topic, partition).end().await.map(|end| (partition, end)));
        }
        ends
    }

    /// Reads once, without waiting for records.
    pub async fn read(&self, partition: i32, from: i64) -> Result<Fetched, ClusterError> {
        let read = Read { from, max_bytes: READ_BYTES, wait: Duration::ZERO };
        self.cluster.route(&self.image()?, partition).read(read).await
    }

    /// Drops the offsets that were deleted from the buffers.
    pub async fn trim(&self, buffers: &mut [Buffer]) -> Result<(), ClusterError> {
        for range in buffers.iter_mut().flat_map(|buffer| &mut buffer.ranges) {
            let start = self.request(range.partition, |route| async move { route.start().await }).await?;
            range.from = start.clamp(range.from, range.to);
        }
        Ok(())
    }
}

pub fn expired(partition: i32, offset: i64) -> Failure {
    let message = format!(
        "offset {offset} of partition {partition} was deleted before its delivery; raise the source's retention"
    );
    Failure::new(Code::RecordsExpired, message)
}

/// Reads exactly the offsets of some ranges.
pub struct RangeReader<'a> {
    topic: &'a Topic,
    /// Last first.
    remaining: Vec<Range>,
}

impl<'a> RangeReader<'a> {
    pub fn new(topic: &'a Topic, buffers: &[Buffer]) -> RangeReader<'a> {
        let ranges = buffers.iter().flat_map(|buffer| &buffer.ranges).filter(|range| range.from < range.to);
        RangeReader { topic, remaining: ranges.rev().copied().collect() }
    }

    /// The next records, with their partition.
    ///
    /// # Errors
    /// [`Code::RecordsExpired`] if an offset was deleted. Skipping it would let a former owner replace an object
    /// with a shorter one.
    pub async fn next(&mut self) -> Result<Option<(i32, Vec<millrace_client::Record>)>, Failure> {
        let Some(range) = self.remaining.pop() else { return Ok(None) };
        let Range { partition, from, to } = range;
        let topic = self.topic;
        let read = |_| async move {
            let behind = || ClusterError::Retriable(format!("partition {partition} has not committed offset {from}"));
            Some(topic.read(partition, from).await?).filter(|fetched| fetched.next_offset > from).ok_or_else(behind)
        };
        let Fetched { mut records, next_offset, .. } = match topic.cluster.retry(read).await {
            Err(ClusterError::OutOfRange) => return Err(expired(partition, from)),
            fetched => fetched?,
        };
        records.retain(|record| record.offset < to);
        compact(&mut records);
        if next_offset < to {
            self.remaining.push(Range { from: next_offset, ..range });
        }
        Ok(Some((partition, records)))
    }
}

/// Copies keys and values, so that the records do not keep the rest of a response in memory.
fn compact(records: &mut [millrace_client::Record]) {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let mut copy = BytesMut::with_capacity(records.iter().map(|it| length(&it.key) + length(&it.value)).sum());
    for field in records.iter_mut().flat_map(|record| [&mut record.key, &mut record.value]).flatten() {
        copy.extend_from_slice(field);
        *field = copy.split().freeze();
    }
}

/// Appends the records that a record of the source stands for: none for a tombstone, and several for an aggregate.
pub fn unpack(stream: &DeliveryStream, partition: i32, stored: millrace_client::Record, out: &mut Vec<Record>) {
    let Some(data) = stored.value else { return };
    let arrival = if stored.timestamp > 0 { stored.timestamp } else { stream.created };
    let origin = Origin { partition, offset: stored.offset, arrival, ..Origin::default() };
    let record = Record { origin, key: stored.key.unwrap_or_default(), data, compressed: None };
    let is_stream = matches!(stream.source.kind, SourceKind::Stream(_));
    match is_stream.then(|| kpl::deaggregate(&record)).flatten() {
        Some(records) => out.extend(records),
        None => out.push(record),
    }
}
