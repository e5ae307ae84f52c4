//! PushTelemetry (KIP-714): takes a client's metrics for `/metrics`.

use std::time::Instant;

use millrace_core::metrics::client_telemetry::Push;
use millrace_metadata::ErrorCode;
use millrace_wire::messages::{PushTelemetryRequest, PushTelemetryResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: PushTelemetryRequest) -> Response<PushTelemetryResponse> {
    let PushTelemetryRequest { client_instance_id, subscription_id, terminating, compression_type, metrics } = request;
    // Kafka reserves the ids 0 and 1.
    if u128::from_be_bytes(client_instance_id) <= 1 {
        return Response::Send(response(ErrorCode::InvalidRequest));
    }
    let (key, subscription) = cx.telemetry_client(client_instance_id);
    let push = Push { subscription_id, terminating, codec: compression_type, payload: metrics };
    let max_bytes = cx.broker.config.current().telemetry_max_bytes.unsigned_abs() as usize;
    let pushed = cx.broker.metrics.clients.push(key, &subscription, push, max_bytes, Instant::now());
    Response::Send(response(pushed.err().unwrap_or(ErrorCode::None)))
}

fn response(error: ErrorCode) -> PushTelemetryResponse {
    PushTelemetryResponse { throttle_time_ms: 0, error_code: error.code() }
}

pub fn refuse(_: &PushTelemetryRequest, _version: i16, error: ErrorCode) -> PushTelemetryResponse {
    response(error)
}
