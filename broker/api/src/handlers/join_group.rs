//! JoinGroup (`KafkaApis.handleJoinGroupRequest`): adds a member to the group's next generation.

use bytes::Bytes;
use futures::future::{Either, ready};
use millrace_groups::types::{JoinRequest, JoinResponse, Protocol};
use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::join_group_response::JoinGroupResponseMember;
use millrace_wire::messages::{JoinGroupRequest, JoinGroupResponse};

use crate::convert::{owned, text};
use crate::{Cx, Response};

/// First version with a separate rebalance timeout.
const REBALANCE_TIMEOUT: i16 = 1;
/// First version in which a new member gets its id before it joins (KIP-394).
const KNOWN_MEMBER_ID: i16 = 4;
/// First version with instance ids (KIP-345).
const INSTANCE_IDS: i16 = 5;
/// First version with the protocol type and a nullable protocol name in the response.
const PROTOCOL_TYPE: i16 = 7;
/// First version in which the leader can be told to skip assignment (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;

/// Joins in arrival order and responds when the generation is formed.
pub fn handle(cx: Cx, request: JoinGroupRequest) -> impl Future<Output = Response<JoinGroupResponse>> + Send + 'static {
    let version = cx.version();
    let groups = match cx.authorize_group(Operation::Read, &request.group_id) {
        Ok(groups) => groups,
        Err(error) => return Either::Left(ready(Response::Send(refuse(&request, version, error)))),
    };
    let joined = groups.join(join(&cx, request));
    Either::Right(async move { Response::Send(response(joined.await, version)) })
}

pub fn refuse(request: &JoinGroupRequest, version: i16, error: ErrorCode) -> JoinGroupResponse {
    response(JoinResponse::error(error, &*request.member_id), version)
}

fn join(cx: &Cx, request: JoinGroupRequest) -> JoinRequest {
    let version = cx.version();
    let protocols = request.protocols.iter().map(|protocol| Protocol {
        name: protocol.name.to_string(),
        // Copy, because the metadata outlives the request buffer by hours.
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });

    JoinRequest {
        group_id: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        instance_id: owned(&request.group_instance_id),
        client_id: cx.header.client_id.clone().unwrap_or_default(),
        // Java's format for an address without a host name.
        client_host: cx.client_host(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: if version < REBALANCE_TIMEOUT {
            request.session_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols.collect(),
        reason: owned(&request.reason),
        require_known_member_id: version >= KNOWN_MEMBER_ID,
        supports_skipping_assignment: version >= SKIP_ASSIGNMENT,
    }
}

fn response(result: JoinResponse, version: i16) -> JoinGroupResponse {
    let mut response = JoinGroupResponse::default()
        .with_error_code(result.error.code())
        .with_generation_id(result.generation)
        .with_protocol_name(protocol_name(result.protocol, version))
        .with_leader(StrBytes::from_string(result.leader))
        .with_member_id(StrBytes::from_string(result.member_id));

    if version >= PROTOCOL_TYPE {
        response.protocol_type = result.protocol_type.as_deref().map(text);
    }
    if version >= SKIP_ASSIGNMENT {
        response.skip_assignment = result.skip_assignment;
    }

    response.members = result
        .members
        .into_iter()
        .map(|member| {
            let instance = member.instance_id.filter(|_| version >= INSTANCE_IDS);
            JoinGroupResponseMember::default()
                .with_member_id(StrBytes::from_string(member.member_id))
                .with_group_instance_id(instance.map(StrBytes::from_string))
                .with_metadata(member.metadata)
        })
        .collect();

    response
}

/// A missing name is "" in older versions and null in newer ones (`JoinGroupResponse.java`).
fn protocol_name(name: Option<String>, version: i16) -> Option<StrBytes> {
    if version < PROTOCOL_TYPE {
        Some(StrBytes::from_string(name.unwrap_or_default()))
    } else {
        name.filter(|name| !name.is_empty()).map(StrBytes::from_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_protocol_is_empty_or_null_by_version() {
        assert_eq!(protocol_name(None, 6).as_deref(), Some(""));
        assert_eq!(protocol_name(None, 7), None);
        assert_eq!(protocol_name(Some(String::new()), 9), None);
        assert_eq!(protocol_name(Some("range".to_owned()), 0).as_deref(), Some("range"));
    }
}
