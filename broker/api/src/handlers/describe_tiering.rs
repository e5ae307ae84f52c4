//! DescribeTiering (Millrace extension): a broker's bucket, and its replicas of uploaded partitions.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use millrace_core::tiering::report::{Failure, Failures, ReplicaReport, describe_replicas};
use millrace_metadata::ErrorCode;
use millrace_security::Operation;
use millrace_wire::extensions::{DescribeTieringRequest, DescribeTieringResponse, TieredReplica, TieringFailure};

use crate::{Cx, Response};

/// Stands for an offset or a time that does not exist.
const NONE: i64 = -1;

pub async fn handle(cx: Cx, request: DescribeTieringRequest) -> Response<DescribeTieringResponse> {
    let described = tokio::task::spawn_blocking(move || describe(&cx, &request.topics)).await;
    Response::Send(described.unwrap_or(Err(ErrorCode::UnknownServerError)).unwrap_or_else(failed))
}

fn describe(cx: &Cx, topics: &[String]) -> Result<DescribeTieringResponse, ErrorCode> {
    let named: BTreeSet<&str> = topics.iter().map(String::as_str).collect();
    for topic in &named {
        cx.authorize_topic(Operation::Describe, topic)?;
    }
    let is_wanted = |topic: &str| if named.is_empty() { cx.is_topic_visible(topic) } else { named.contains(topic) };
    let replicas = describe_replicas(&cx.broker, is_wanted);

    // The URL and the causes of errors can name hosts and paths.
    let sees_bucket = cx.allows_cluster_wide(Operation::Describe) || cx.allows_cluster_wide(Operation::DescribeConfigs);
    let tiering = cx.broker.tiering.as_ref();
    let failures = Failures::of(&cx.broker);

    Ok(DescribeTieringResponse {
        is_enabled: tiering.is_some(),
        url: tiering.filter(|_| sees_bucket).map(|tiering| tiering.url.clone()),
        error: failures.round().map(|failure| describe_failure(failure, sees_bucket)),
        snapshot_ms: tiering.map_or(NONE, |tiering| tiering.snapshot_ms.load(Ordering::Relaxed)),
        sweep_ms: tiering.map_or(NONE, |tiering| tiering.sweep_ms.load(Ordering::Relaxed)),
        warnings: failures.maintenance().map(|failure| describe_failure(failure, sees_bucket)).collect(),
        replicas: replicas.iter().map(|report| replica(report, sees_bucket)).collect(),
        ..Default::default()
    })
}

fn replica(report: &ReplicaReport, sees_bucket: bool) -> TieredReplica {
    TieredReplica {
        topic: report.topic.to_string(),
        partition: report.partition,
        is_leader: report.is_leader,
        log_start_offset: report.log_start,
        local_start_offset: report.local_start,
        remote_end_offset: report.remote_end.unwrap_or(NONE),
        high_watermark: report.high_watermark,
        local_bytes: report.local_bytes.cast_signed(),
        remote_bytes: report.remote_bytes.cast_signed(),
        pending_bytes: report.pending_bytes.cast_signed(),
        pending_since_ms: report.pending_since_ms.unwrap_or(NONE),
        retained_for: report.retained_for.name().to_owned(),
        error: report.failure.as_ref().map(|failure| describe_failure(failure, sees_bucket)),
    }
}

fn describe_failure(failure: &Failure, sees_bucket: bool) -> TieringFailure {
    TieringFailure {
        kind: if sees_bucket { failure.kind() } else { failure.activity.name() }.to_owned(),
        message: error_text(failure, sees_bucket),
        since_ms: failure.since_ms,
    }
}

fn error_text(failure: &Failure, sees_bucket: bool) -> String {
    if sees_bucket {
        return failure.message.clone();
    }
    format!("failed to {}: a user with Describe on the cluster sees the cause", failure.activity.verb())
}

fn failed(error: ErrorCode) -> DescribeTieringResponse {
    DescribeTieringResponse { error_code: error.code(), ..Default::default() }
}

pub fn refuse(_: &DescribeTieringRequest, _: i16, error: ErrorCode) -> DescribeTieringResponse {
    failed(error)
}

#[cfg(test)]
mod tests {
    use millrace_core::tiering::report::Activity;

    use super::*;

    #[test]
    fn the_cause_of_an_error_needs_rights_on_the_cluster() {
        let message = "failed to upload to the bucket: cannot reach http://store.internal";
        let failure =
            Failure { activity: Activity::Round, cause: None, message: message.to_owned(), since_ms: 0, last_ms: 0 };
        assert_eq!(error_text(&failure, true), message);
        assert_eq!(
            error_text(&failure, false),
            "failed to upload to the bucket: a user with Describe on the cluster sees the cause"
        );
    }
}
