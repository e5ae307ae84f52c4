//! AlterConfigs (KIP-133): replaces all dynamic configs of a resource.

use std::iter::repeat;

use millrace_config::alter::{OpRequest, ResourceRequest};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::alter_configs_request::AlterConfigsResource;
use millrace_wire::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::config_changes::{alter, alter_response};
use crate::convert::{error_fields, owned, text};
use crate::{NodeCx, Response};

/// The only config operation in this API.
const SET: i8 = 0;

/// Sets the given configs and deletes all others.
pub async fn handle(cx: NodeCx, request: AlterConfigsRequest) -> Response<AlterConfigsResponse> {
    let results = alter(&cx, request.resources.iter().map(requested).collect(), request.validate_only).await;
    Response::Send(alter_response!(AlterConfigsResponse, request, results.iter().map(error_fields)))
}

fn requested(resource: &AlterConfigsResource) -> ResourceRequest {
    let ops = resource.configs.iter().map(|config| OpRequest {
        key: config.name.to_string(),
        op: SET,
        value: owned(&config.value),
    });
    ResourceRequest {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        ops: ops.collect(),
        replace: true,
    }
}

pub fn refuse(request: &AlterConfigsRequest, _version: i16, error: ErrorCode) -> AlterConfigsResponse {
    alter_response!(AlterConfigsResponse, request, repeat((error.code(), Some(text(error.default_message())))))
}
