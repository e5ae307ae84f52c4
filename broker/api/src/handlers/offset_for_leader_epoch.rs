//! OffsetForLeaderEpoch (KIP-101, KIP-320; `ReplicaManager.lastOffsetForLeaderEpoch`): the end offset of an epoch,
//! which lets the client detect log truncation.

use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_security::{Granted, Operation};
use millrace_wire::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use millrace_wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use millrace_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::{Cx, Response, error_codes};

/// The epoch and end offset returned for an unknown epoch.
const UNDEFINED: (i32, i64) = (-1, -1);

/// Queries the partitions sequentially.
pub fn handle(
    cx: Cx,
    request: OffsetForLeaderEpochRequest,
) -> impl Future<Output = Response<OffsetForLeaderEpochResponse>> + Send + 'static {
    async move {
        let image = cx.broker.image();
        let cluster_wide = cx.cluster_wide_grant(Operation::ClusterAction);
        let mut response = OffsetForLeaderEpochResponse::default();
        let mut is_current = None;

        for topic in &request.topics {
            let mut out = OffsetForLeaderTopicResult::default();
            out.topic = topic.topic.clone();
            let name: &str = &topic.topic;
            let granted = match cluster_wide {
                Some(cluster) => Ok(cluster.map(|_| name)),
                None => cx.authorize_topic(Operation::Describe, name),
            };

            for requested in &topic.partitions {
                let found = match &granted {
                    Ok(topic) => find_confirmed(&cx, &image, topic, requested, &mut is_current).await,
                    Err(error) => Err(*error),
                };
                out.partitions.push(result(requested.partition, found));
            }
            response.topics.push(out);
        }

        Response::Send(response)
    }
}

/// A client with an epoch above the leader's may have obtained it from a newer leader. An undefined result would make
/// it assume data loss, so the broker first confirms that it is still the leader. `is_current` caches that check for
/// the request.
async fn find_confirmed(
    cx: &Cx,
    image: &Image,
    topic: &Granted<&str>,
    requested: &OffsetForLeaderPartition,
    is_current: &mut Option<bool>,
) -> Result<(i32, i64), ErrorCode> {
    let found = find(cx, image, topic, requested).await?;
    if found != UNDEFINED
        || requested.leader_epoch <= image.partition(topic, requested.partition).map_or(-1, |p| p.leader_epoch)
    {
        return Ok(found);
    }

    if is_current.is_none() {
        *is_current = Some(cx.broker.confirm_metadata_current().await);
    }
    match is_current {
        Some(true) => find(cx, &cx.broker.image(), topic, requested).await,
        _ => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Returns the epoch and its end offset, or [`UNDEFINED`].
async fn find(
    cx: &Cx,
    image: &Image,
    topic: &Granted<&str>,
    requested: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ErrorCode> {
    image.partition(topic, requested.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = cx.partition(topic, requested.partition)?;
    let end = partition.end_offset_for_epoch(requested.current_leader_epoch, requested.leader_epoch).await;
    end.map(|end| (end.epoch, end.end)).map_err(|error| error_codes::read(&error))
}

fn result(index: i32, found: Result<(i32, i64), ErrorCode>) -> EpochEndOffset {
    let mut out = EpochEndOffset::default();
    out.partition = index;
    match found {
        Ok((epoch, end_offset)) => (out.leader_epoch, out.end_offset) = (epoch, end_offset),
        Err(error) => out.error_code = error.code(),
    }
    out
}

pub fn refuse(request: &OffsetForLeaderEpochRequest, _version: i16, error: ErrorCode) -> OffsetForLeaderEpochResponse {
    let mut response = OffsetForLeaderEpochResponse::default();
    for topic in &request.topics {
        let mut out = OffsetForLeaderTopicResult::default();
        out.topic = topic.topic.clone();
        out.partitions = topic.partitions.iter().map(|p| result(p.partition, Err(error))).collect();
        response.topics.push(out);
    }
    response
}
