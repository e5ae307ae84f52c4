//! ListGroups: the groups that this broker coordinates (`KafkaApis.handleListGroupsRequest`).

use std::future::ready;

use millrace_groups::types::{GroupListing, ListFilter};
use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::list_groups_response::ListedGroup;
use millrace_wire::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};

use crate::convert::text;
use crate::{Cx, Response};

/// First version with the groups' states (KIP-518).
const STATES: i16 = 4;
/// First version with the groups' types (KIP-848).
const TYPES: i16 = 5;

pub fn handle(
    cx: Cx,
    request: ListGroupsRequest,
) -> impl Future<Output = Response<ListGroupsResponse>> + Send + 'static {
    let strings = |texts: &[StrBytes]| texts.iter().map(|text| text.to_string()).collect();
    let filter = ListFilter { states: strings(&request.states_filter), types: strings(&request.types_filter) };
    ready(Response::Send(match cx.visible_groups(&filter) {
        Ok(groups) => {
            let version = cx.version();
            let groups = groups.into_iter().map(|group| listed(group, version));
            ListGroupsResponse::default().with_groups(groups.collect())
        }
        Err(error) => refuse(&request, cx.version(), error),
    }))
}

pub fn refuse(_request: &ListGroupsRequest, _version: i16, error: ErrorCode) -> ListGroupsResponse {
    ListGroupsResponse::default().with_error_code(error.code())
}

fn listed(group: GroupListing, version: i16) -> ListedGroup {
    let mut listed = ListedGroup::default()
        .with_group_id(GroupId(StrBytes::from_string(group.group_id)))
        .with_protocol_type(StrBytes::from_string(group.protocol_type));
    if version >= STATES {
        listed.group_state = text(group.state);
    }
    if version >= TYPES {
        listed.group_type = text(group.group_type);
    }
    listed
}
