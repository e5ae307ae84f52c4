//! DeleteAcls (`AclApis.handleDeleteAcls`): deletes and returns the ACLs that match each filter.

use millrace_metadata::acl::{Acl, AclFilter};
use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::messages::delete_acls_request::DeleteAclsFilter;
use millrace_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use millrace_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};

use crate::acl_bindings::{AclCodes, NO_AUTHORIZER, UNKNOWN_ELEMENT, filter};
use crate::convert::{error_fields, owned, text};
use crate::{NodeCx, Response};

pub async fn handle(cx: NodeCx, request: DeleteAclsRequest) -> Response<DeleteAclsResponse> {
    if request.filters.iter().any(|filter| codes(filter).has_unknown()) {
        return Response::Close("DeleteAcls request contains UNKNOWN elements".to_owned());
    }

    let count = request.filters.len();
    let failed = |code, reason| Response::Send(response(vec![Err(ApiError::new(code, reason)); count]));
    if !cx.node().authorizer().has_acls() {
        return failed(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let Some(filters) = request.filters.iter().map(parse).collect::<Option<Vec<AclFilter>>>() else {
        return failed(ErrorCode::InvalidRequest, UNKNOWN_ELEMENT);
    };

    Response::Send(response(match cx.node().submit_and_apply(Command::DeleteAcls { filters }).await {
        Ok(Reply::DeleteAcls(results)) => results,
        Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
        Err(error) => vec![Err(error); count],
    }))
}

fn codes(requested: &DeleteAclsFilter) -> AclCodes {
    AclCodes {
        kind: requested.resource_type_filter,
        pattern: requested.pattern_type_filter,
        operation: requested.operation,
        permission: requested.permission_type,
    }
}

fn parse(requested: &DeleteAclsFilter) -> Option<AclFilter> {
    filter(
        codes(requested),
        owned(&requested.resource_name_filter),
        owned(&requested.principal_filter),
        owned(&requested.host_filter),
    )
}

fn response(results: Vec<Result<Vec<Acl>, ApiError>>) -> DeleteAclsResponse {
    let to_result = |result: Result<Vec<Acl>, ApiError>| {
        let mut out = DeleteAclsFilterResult::default();
        out.matching_acls = result.iter().flatten().map(removed).collect();
        (out.error_code, out.error_message) = error_fields(&result.map(|_| ()));
        out
    };
    DeleteAclsResponse::default().with_filter_results(results.into_iter().map(to_result).collect())
}

fn removed(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_resource_type(acl.kind.code())
        .with_resource_name(text(&acl.name))
        .with_pattern_type(acl.pattern.code())
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}

pub fn refuse(request: &DeleteAclsRequest, _version: i16, error: ErrorCode) -> DeleteAclsResponse {
    response(request.filters.iter().map(|_| Err(error.into())).collect())
}
