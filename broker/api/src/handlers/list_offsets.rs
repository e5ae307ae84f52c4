//! ListOffsets (`ReplicaManager.fetchOffset`, `Partition.fetchOffsetForTimestamp`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_replica::{Isolation, OffsetQuery, OffsetSpec};
use millrace_security::{Granted, Operation};
use millrace_wire::messages::list_offsets_request::ListOffsetsPartition;
use millrace_wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use millrace_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};
use tokio::time::{Instant, timeout_at};

use crate::{Cx, Response, error_codes};

/// The replica ids of a consumer, and of a debugging tool that may query any replica.
const CONSUMER: i32 = -1;
const DEBUGGING: i32 = -2;
/// First version with OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE: i16 = 5;
const READ_COMMITTED: i8 = 1;

/// Lookups of one topic that may wait for the bucket at a time.
const CONCURRENT_LOOKUPS: usize = 16;

/// Queries the partitions sequentially, unless they are tiered.
pub fn handle(
    cx: Cx,
    request: ListOffsetsRequest,
) -> impl Future<Output = Response<ListOffsetsResponse>> + Send + 'static {
    async move {
        let image = cx.broker.image();
        let options = ReadOptions {
            isolation: match (request.replica_id, request.isolation_level) {
                (CONSUMER, READ_COMMITTED) => Isolation::ReadCommitted,
                (CONSUMER, _) => Isolation::ReadUncommitted,
                (_, _) => Isolation::LogEnd,
            },
            any_replica: request.replica_id == DEBUGGING,
            remote_deadline: remote_deadline(&cx, &request),
        };

        let mut response = ListOffsetsResponse::default();
        for (name, partitions) in distinct(&request) {
            let mut out =
                ListOffsetsTopicResponse { name: name.to_owned(), partitions: Vec::with_capacity(partitions.len()) };
            let granted = cx.authorize_topic(Operation::Describe, name);
            let partitions: Vec<_> = partitions.into_iter().collect();
            for group in partitions.chunks(if image.is_tiered(name) { CONCURRENT_LOOKUPS } else { 1 }) {
                let lookups =
                    group.iter().map(|(index, requested)| lookup(&cx, &image, &options, &granted, *index, requested));
                out.partitions.extend(join_all(lookups).await);
            }

            response.topics.push(out);
        }

        Response::Send(response)
    }
}

async fn lookup(
    cx: &Cx,
    image: &Image,
    options: &ReadOptions,
    granted: &Result<Granted<&str>, ErrorCode>,
    index: i32,
    requested: &Requested<'_>,
) -> ListOffsetsPartitionResponse {
    let found = match (granted, requested) {
        (Err(error), _) => Err(*error),
        (Ok(_), Requested::Duplicate) => Err(ErrorCode::InvalidRequest),
        (Ok(topic), Requested::Once(requested)) => find(cx, image, options, topic, requested).await,
    };
    result(index, found)
}

/// The request's own timeout (KIP-1075), or else the broker's.
fn remote_deadline(cx: &Cx, request: &ListOffsetsRequest) -> Instant {
    let requested_ms = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    let timeout_ms = requested_ms.unwrap_or(cx.broker.config.current().tiering.lookup_timeout_ms);
    Instant::now() + Duration::from_millis(timeout_ms.min(u32::MAX.into()))
}

struct ReadOptions {
    isolation: Isolation,
    any_replica: bool,
    /// When lookups in the bucket end.
    remote_deadline: Instant,
}

/// The request for one partition. Duplicates are rejected.
enum Requested<'a> {
    Once(&'a ListOffsetsPartition),
    Duplicate,
}

/// Deduplicates partitions. As in Kafka, the response omits topics without partitions.
fn distinct(request: &ListOffsetsRequest) -> BTreeMap<&str, BTreeMap<i32, Requested<'_>>> {
    let mut topics: BTreeMap<&str, BTreeMap<i32, Requested<'_>>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let partitions = topics.entry(&topic.name).or_default();
        for requested in &topic.partitions {
            let entry = partitions.entry(requested.partition_index);
            entry.and_modify(|seen| *seen = Requested::Duplicate).or_insert(Requested::Once(requested));
        }
    }
    topics
}

