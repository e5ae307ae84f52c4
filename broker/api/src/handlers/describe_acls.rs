//! DescribeAcls (`AclApis.handleDescribeAcls`): the access rules that a filter matches, by resource.

use std::future::{Future, ready};

use millrace_metadata::acl::Acl;
use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use millrace_wire::kp::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::acl_bindings::{Codes, UNKNOWN, filter};
use crate::convert::{owned, text};
use crate::{Answer, Cx};

/// Answers at once.
pub fn handle(
    cx: Cx,
    request: DescribeAclsRequest,
) -> impl Future<Output = Answer<DescribeAclsResponse>> + Send + 'static {
    let codes = Codes {
        kind: request.resource_type_filter,
        pattern: request.pattern_type_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let names = [&request.resource_name_filter, &request.principal_filter, &request.host_filter].map(owned);
    let [name, principal, host] = names;
    if codes.are_malformed() {
        return ready(Answer::Close("DescribeAcls for something unknown".to_owned()));
    }
    ready(Answer::Send(match filter(codes, name, principal, host) {
        _ if !cx.broker.authorizer.has_rules() => {
            failed(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker")
        }
        None => failed(ErrorCode::InvalidRequest, UNKNOWN),
        Some(filter) => {
            let image = cx.broker.image();
            describe(image.acls().iter().map(|acl| &**acl).filter(|acl| filter.matches(acl)))
        }
    }))
}

/// The rules come sorted, so that those of one resource follow on each other.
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

/// Answers with the error.
pub fn refuse(_request: &DescribeAclsRequest, _version: i16, error: ErrorCode) -> DescribeAclsResponse {
    failed(error, error.default_message())
}

fn failed(error: ErrorCode, why: &str) -> DescribeAclsResponse {
    let mut response = DescribeAclsResponse::default();
    response.error_code = error.code();
    response.error_message = Some(text(why));
    response
}
