//! DescribeAwsConsumers (Millrace extension): the positions of KCL applications and event source mappings.

use millrace_leases::PARTITION;
use millrace_metadata::ErrorCode;
use millrace_security::Operation;
use millrace_wire::extensions::{AwsConsumer, DescribeAwsConsumersRequest, DescribeAwsConsumersResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DescribeAwsConsumersRequest) -> Response<DescribeAwsConsumersResponse> {
    // Large tables take long to decode.
    let described = tokio::task::spawn_blocking(move || describe(&cx, request.name.as_deref())).await;
    Response::Send(described.unwrap_or_else(|_| failed(ErrorCode::UnknownServerError)))
}

/// As with ListGroups, what the client may not describe is left out.
fn describe(cx: &Cx, name: Option<&str>) -> DescribeAwsConsumersResponse {
    let broker = &cx.broker;
    let image = broker.image();
    let sees_all = cx.allows_cluster_wide(Operation::Describe);
    let is_visible = |group: &str| sees_all || cx.is_group_visible(group);

    let mappings = broker.hooks.aws_consumers.mappings(&image, name).into_iter();
    let mut response = DescribeAwsConsumersResponse {
        coordinator: image.lease_topic().and_then(|topic| topic.partition(PARTITION)).map_or(-1, |state| state.leader),
        consumers: mappings.filter(|(group, _)| is_visible(group)).map(|(_, mapping)| redacted(cx, mapping)).collect(),
        ..Default::default()
    };

    let is_wanted = |table: &str| name.is_none_or(|name| name == table) && is_visible(table);
    match broker.hooks.aws_consumers.applications(&image, &broker.coordinators.leases, &is_wanted) {
        Ok(applications) => response.consumers.extend(applications),
        Err(error) => response.error_code = error.code(),
    }
    for consumer in &mut response.consumers {
        consumer.shards.retain(|shard| shard.topic.as_ref().is_none_or(|topic| cx.is_topic_visible(topic)));
    }
    response
}

fn failed(error: ErrorCode) -> DescribeAwsConsumersResponse {
    DescribeAwsConsumersResponse { error_code: error.code(), coordinator: -1, ..Default::default() }
}

pub fn refuse(_: &DescribeAwsConsumersRequest, _: i16, error: ErrorCode) -> DescribeAwsConsumersResponse {
    failed(error)
}

fn redacted(cx: &Cx, mut mapping: AwsConsumer) -> AwsConsumer {
    let source = mapping.shards.iter().find_map(|shard| shard.topic.as_deref());
    if !source.is_some_and(|topic| cx.is_topic_readable(topic)) {
        mapping.error = mapping.error.map(|error| cx.broker.hooks.aws_consumers.redact(&error));
    }
    mapping
}