/// Interprets a timestamp. Returns `None` if the version does not support it.
fn offset_spec(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    let (spec, since) = match timestamp {
        -1 => (OffsetSpec::Latest, 1),
        -2 => (OffsetSpec::Earliest, 1),
        -3 => (OffsetSpec::MaxTimestamp, 7),
        -4 => (OffsetSpec::EarliestLocal, 8),
        -5 => (OffsetSpec::LatestTiered, 9),
        -6 => (OffsetSpec::EarliestPendingUpload, 11),
        time if time >= 0 => (OffsetSpec::Timestamp(time), 1),
        _ => return None,
    };

    (version >= since).then_some(spec)
}

/// Offset, timestamp and leader epoch; -1 where absent.
type OffsetResult = (i64, i64, i32);

async fn find(
    cx: &Cx,
    image: &Image,
    options: &ReadOptions,
    topic: &Granted<&str>,
    requested: &ListOffsetsPartition,
) -> Result<OffsetResult, ErrorCode> {
    let index = requested.partition_index;
    let spec = offset_spec(requested.timestamp, cx.version()).ok_or(ErrorCode::UnsupportedVersion)?;
    image.partition(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;

    let partition = cx.partition(topic, index)?;
    let query = OffsetQuery {
        spec,
        isolation: options.isolation,
        current_leader_epoch: requested.current_leader_epoch,
        any_replica: options.any_replica,
    };

    let lookup = partition.list_offset(query);
    let may_use_bucket = matches!(spec, OffsetSpec::MaxTimestamp | OffsetSpec::Timestamp(_)) && image.is_tiered(topic);
    let found = if may_use_bucket {
        timeout_at(options.remote_deadline, lookup).await.map_err(|_| ErrorCode::RequestTimedOut)?
    } else {
        lookup.await
    };

    match found {
        Ok(Some(found)) => Ok((found.offset, found.timestamp, found.leader_epoch)),
        Ok(None) => Ok((-1, -1, -1)),
        Err(error) => Err(match error_codes::read(&error) {
            ErrorCode::OffsetNotAvailable if cx.version() < OFFSET_NOT_AVAILABLE => ErrorCode::LeaderNotAvailable,
            code => code,
        }),
    }
}

fn result(partition_index: i32, found: Result<OffsetResult, ErrorCode>) -> ListOffsetsPartitionResponse {
    let (offset, timestamp, leader_epoch) = found.unwrap_or((-1, -1, -1));
    let error_code = found.err().map_or(0, ErrorCode::code);
    ListOffsetsPartitionResponse { partition_index, error_code, timestamp, offset, leader_epoch }
}

pub fn refuse(request: &ListOffsetsRequest, _version: i16, error: ErrorCode) -> ListOffsetsResponse {
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(|partition| result(partition.partition_index, Err(error))).collect(),
    });
    ListOffsetsResponse { topics: topics.collect(), throttle_time_ms: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_wire::messages::list_offsets_request::ListOffsetsTopic;

    #[test]
    fn special_timestamps_require_their_versions() {
        let first = |timestamp| (0..=11).find(|version| offset_spec(timestamp, *version).is_some());
        assert_eq!([0, -1, -2].map(first), [Some(1); 3]);
        assert_eq!([-3, -4, -5, -6].map(first), [Some(7), Some(8), Some(9), Some(11)]);
        assert_eq!([-7, i64::MIN].map(first), [None; 2]);
    }

    #[test]
    fn duplicate_partitions_are_detected() {
        let partition = |partition_index| ListOffsetsPartition { partition_index, ..Default::default() };
        let topic = |name: &str, partitions| ListOffsetsTopic { name: name.to_owned(), partitions };
        let topics =
            vec![topic("a", vec![partition(1), partition(0)]), topic("b", Vec::new()), topic("a", vec![partition(1)])];
        let request = ListOffsetsRequest { topics, ..Default::default() };
        let distinct = distinct(&request);
        assert_eq!(distinct.keys().collect::<Vec<_>>(), [&"a"]);
        assert!(matches!(distinct["a"][&0], Requested::Once(_)));
        assert!(matches!(distinct["a"][&1], Requested::Duplicate));
    }
}
