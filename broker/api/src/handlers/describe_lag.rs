//! DescribeLag (Millrace extension): what consumers at given offsets have yet to receive. Like ListOffsets, it reveals
//! only offsets and timestamps.

use futures::future::join_all;
use millrace_metadata::{ErrorCode, Image};
use millrace_security::Operation;
use millrace_wire::extensions::{
    ConsumerPosition, DescribeLagRequest, DescribeLagResponse, MAX_LAG_POSITIONS, UnreadRange,
};

use crate::{Cx, Response, error_codes};

/// Lookups that may wait for the bucket at a time.
const CONCURRENT_LOOKUPS: usize = 64;

/// Queries the positions sequentially, unless the cluster has tiered topics.
pub async fn handle(cx: Cx, request: DescribeLagRequest) -> Response<DescribeLagResponse> {
    if request.positions.len() > MAX_LAG_POSITIONS {
        return Response::Send(refuse(&request, cx.version(), ErrorCode::InvalidRequest));
    }

    let image = cx.broker.image();
    let mut ranges = Vec::with_capacity(request.positions.len());
    let failed = |error: ErrorCode| UnreadRange { error_code: error.code(), ..UnreadRange::default() };
    for positions in request.positions.chunks(if image.tiering().has_topics() { CONCURRENT_LOOKUPS } else { 1 }) {
        let results = join_all(positions.iter().map(|position| describe(&cx, &image, position))).await;
        ranges.extend(results.into_iter().map(|result| result.unwrap_or_else(failed)));
    }
    Response::Send(DescribeLagResponse { ranges, ..DescribeLagResponse::default() })
}

async fn describe(cx: &Cx, image: &Image, position: &ConsumerPosition) -> Result<UnreadRange, ErrorCode> {
    let topic = cx.authorize_topic(Operation::Describe, &position.topic)?;
    image.partition(&topic, position.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;

    let partition = cx.partition(&topic, position.partition)?;
    let unread = partition.describe_lag(position.offset).await.map_err(|error| error_codes::read(&error))?;
    Ok(millrace_core::replication::unread_range(unread))
}

pub fn refuse(_: &DescribeLagRequest, _: i16, error: ErrorCode) -> DescribeLagResponse {
    DescribeLagResponse { error_code: error.code(), ..DescribeLagResponse::default() }
}
