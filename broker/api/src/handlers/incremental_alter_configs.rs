//! IncrementalAlterConfigs (KIP-339, KIP-412; `ConfigAdminManager.scala`).

use std::iter::repeat;

use millrace_config::alter::{OpRequest, ResourceRequest};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::incremental_alter_configs_request::AlterConfigsResource;
use millrace_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use crate::config_changes::{alter, alter_response};
use crate::convert::{error_fields, owned, text};
use crate::{NodeCx, Response};

/// Sets, deletes, appends and subtracts values.
pub async fn handle(cx: NodeCx, request: IncrementalAlterConfigsRequest) -> Response<IncrementalAlterConfigsResponse> {
    let results = alter(&cx, request.resources.iter().map(requested).collect(), request.validate_only).await;
    Response::Send(alter_response!(IncrementalAlterConfigsResponse, request, results.iter().map(error_fields)))
}

fn requested(resource: &AlterConfigsResource) -> ResourceRequest {
    let ops = resource.configs.iter().map(|config| OpRequest {
        key: config.name.to_string(),
        op: config.config_operation,
        value: owned(&config.value),
    });
    ResourceRequest {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        ops: ops.collect(),
        replace: false,
    }
}

pub fn refuse(
    request: &IncrementalAlterConfigsRequest,
    _version: i16,
    error: ErrorCode,
) -> IncrementalAlterConfigsResponse {
    alter_response!(
        IncrementalAlterConfigsResponse,
        request,
        repeat((error.code(), Some(text(error.default_message()))))
    )
}
