//! Heartbeat (`KafkaApis.handleHeartbeatRequest`): keeps a member's session alive and signals rebalances.

use std::future::ready;

use millrace_groups::types::Heartbeat;
use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::convert::owned;
use crate::{Cx, Response};

pub fn handle(cx: Cx, request: HeartbeatRequest) -> impl Future<Output = Response<HeartbeatResponse>> + Send + 'static {
    let error = match cx.authorize_group(Operation::Read, &request.group_id) {
        Ok(groups) => groups.heartbeat(&Heartbeat {
            group_id: request.group_id.to_string(),
            generation: request.generation_id,
            member_id: request.member_id.to_string(),
            instance_id: owned(&request.group_instance_id),
        }),
        Err(error) => error,
    };
    ready(Response::Send(refuse(&request, cx.version(), error)))
}

pub fn refuse(_request: &HeartbeatRequest, _version: i16, error: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse::default().with_error_code(error.code())
}
