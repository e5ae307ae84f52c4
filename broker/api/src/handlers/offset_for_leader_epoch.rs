//! OffsetForLeaderEpoch (KIP-101, KIP-320; `ReplicaManager.lastOffsetForLeaderEpoch`): where an epoch ends, so that
//! the asker finds out whether its own log was truncated.

use std::future::Future;

use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_security::{Granted, Operation};
use millrace_wire::kp::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use millrace_wire::kp::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use millrace_wire::kp::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::{Answer, Cx, error_codes};

/// What is answered of an epoch that is not known.
const UNKNOWN: (i32, i64) = (-1, -1);

/// Looks the ends up, one partition after the other.
pub fn handle(
    cx: Cx,
    request: OffsetForLeaderEpochRequest,
) -> impl Future<Output = Answer<OffsetForLeaderEpochResponse>> + Send + 'static {
    async move {
        let image = cx.broker.image();
        let everything = cx.everywhere(Operation::ClusterAction);
        let mut response = OffsetForLeaderEpochResponse::default();
        let mut current = None;
        for topic in &request.topics {
            let mut out = OffsetForLeaderTopicResult::default();
            out.topic = topic.topic.clone();
            let name: &str = &topic.topic;
            let granted = match everything {
                Some(cluster) => Ok(cluster.map(|_| name)),
                None => cx.topic(Operation::Describe, name),
            };
            for asked in &topic.partitions {
                let found = match &granted {
                    Ok(topic) => sure(&cx, &image, (topic, asked), &mut current).await,
                    Err(error) => Err(*error),
                };
                out.partitions.push(result(asked.partition, found));
            }
            response.topics.push(out);
        }
        Answer::Send(response)
    }
}

/// An epoch above the leader's is what a client has that heard of it from a newer leader; told that it is not known,
/// the client would take its records for lost. So it is told only by a broker that still leads; `current` is whether
/// this one is known to, once anybody had to ask.
async fn sure(
    cx: &Cx,
    image: &Image,
    (topic, asked): (&Granted<&str>, &OffsetForLeaderPartition),
    current: &mut Option<bool>,
) -> Result<(i32, i64), ErrorCode> {
    let found = find(cx, image, topic, asked).await?;
    if found != UNKNOWN || asked.leader_epoch <= image.partition(topic, asked.partition).map_or(-1, |p| p.leader_epoch)
    {
        return Ok(found);
    }
    if current.is_none() {
        *current = Some(cx.broker.is_current().await);
    }
    match current {
        Some(true) => find(cx, &cx.broker.image(), topic, asked).await,
        _ => Err(ErrorCode::NotLeaderOrFollower),
    }
}

/// Epoch and end offset, −1 each when the epoch is not known.
async fn find(
    cx: &Cx,
    image: &Image,
    topic: &Granted<&str>,
    asked: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ErrorCode> {
    image.partition(topic, asked.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = cx.partition(topic, asked.partition)?;
    let end = partition.end_offset_for_epoch(asked.current_leader_epoch, asked.leader_epoch).await;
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

/// Answers every partition of the request with the error.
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
