//! Reads a source or staging topic.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use millrace_client::leader::{Fetched, Read};
use millrace_delivery::failure::{Code, Failure};
use millrace_delivery::kpl::{self, UserRecord};
use millrace_delivery::topic::{Topic, expired};
use millrace_frontend::cluster::{Cluster, ClusterError};

use crate::documents::{Buffer, DeliveryStream, Range, SourceKind};
use crate::record::{Origin, Record};

const READ_BYTES: usize = 2 * 1024 * 1024;

pub fn source_of(cluster: &Cluster, stream: &DeliveryStream) -> Result<Topic, Failure> {
    match stream.source_topic(&cluster.image()) {
        Some(topic) => Ok(Topic { cluster: cluster.clone(), id: topic.id }),
        None => Err(Failure::new("Source.NotFound", "the source was deleted; create a new delivery stream")),
    }
}

/// A read that does not wait for records.
pub fn read_from(from: i64) -> Read {
    Read { from, max_bytes: READ_BYTES, wait: Duration::ZERO }
}

/// Drops the offsets that were deleted from the buffers. Returns whether there were any.
pub async fn trim(topic: &Topic, buffers: &mut [Buffer]) -> Result<bool, ClusterError> {
    let mut is_trimmed = false;
    for range in buffers.iter_mut().flat_map(|buffer| &mut buffer.ranges) {
        let start = topic.request(range.partition, |route| async move { route.start().await }).await?;
        let from = start.clamp(range.from, range.to);
        is_trimmed |= from > range.from;
        range.from = from;
    }
    Ok(is_trimmed)
}

/// Reads the buffers of a tiered topic and drops their records, to learn whether the bucket returns them.
pub async fn check_bucket(topic: &Topic, buffers: &[Buffer]) -> Result<(), Failure> {
    if topic.cluster.image().is_tiered(&topic.image()?.name) {
        let mut reader = RangeReader::new(topic, buffers);
        while reader.next().await?.is_some() {}
    }
    Ok(())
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
    /// `Source.RecordsExpired` if an offset was deleted. Skipping it would let a former owner replace an object
    /// with a shorter one.
    pub async fn next(&mut self) -> Result<Option<(i32, Vec<millrace_client::Record>)>, Failure> {
        let Some(range) = self.remaining.pop() else { return Ok(None) };
        let Range { partition, from, to } = range;
        let topic = self.topic;
        let fetched = topic.cluster.retry(|_| read_past(topic, partition, from)).await;
        let Fetched { mut records, next_offset, .. } = match fetched {
            Err(ClusterError::OutOfRange) => return Err(expired(partition, from)),
            Err(error @ ClusterError::Retriable(_)) => return Err(Failure::new(Code::SourceUnavailable, error)),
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

async fn read_past(topic: &Topic, partition: i32, from: i64) -> Result<Fetched, ClusterError> {
    let fetched = topic.cluster.route(&topic.image()?, partition).read(read_from(from)).await?;
    if fetched.next_offset <= from {
        return Err(ClusterError::Retriable(format!("partition {partition} has not committed offset {from}")));
    }
    Ok(fetched)
}

/// Copies keys and values, so that the records do not keep the rest of a response in memory.
fn compact(records: &mut [millrace_client::Record]) {
    let bytes = records.iter().flat_map(|record| [&record.key, &record.value]).flatten().map(Bytes::len).sum();
    let mut copy = BytesMut::with_capacity(bytes);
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

    let is_stream = matches!(stream.source.kind, SourceKind::Stream(_));
    if is_stream && let Some(records) = kpl::deaggregate(&data) {
        out.extend(records.into_iter().zip(0..).map(|(record, subsequence)| to_record(record, origin, subsequence)));
    } else {
        out.push(to_record(UserRecord { key: stored.key.unwrap_or_default(), data }, origin, 0));
    }
}

fn to_record(UserRecord { key, data }: UserRecord, origin: Origin, subsequence: u32) -> Record {
    Record { origin: Origin { subsequence, ..origin }, key, data, compressed: None, encoded: None }
}
