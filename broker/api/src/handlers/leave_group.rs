//! LeaveGroup (`KafkaApis.handleLeaveGroupRequest`): removes members by member id or instance id.

use futures::future::{Either, ready};
use millrace_groups::types::{LeavingMember, LeftMember};
use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::leave_group_response::MemberResponse;
use millrace_wire::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::convert::owned;
use crate::{Cx, Response};

/// First version with a list of members (KIP-345).
const MEMBERS: i16 = 3;

/// Removes the members in arrival order and responds once the change is committed.
pub fn handle(
    cx: Cx,
    request: LeaveGroupRequest,
) -> impl Future<Output = Response<LeaveGroupResponse>> + Send + 'static {
    let version = cx.version();
    let groups = match cx.authorize_group(Operation::Read, &request.group_id) {
        Ok(groups) => groups,
        Err(error) => return Either::Left(ready(Response::Send(refuse(&request, version, error)))),
    };
    let left = groups.leave(&request.group_id, leavers(&request, version));
    Either::Right(async move { Response::Send(response(left.await, version)) })
}

pub fn refuse(_request: &LeaveGroupRequest, _version: i16, error: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse::default().with_error_code(error.code())
}

fn leavers(request: &LeaveGroupRequest, version: i16) -> Vec<LeavingMember> {
    if version < MEMBERS {
        return vec![LeavingMember { member_id: request.member_id.to_string(), instance_id: None, reason: None }];
    }
    let members = request.members.iter().map(|member| LeavingMember {
        member_id: member.member_id.to_string(),
        instance_id: owned(&member.group_instance_id),
        reason: owned(&member.reason),
    });
    members.collect()
}

/// Before version 3, the single member's error is the top-level error.
fn response(left: Result<Vec<LeftMember>, ErrorCode>, version: i16) -> LeaveGroupResponse {
    let members = match left {
        Ok(members) => members,
        Err(error) => return LeaveGroupResponse::default().with_error_code(error.code()),
    };
    if version < MEMBERS {
        let error = members.first().map_or(ErrorCode::None, |member| member.error);
        return LeaveGroupResponse::default().with_error_code(error.code());
    }

    let members = members.into_iter().map(|member| {
        MemberResponse::default()
            .with_member_id(StrBytes::from_string(member.member_id))
            .with_group_instance_id(member.instance_id.map(StrBytes::from_string))
            .with_error_code(member.error.code())
    });
    LeaveGroupResponse::default().with_members(members.collect())
}
