//! AlterConfigs (KIP-133): replaces all dynamic configs of a resource.

use millrace_config::alter::{OpRequest, ResourceRequest};
use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::alter_configs_request::AlterConfigsResource;
use millrace_wire::kp::messages::alter_configs_response::AlterConfigsResourceResponse;
use millrace_wire::kp::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::config_changes::alter;
use crate::convert::{error_fields, text};
use crate::{Cx, Response};

/// The only config operation in this API.
const SET: i8 = 0;

/// Sets the given configs and deletes all others.
pub fn handle(
    cx: Cx,
    request: AlterConfigsRequest,
) -> impl Future<Output = Response<AlterConfigsResponse>> + Send + 'static {
    async move {
        let requested = request.resources.iter().map(requested).collect();
        let results = alter(&cx, requested, request.validate_only).await;
        let mut response = AlterConfigsResponse::default();
        for (resource, result) in request.resources.iter().zip(&results) {
            let mut out = AlterConfigsResourceResponse::default();
            (out.error_code, out.error_message) = error_fields(result);
            out.resource_type = resource.resource_type;
            out.resource_name = resource.resource_name.clone();
            response.responses.push(out);
        }
        Response::Send(response)
    }
}

fn requested(resource: &AlterConfigsResource) -> ResourceRequest {
    let ops = resource.configs.iter().map(|config| OpRequest {
        key: config.name.to_string(),
        op: SET,
        value: config.value.as_ref().map(|value| value.to_string()),
    });
    ResourceRequest {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        ops: ops.collect(),
        replace: true,
    }
}

pub fn refuse(request: &AlterConfigsRequest, _version: i16, error: ErrorCode) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    for resource in &request.resources {
        let mut out = AlterConfigsResourceResponse::default();
        out.error_code = error.code();
        out.error_message = Some(text(error.default_message()));
        out.resource_type = resource.resource_type;
        out.resource_name = resource.resource_name.clone();
        response.responses.push(out);
    }
    response
}
