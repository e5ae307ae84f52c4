//! Fetch and ListOffsets requests to one broker of the source.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use millrace_client::admin::offsets::EARLIEST;
use millrace_client::{Client, Connection, Error, IsolationLevel, check, name_of, topic_name};
use millrace_metadata::{ErrorCode, TopicId};
use millrace_records::legacy;
use millrace_replica::copy::{SourceData, SourceEnds, SourcePosition};
use millrace_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use millrace_wire::messages::fetch_response::PartitionData;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;
use millrace_wire::messages::older::ListOffsetsRequest;
use millrace_wire::messages::older::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use millrace_wire::messages::{BrokerId, FetchRequest};
use millrace_wire::{ClientError, decode_response};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::error::code_of;

/// The first version with `last_fetched_epoch` (KIP-595), and the last one that names topics.
pub(crate) const FIRST_VERSION: i16 = 12;
const LAST_VERSION: i16 = 16;
/// While the source has records to return. Before 3.8, Kafka abandons a read from its bucket after this wait.
pub(crate) const BEHIND_WAIT_MS: i32 = 10_000;
/// The longest pause that the source's quota can impose at once.
const MAX_THROTTLE: Duration = Duration::from_secs(60);
/// How long [`read`] repeats a fetch that the quota has emptied.
const QUOTA_TIMEOUT: Duration = Duration::from_secs(45);
const MIN_FETCH_BYTES: i32 = 4 << 10;
pub(crate) const OVER_QUOTA: &str = "the source's quota lets no batch through; raise consumer_byte_rate of the link's \
    user there to more than a tenth of the largest batch";

/// A partition of the source, with its leader epoch according to the source's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourcePartition {
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    pub index: i32,
    pub leader_epoch: i32,
}

/// A topic as a Fetch response identifies it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

impl SourcePartition {
    /// Appends this partition to the topics of a request.
    pub fn add_to(&self, topics: &mut Vec<FetchTopic>, position: SourcePosition, max_bytes: i32) {
        let entry = FetchPartition::default()
            .with_partition(self.index)
            .with_current_leader_epoch(self.leader_epoch)
            .with_fetch_offset(position.offset)
            .with_last_fetched_epoch(position.last_epoch)
            .with_partition_max_bytes(max_bytes);

        match topics.last_mut().filter(|last| **last.topic == *self.topic) {
            Some(last) => last.partitions.push(entry),
            None => topics.push(
                FetchTopic::default()
                    .with_topic(topic_name(&self.topic))
                    .with_topic_id(Uuid::from_bytes(self.topic_id.0))
                    .with_partitions(vec![entry]),
            ),
        }
    }
}

/// With topic ids, a fetch cannot return the records of a recreated topic.
pub(crate) fn version(connection: &Connection, has_topic_ids: bool) -> Result<i16, Error> {
    let highest = connection.version::<FetchRequest>()?.min(LAST_VERSION);
    Ok(if has_topic_ids { highest } else { FIRST_VERSION })
}

/// A `read_committed` consumer's request without a session.
pub(crate) fn request(topics: Vec<FetchTopic>, max_bytes: i32, max_wait_ms: i32) -> FetchRequest {
    FetchRequest::default()
        .with_isolation_level(IsolationLevel::ReadCommitted as i8)
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_session_epoch(-1)
        .with_topics(topics)
}

pub(crate) struct Fetched {
    pub session_id: i32,
    pub throttle_ms: i32,
    pub bytes: usize,
    pub partitions: Vec<FetchedPartition>,
}

impl Fetched {
    /// Whether the source's quota has emptied the response, which then says nothing about the partitions.
    pub fn is_refused(&self) -> bool {
        self.throttle_ms > 0 && self.partitions.is_empty()
    }

    pub fn throttle_time(&self) -> Duration {
        Duration::from_millis(self.throttle_ms.max(0).unsigned_abs().into()).min(MAX_THROTTLE)
    }
}

/// The size of the next request after the quota has refused one.
pub(crate) fn smaller(bytes: i32) -> i32 {
    (bytes / 4).max(MIN_FETCH_BYTES)
}

pub(crate) struct FetchedPartition {
    pub topic: TopicKey,
    pub index: i32,
    pub data: Result<SourceData, ErrorCode>,
}

/// The records of each partition are an exclusive part of the response's buffer, so that they can change in place.
pub(crate) async fn send(connection: &Connection, version: i16, request: &FetchRequest) -> Result<Fetched, Error> {
    let body = connection.send_for_body(version, request).await?;
    let response = decode_response::<FetchRequest>(body.clone(), version).map_err(ClientError::Codec)?;
    check("fetch", response.error_code, None)?;

    let mut fetched = Fetched {
        session_id: response.session_id,
        throttle_ms: response.throttle_time_ms,
        bytes: 0,
        partitions: Vec::new(),
    };
    let mut ranges = Vec::new();

    for topic in &response.responses {
        let key = if version > FIRST_VERSION {
            TopicKey::Id(TopicId(topic.topic_id.into_bytes()))
        } else {
            TopicKey::Name(topic.topic.as_str().into())
        };

        for partition in &topic.partitions {
            let index = partition.partition_index;
            fetched.partitions.push(FetchedPartition { topic: key.clone(), index, data: without_records(partition) });
            ranges.push(partition.records.as_ref().and_then(|records| range_in(&body, records)));
        }
    }

    // This releases every other reference to the buffer.
    drop(response);
    let mut rest = BytesMut::from(body);
    let mut consumed = 0;

    for (partition, range) in fetched.partitions.iter_mut().zip(ranges) {
        if let (Ok(SourceData::Records(records, _)), Some(range)) = (&mut partition.data, range) {
            rest.advance(range.start - consumed);
            *records = rest.split_to(range.len());
            consumed = range.end;
            fetched.bytes += range.len();
        }
    }
    Ok(fetched)
}

