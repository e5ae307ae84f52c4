//! DescribeRestore (Millrace extension): how far a restore from the bucket would reach.

use std::collections::BTreeSet;

use millrace_core::tiering::report::restore_target;
use millrace_metadata::ErrorCode;
use millrace_security::Operation;
use millrace_wire::extensions::{DescribeRestoreRequest, DescribeRestoreResponse, RestorablePartition};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DescribeRestoreRequest) -> Response<DescribeRestoreResponse> {
    let names = BTreeSet::from_iter(request.topics);
    if let Some(error) = names.iter().find_map(|name| cx.authorize_topic(Operation::Describe, name).err()) {
        return Response::Send(unknown(error.code()));
    }
    let Some(target) = restore_target(&cx.broker) else { return Response::Send(unknown(0)) };

    let image = cx.broker.image();
    let mut partitions = Vec::new();
    for topic in names.iter().filter_map(|name| image.topic(name)) {
        for (partition, end_offset) in target.ends(&image, topic.id) {
            partitions.push(RestorablePartition { topic: topic.name.to_string(), partition, end_offset });
        }
    }
    Response::Send(DescribeRestoreResponse { snapshot_ms: target.snapshot.time_ms, partitions, ..Default::default() })
}

fn unknown(error_code: i16) -> DescribeRestoreResponse {
    DescribeRestoreResponse { error_code, snapshot_ms: -1, ..Default::default() }
}

pub fn refuse(_: &DescribeRestoreRequest, _: i16, error: ErrorCode) -> DescribeRestoreResponse {
    unknown(error.code())
}
