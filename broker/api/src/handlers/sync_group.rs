//! SyncGroup (`KafkaApis.handleSyncGroupRequest`): the leader submits the assignment, and each member receives its
//! part.

use bytes::Bytes;
use futures::future::{Either, ready};
use millrace_groups::types::{SyncRequest, SyncResponse};
use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::convert::owned;
use crate::{Cx, Response};

/// First version with the protocol type and name, both mandatory (KIP-559).
const PROTOCOL: i16 = 5;

/// Syncs in arrival order and responds when the assignment is available.
pub fn handle(cx: Cx, request: SyncGroupRequest) -> impl Future<Output = Response<SyncGroupResponse>> + Send + 'static {
    let version = cx.version();
    let unnamed = request.protocol_type.is_none() || request.protocol_name.is_none();
    let groups = if version >= PROTOCOL && unnamed {
        Err(ErrorCode::InconsistentGroupProtocol)
    } else {
        cx.authorize_group(Operation::Read, &request.group_id)
    };
    let groups = match groups {
        Ok(groups) => groups,
        Err(error) => return Either::Left(ready(Response::Send(refuse(&request, version, error)))),
    };
    let assignments = request.assignments.iter().map(|assignment| {
        // Copy, because the assignment outlives the request buffer by hours.
        (assignment.member_id.to_string(), Bytes::copy_from_slice(&assignment.assignment))
    });

    let synced = groups.sync(SyncRequest {
        group_id: request.group_id.to_string(),
        generation: request.generation_id,
        member_id: request.member_id.to_string(),
        instance_id: owned(&request.group_instance_id),
        protocol_type: owned(&request.protocol_type),
        protocol: owned(&request.protocol_name),
        assignments: assignments.collect(),
    });

    Either::Right(async move { Response::Send(response(synced.await, version)) })
}

pub fn refuse(_request: &SyncGroupRequest, version: i16, error: ErrorCode) -> SyncGroupResponse {
    response(SyncResponse::error(error), version)
}

fn response(result: SyncResponse, version: i16) -> SyncGroupResponse {
    let mut response =
        SyncGroupResponse::default().with_error_code(result.error.code()).with_assignment(result.assignment);
    if version >= PROTOCOL {
        response.protocol_type = result.protocol_type.map(StrBytes::from_string);
        response.protocol_name = result.protocol.map(StrBytes::from_string);
    }
    response
}
