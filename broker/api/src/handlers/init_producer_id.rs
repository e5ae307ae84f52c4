//! InitProducerId: a producer id for an idempotent producer (KIP-98; `KafkaApis.handleInitProducerIdRequest`).

use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::kp::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use crate::{Cx, Response};

/// The value of an absent producer id or epoch.
const NONE: i16 = -1;

/// Allocates the next producer id.
pub fn handle(
    cx: Cx,
    request: InitProducerIdRequest,
) -> impl Future<Output = Response<InitProducerIdResponse>> + Send + 'static {
    async move {
        if let Some(error) = validate(&cx, &request) {
            return Response::Send(refuse(&request, cx.version(), error));
        }
        Response::Send(match cx.broker.next_producer_id().await {
            Ok(id) => {
                let mut response = InitProducerIdResponse::default();
                response.producer_id = ProducerId(id);
                response.producer_epoch = 0;
                response
            }
            Err(error) => refuse(&request, cx.version(), error),
        })
    }
}

fn validate(cx: &Cx, request: &InitProducerIdRequest) -> Option<ErrorCode> {
    match &request.transactional_id {
        Some(id) if !cx.allows_transactional_id(Operation::Write, id) => {
            return Some(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        None if !cx.allows_any_topic_write() && !cx.allows_cluster(Operation::IdempotentWrite) => {
            return Some(ErrorCode::ClusterAuthorizationFailed);
        }
        Some(_) | None => {}
    }
    if (request.producer_id.0 == i64::from(NONE)) != (request.producer_epoch == NONE) {
        return Some(ErrorCode::InvalidRequest);
    }
    match &request.transactional_id {
        None => None,
        Some(id) if id.is_empty() => Some(ErrorCode::InvalidRequest),
        // Transactions are not supported. Clients treat this error as fatal and do not retry.
        Some(_) => Some(ErrorCode::TransactionalIdAuthorizationFailed),
    }
}

pub fn refuse(_request: &InitProducerIdRequest, _version: i16, error: ErrorCode) -> InitProducerIdResponse {
    let mut response = InitProducerIdResponse::default();
    response.error_code = error.code();
    response.producer_id = ProducerId(i64::from(NONE));
    response.producer_epoch = NONE;
    response
}
