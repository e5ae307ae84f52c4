//! GetTelemetrySubscriptions (KIP-714): tells a client which metrics to push, and how often.

use millrace_core::metrics::client_telemetry::CODECS;
use millrace_metadata::{ErrorCode, TopicId};
use millrace_wire::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: GetTelemetrySubscriptionsRequest) -> Response<GetTelemetrySubscriptionsResponse> {
    let own = Some(request.client_instance_id).filter(|id| *id != [0; 16]);
    let client_instance_id = own.unwrap_or_else(|| TopicId::from_random(rand::random()).0);
    let (_, subscription) = cx.telemetry_client(client_instance_id);
    Response::Send(GetTelemetrySubscriptionsResponse {
        client_instance_id,
        subscription_id: subscription.id(),
        accepted_compression_types: CODECS.to_vec(),
        push_interval_ms: subscription.interval_ms,
        telemetry_max_bytes: cx.broker.config.current().telemetry_max_bytes,
        // Prometheus needs cumulative sums.
        delta_temporality: false,
        requested_metrics: subscription.metrics.into_iter().collect(),
        ..Default::default()
    })
}

pub fn refuse(
    _: &GetTelemetrySubscriptionsRequest,
    _version: i16,
    error: ErrorCode,
) -> GetTelemetrySubscriptionsResponse {
    GetTelemetrySubscriptionsResponse { error_code: error.code(), ..Default::default() }
}
