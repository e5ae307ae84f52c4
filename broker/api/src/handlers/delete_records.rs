//! DeleteRecords (KIP-107; `ReplicaManager.deleteRecords`): advances log start offsets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_metadata::names::is_internal;
use millrace_replica::Partition;
use millrace_security::{Granted, Operation};
use millrace_wire::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use millrace_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use crate::convert::topic_name;
use crate::{Cx, Response, error_codes};

/// Each occupies a blocking thread, and they share a sync.
const CONCURRENT_DELETIONS: usize = 8;

/// A partition and its new log start offset.
type Advanced = Result<(Arc<Partition>, i64), ErrorCode>;

/// Advances the log start offset of every partition, then waits up to the request timeout for the live replicas to
/// follow (`DelayedDeleteRecords.scala`).
pub fn handle(
    cx: Cx,
    request: DeleteRecordsRequest,
) -> impl Future<Output = Response<DeleteRecordsResponse>> + Send + 'static {
    async move {
        let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let image = cx.broker.image();
        let mut pending = Vec::new();
        for (name, partitions) in distinct(&request) {
            let granted = cx.authorize_topic(Operation::Delete, name);
            let advanced = match &granted {
                Ok(topic) => advance_all(&cx, &image, topic, partitions).await,
                Err(error) => partitions.into_keys().map(|index| (index, Err(*error))).collect(),
            };
            pending.push((name, advanced));
        }

        let mut response = DeleteRecordsResponse::default();
        for (name, advanced) in pending {
            let mut out = DeleteRecordsTopicResult::default();
            out.name = topic_name(name);
            for (index, outcome) in advanced {
                out.partitions.push(match outcome {
                    Ok((partition, start)) => await_replicas(index, &partition, start, deadline).await,
                    Err(error) => result(index, Err(error), -1),
                });
            }
            response.topics.push(out);
        }

        Response::Send(response)
    }
}

/// Deduplicates partitions; the last offset wins. As in Kafka, the response omits topics without partitions.
fn distinct(request: &DeleteRecordsRequest) -> BTreeMap<&str, BTreeMap<i32, i64>> {
    let mut topics: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let partitions = topics.entry(&topic.name).or_default();
        partitions.extend(topic.partitions.iter().map(|p| (p.partition_index, p.offset)));
    }
    topics
}

async fn advance_all(
    cx: &Cx,
    image: &Image,
    topic: &Granted<&str>,
    offsets: BTreeMap<i32, i64>,
) -> Vec<(i32, Advanced)> {
    stream::iter(offsets)
        .map(|(index, offset)| async move { (index, advance_log_start(cx, image, topic, index, offset).await) })
        .buffered(CONCURRENT_DELETIONS)
        .collect()
        .await
}

async fn advance_log_start(cx: &Cx, image: &Image, topic: &Granted<&str>, index: i32, offset: i64) -> Advanced {
    image.partition(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = cx.partition(topic, index)?;
    let start = partition.delete_records(offset).await.map_err(|error| error_codes::delete_records(&error))?;
    Ok((partition, start))
}

/// Waits until all live replicas have reached the new log start offset.
async fn await_replicas(
    index: i32,
    partition: &Partition,
    start: i64,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let outcome = partition.wait_for_low_watermark(start, deadline.saturating_duration_since(Instant::now())).await;
    result(index, outcome.map_err(|error| error_codes::commit(&error)), partition.low_watermark())
}

fn result(index: i32, outcome: Result<(), ErrorCode>, low_watermark: i64) -> DeleteRecordsPartitionResult {
    let mut out = DeleteRecordsPartitionResult::default();
    out.partition_index = index;
    out.low_watermark = low_watermark;
    out.error_code = outcome.err().map_or(0, |error| error.code());
    out
}

pub fn refuse(request: &DeleteRecordsRequest, _version: i16, error: ErrorCode) -> DeleteRecordsResponse {
    let mut response = DeleteRecordsResponse::default();
    for topic in &request.topics {
        let mut out = DeleteRecordsTopicResult::default();
        out.name = topic.name.clone();
        out.partitions = topic.partitions.iter().map(|p| result(p.partition_index, Err(error), -1)).collect();
        response.topics.push(out);
    }
    response
}