/// The decoder slices the body without copying it. `None` for an empty part.
fn range_in(body: &Bytes, part: &Bytes) -> Option<Range<usize>> {
    let start = part.as_ptr().addr().checked_sub(body.as_ptr().addr())?;
    Some(start..start + part.len()).filter(|range| !range.is_empty() && range.end <= body.len())
}

fn without_records(partition: &PartitionData) -> Result<SourceData, ErrorCode> {
    let ends = SourceEnds {
        log_start: partition.log_start_offset,
        last_stable: partition.last_stable_offset,
        high_watermark: partition.high_watermark,
    };

    match code_of(partition.error_code) {
        ErrorCode::None if partition.diverging_epoch.end_offset >= 0 => Ok(SourceData::Diverged),
        ErrorCode::None if partition.preferred_read_replica.0 >= 0 => Err(ErrorCode::PreferredLeaderNotAvailable),
        ErrorCode::None => Ok(SourceData::Records(BytesMut::new(), ends)),
        ErrorCode::OffsetOutOfRange => Ok(SourceData::OutOfRange),
        code => Err(code),
    }
}

/// The log start offset or the error of each partition, in their order.
pub(crate) async fn log_starts(
    connection: &Connection,
    partitions: &[&SourcePartition],
) -> Result<Vec<Result<i64, ErrorCode>>, Error> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|topic| {
        ListOffsetsTopic::default()
            .with_name(topic_name(&topic[0].topic))
            .with_partitions(topic.iter().copied().map(earliest_offset_query).collect())
    });
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let response = connection.send(&request).await?;

    let mut found = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let result = match code_of(partition.error_code) {
                ErrorCode::None if partition.offset >= 0 => Ok(partition.offset),
                ErrorCode::None => Err(ErrorCode::OffsetNotAvailable),
                code => Err(code),
            };
            found.insert((topic.name.as_str(), partition.partition_index), result);
        }
    }

    let results = partitions.iter().map(|partition| found.get(&(&*partition.topic, partition.index)).copied());
    Ok(results.map(|result| result.unwrap_or(Err(ErrorCode::UnknownServerError))).collect())
}

fn earliest_offset_query(partition: &SourcePartition) -> ListOffsetsPartition {
    ListOffsetsPartition::default()
        .with_partition_index(partition.index)
        .with_current_leader_epoch(partition.leader_epoch)
        .with_timestamp(EARLIEST)
}

/// Reads one partition from `offset`, or from its start if that is higher. Returns whole batches of format 2.
pub(crate) async fn read(
    client: &Client,
    topic: &MetadataResponseTopic,
    index: i32,
    offset: i64,
    mut max_bytes: i32,
) -> Result<(BytesMut, SourceEnds), Error> {
    let name = name_of(topic);
    let partition = SourcePartition { topic: name.into(), topic_id: super::topic_id(topic), index, leader_epoch: -1 };
    let connection = client.leader_connection(name, index).await?;
    let start =
        log_starts(&connection, &[&partition]).await?.remove(0).map_err(|code| partition_error(name, index, code))?;

    let position = SourcePosition { offset: offset.max(start), last_epoch: -1 };
    let version = version(&connection, !partition.topic_id.is_zero())?;
    let began = Instant::now();
    let mut wait_ms = 0;

    while began.elapsed() < QUOTA_TIMEOUT {
        let mut topics = Vec::new();
        partition.add_to(&mut topics, position, max_bytes);
        let mut fetched = send(&connection, version, &request(topics, max_bytes, wait_ms)).await?;
        if fetched.is_refused() {
            max_bytes = smaller(max_bytes);
            sleep(fetched.throttle_time()).await;
            continue;
        }

        match fetched.partitions.pop().ok_or(Error::MissingEntry("partition"))?.data {
            Ok(SourceData::Records(records, ends))
                if records.is_empty() && wait_ms == 0 && position.offset < ends.last_stable =>
            {
                wait_ms = BEHIND_WAIT_MS;
            }
            Ok(SourceData::Records(records, ends)) => {
                return Ok((
                    legacy::up_convert(records).map_err(|error| Error::CorruptBatch(error.to_string()))?,
                    ends,
                ));
            }
            Ok(_) => return Err(partition_error(name, index, ErrorCode::OffsetOutOfRange)),
            Err(code) => return Err(partition_error(name, index, code)),
        }
    }

    let resource = format!("partition {name}-{index}");
    Err(Error::Api { resource, code: ErrorCode::ThrottlingQuotaExceeded, message: OVER_QUOTA.to_owned() })
}

fn partition_error(name: &str, index: i32, code: ErrorCode) -> Error {
    Error::Api { resource: format!("partition {name}-{index}"), code, message: code.default_message().to_owned() }
}
