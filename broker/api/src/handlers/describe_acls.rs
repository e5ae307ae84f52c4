//! DescribeAcls (`AclApis.handleDescribeAcls`): the ACLs that match a filter, grouped by resource.

use std::future::ready;

use millrace_link::origins;
use millrace_metadata::acl::Acl;
use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use millrace_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::acl_bindings::{AclCodes, UNKNOWN_ELEMENT, filter};
use crate::convert::{owned, text};
use crate::{NodeCx, Response};

pub fn handle(
    cx: NodeCx,
    request: DescribeAclsRequest,
) -> impl Future<Output = Response<DescribeAclsResponse>> + Send + 'static {
    let codes = AclCodes {
        kind: request.resource_type_filter,
        pattern: request.pattern_type_filter,
        operation: request.operation,
        permission: request.permission_type,
    };

    let names = [&request.resource_name_filter, &request.principal_filter, &request.host_filter].map(owned);
    let [name, principal, host] = names;
    if codes.has_unknown() {
        return ready(Response::Close("DescribeAcls request contains UNKNOWN elements".to_owned()));
    }

    ready(Response::Send(match filter(codes, name, principal, host) {
        _ if !cx.node().authorizer().has_acls() => {
            failed(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker")
        }
        None => failed(ErrorCode::InvalidRequest, UNKNOWN_ELEMENT),
        Some(filter) => {
            let image = cx.node().image();
            let mut response = describe(image.acls().matching(&filter).into_iter().map(|acl| &**acl));
            if origins::are_requested(&request.unknown_tagged_fields) {
                response.unknown_tagged_fields = origins::of_acls(&image);
            }
            response
        }
    }))
}

/// `acls` is sorted, so the ACLs of one resource are adjacent.
fn describe<'a>(acls: impl Iterator<Item = &'a Acl>) -> DescribeAclsResponse {
    let mut response = DescribeAclsResponse::default();
    let mut last = None;
    for acl in acls {
        let resource = (acl.kind, acl.pattern, &acl.name);
        if last != Some(resource) {
            last = Some(resource);
            let mut out = DescribeAclsResource::default();
            out.resource_type = acl.kind.code();
            out.resource_name = text(&acl.name);
            out.pattern_type = acl.pattern.code();
            response.resources.push(out);
        }

        let mut out = AclDescription::default();
        out.principal = text(&acl.principal);
        out.host = text(&acl.host);
        out.operation = acl.operation.code();
        out.permission_type = acl.permission.code();
        if let Some(resource) = response.resources.last_mut() {
            resource.acls.push(out);
        }
    }

    response
}

pub fn refuse(_request: &DescribeAclsRequest, _version: i16, error: ErrorCode) -> DescribeAclsResponse {
    failed(error, error.default_message())
}

fn failed(error: ErrorCode, reason: &str) -> DescribeAclsResponse {
    DescribeAclsResponse::default().with_error_code(error.code()).with_error_message(Some(text(reason)))
}
