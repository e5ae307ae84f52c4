//! Runs an operator's takeover of the bucket.

use std::sync::Arc;

use millrace_metadata::{ApiError, ErrorCode};
use millrace_tiering::takeover::Plan;
use millrace_tiering::{Host, TieringError, damage};
use millrace_wire::extensions::{TakeOverBucketRequest, TakeOverBucketResponse};

use super::context::Context;
use crate::Broker;

/// # Errors
/// The takeover is not allowed, or the bucket or the controller is unavailable. It is safe to repeat.
pub async fn take_over(
    broker: Arc<Broker>,
    request: TakeOverBucketRequest,
) -> Result<TakeOverBucketResponse, ApiError> {
    let Some(cx) = Context::new(&broker) else {
        let why = "This broker has no bucket. Set remote.log.storage.system.enable=true and rsm.config.url.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    };

    cx.run(async move |cx| run(cx, &request).await).await.map_err(|error| match error {
        TieringError::Controller(error) => error,
        error if error.cause().is_some() => ApiError::new(ErrorCode::PolicyViolation, error.to_string()),
        error => ApiError::new(ErrorCode::UnknownServerError, error.to_string()),
    })
}

async fn run(cx: &Context, request: &TakeOverBucketRequest) -> Result<TakeOverBucketResponse, TieringError> {
    let Some(plan) = Plan::new(cx).await? else {
        return Ok(TakeOverBucketResponse { was_owner: true, snapshot_ms: -1, ..Default::default() });
    };

    if !request.validate_only {
        plan.run(cx, request.accepts_loss).await?;
        tracing::info!("this cluster takes the bucket over");
    }
    Ok(TakeOverBucketResponse {
        snapshot_ms: plan.snapshot_ms.unwrap_or(-1),
        missing_records: damage::describe(&cx.image(), &plan.losses),
        ..Default::default()
    })
}
