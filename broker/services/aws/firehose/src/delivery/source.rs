//! Reads a source or staging topic.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use millrace_client::leader::{Fetched, Read};
use millrace_client::position::{BatchEpochs, Position};
use millrace_delivery::failure::{Code, Failure};
use millrace_delivery::kpl::{Aggregate, UserRecord};
use millrace_delivery::positions::truncated;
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

/// Drops the offsets that a truncation removed from the buffers. Returns whether there were any. The ranges keep their
/// epochs, so that a position at the end of an emptied one is still found to be truncated.
pub async fn truncate(topic: &Topic, buffers: &mut [Buffer]) -> Result<bool, ClusterError> {
    let mut is_truncated = false;
    for range in buffers.iter_mut().flat_map(|buffer| &mut buffer.ranges) {
        let to = topic.confirm(range.partition, range.end()).await?.offset.max(range.from);
        is_truncated |= to < range.to;
        range.to = to;
    }
    Ok(is_truncated)
}

/// Reads the buffers of a tiered topic and drops their records, to learn whether the bucket returns them.
pub async fn check_bucket(topic: &Topic, buffers: &[Buffer]) -> Result<(), Failure> {
    if topic.cluster.image().is_tiered(&topic.image()?.name) {
        let mut reader = RangeReader::new(topic, buffers);
        while reader.next().await?.is_some() {}
    }
    Ok(())
}

/// Consecutive records of one partition.
pub struct Stored {
    pub partition: i32,
    pub records: Vec<millrace_client::Record>,
    epochs: BatchEpochs,
}

impl Stored {
    /// See [`unpack`].
    pub fn unpack(self, stream: &DeliveryStream) -> impl Iterator<Item = Record> {
        self.records.into_iter().flat_map(move |record| unpack(stream, self.partition, &self.epochs, record))
    }
}

enum Found {
    Records(Fetched, BatchEpochs),
    Truncated(Position),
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

    /// The next records.
    ///
    /// # Errors
    /// `Source.RecordsExpired` or `Source.Truncated` if an offset was deleted. Skipping it would let a former owner
    /// replace an object with a shorter one.
    pub async fn next(&mut self) -> Result<Option<Stored>, Failure> {
        let Some(range) = self.remaining.pop() else { return Ok(None) };
        let Range { partition, from, to, epoch } = range;
        let topic = self.topic;
        let fetched = topic.cluster.retry(|_| read_start(topic, range)).await;
        let (Fetched { mut records, next_offset, .. }, epochs) = match fetched {
            Ok(Found::Records(fetched, epochs)) => (fetched, epochs),
            Ok(Found::Truncated(end)) => return Err(truncated(partition, end.offset)),
            Err(ClusterError::OutOfRange) => return Err(expired(partition, from)),
            Err(error @ ClusterError::Retriable(_)) => return Err(Failure::new(Code::SourceUnavailable, error)),
            Err(error) => return Err(error.into()),
        };
        records.retain(|record| record.offset < to);
        compact(&mut records);
        if next_offset < to {
            self.remaining.push(Range { from: next_offset, ..range });
        }
        // The records of an earlier release's plan keep their ids.
        let epochs = if epoch.is_some() { epochs } else { BatchEpochs::default() };
        Ok(Some(Stored { partition, records, epochs }))
    }
}

async fn read_start(topic: &Topic, range: Range) -> Result<Found, ClusterError> {
    let Range { partition, from, to, .. } = range;
    let route = topic.route(partition)?;

    let end = route.confirm(range.end()).await?;
    if end.offset < to {
        return Ok(Found::Truncated(end));
    }

    let (fetched, epochs) = route.read_with_epochs(read_from(from)).await?;
    if fetched.next_offset <= from {
        return Err(ClusterError::Retriable(format!("partition {partition} has not committed offset {from}")));
    }
    Ok(Found::Records(fetched, epochs))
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

/// The records that a record of the source stands for: none for a tombstone, and several for an aggregate.
pub fn unpack(
    stream: &DeliveryStream,
    partition: i32,
    epochs: &BatchEpochs,
    stored: millrace_client::Record,
) -> impl Iterator<Item = Record> + use<> {
    let Position { offset, epoch } = epochs.position(stored.offset);
    let arrival = if stored.timestamp > 0 { stored.timestamp } else { stream.created };
    let origin = Origin { partition, offset, arrival, epoch, ..Origin::default() };

    let is_stream = matches!(stream.source.kind, SourceKind::Stream(_));
    let aggregate = stored.value.as_ref().filter(|_| is_stream).and_then(Aggregate::parse);
    let key = stored.key.unwrap_or_default();
    let plain = stored.value.filter(|_| aggregate.is_none()).map(|data| UserRecord { key, data });

    let records = plain.into_iter().chain(aggregate.into_iter().flatten());
    records.zip(0..).map(move |(record, subsequence)| to_record(record, origin, subsequence))
}

fn to_record(UserRecord { key, data }: UserRecord, origin: Origin, subsequence: u32) -> Record {
    Record { origin: Origin { subsequence, ..origin }, key, data, compressed: None, encoded: None }
}
