//! DeleteAcls (`AclApis.handleDeleteAcls`): each filter's rules are removed, and named in the answer.

use std::future::Future;

use millrace_metadata::acl::{Acl, AclFilter};
use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::kp::messages::delete_acls_request::DeleteAclsFilter;
use millrace_wire::kp::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use millrace_wire::kp::messages::{DeleteAclsRequest, DeleteAclsResponse};

use crate::acl_bindings::{Codes, NO_AUTHORIZER, UNKNOWN, filter};
use crate::convert::{error_fields, owned, text};
use crate::{Answer, Cx};

/// Has the controller remove the rules.
pub fn handle(cx: Cx, request: DeleteAclsRequest) -> impl Future<Output = Answer<DeleteAclsResponse>> + Send + 'static {
    async move {
        if request.filters.iter().any(|filter| codes(filter).are_malformed()) {
            return Answer::Close("DeleteAcls for something unknown".to_owned());
        }
        let count = request.filters.len();
        let failed = |code, why| Answer::Send(answer(vec![Err(ApiError::new(code, why)); count]));
        if !cx.broker.authorizer.has_rules() {
            return failed(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
        }
        let Some(filters) = request.filters.iter().map(read).collect::<Option<Vec<AclFilter>>>() else {
            return failed(ErrorCode::InvalidRequest, UNKNOWN);
        };
        Answer::Send(answer(match cx.broker.submit_and_serve(Command::DeleteAcls { filters }).await {
            Ok(Reply::DeleteAcls(results)) => results,
            Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
            Err(error) => vec![Err(error); count],
        }))
    }
}

fn codes(asked: &DeleteAclsFilter) -> Codes {
    Codes {
        kind: asked.resource_type_filter,
        pattern: asked.pattern_type_filter,
        operation: asked.operation,
        permission: asked.permission_type,
    }
}

fn read(asked: &DeleteAclsFilter) -> Option<AclFilter> {
    filter(codes(asked), owned(&asked.resource_name_filter), owned(&asked.principal_filter), owned(&asked.host_filter))
}

fn answer(results: Vec<Result<Vec<Acl>, ApiError>>) -> DeleteAclsResponse {
    let one = |result: Result<Vec<Acl>, ApiError>| {
        let mut out = DeleteAclsFilterResult::default();
        out.matching_acls = result.iter().flatten().map(removed).collect();
        (out.error_code, out.error_message) = error_fields(&result.map(|_| ()));
        out
    };
    let mut response = DeleteAclsResponse::default();
    response.filter_results = results.into_iter().map(one).collect();
    response
}

fn removed(acl: &Acl) -> DeleteAclsMatchingAcl {
    let mut out = DeleteAclsMatchingAcl::default();
    out.resource_type = acl.kind.code();
    out.resource_name = text(&acl.name);
    out.pattern_type = acl.pattern.code();
    out.principal = text(&acl.principal);
    out.host = text(&acl.host);
    out.operation = acl.operation.code();
    out.permission_type = acl.permission.code();
    out
}

/// Answers with the error for each filter.
pub fn refuse(request: &DeleteAclsRequest, _version: i16, error: ErrorCode) -> DeleteAclsResponse {
    answer(request.filters.iter().map(|_| Err(error.into())).collect())
}
