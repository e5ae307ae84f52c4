//! CreateAcls (`AclApis.handleCreateAcls`).

use millrace_metadata::acl::{Acl, Permission};
use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_security::is_malformed_host;
use millrace_wire::messages::create_acls_request::AclCreation;
use millrace_wire::messages::create_acls_response::AclCreationResult;
use millrace_wire::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::acl_bindings::{AclCodes, InvalidBinding, NO_AUTHORIZER, UNKNOWN_ELEMENT, binding};
use crate::convert::error_fields;
use crate::{NodeCx, Response};

/// Submits the valid ACLs to the controller and returns one result per creation.
pub async fn handle(cx: NodeCx, request: CreateAclsRequest) -> Response<CreateAclsResponse> {
    if request.creations.iter().any(|creation| codes(creation).has_unknown()) {
        return Response::Close("CreateAcls request contains UNKNOWN elements".to_owned());
    }
    if !cx.node().authorizer().has_acls() {
        let error = ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
        return Response::Send(response(request.creations.iter().map(|_| Err(error.clone()))));
    }

    let bindings: Vec<Result<Acl, ApiError>> = request.creations.iter().map(parse).collect();
    let acls: Vec<Acl> = bindings.iter().flatten().cloned().collect();
    let mut created = create(&cx, acls).await.into_iter();
    let results = bindings.into_iter().map(|binding| {
        binding?;
        created.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
    });

    Response::Send(response(results))
}

fn codes(creation: &AclCreation) -> AclCodes {
    AclCodes {
        kind: creation.resource_type,
        pattern: creation.resource_pattern_type,
        operation: creation.operation,
        permission: creation.permission_type,
    }
}

fn parse(creation: &AclCreation) -> Result<Acl, ApiError> {
    let name = creation.resource_name.to_string();
    let parsed = binding(codes(creation), name, creation.principal.to_string(), creation.host.to_string());
    let acl = parsed.map_err(|invalid| {
        let reason = match invalid {
            InvalidBinding::Unknown => UNKNOWN_ELEMENT,
            InvalidBinding::FilterOnly => "ANY and MATCH are valid only in filters; an ACL must use concrete values.",
        };
        ApiError::new(ErrorCode::InvalidRequest, reason)
    })?;

    // Earlier releases accepted such a host. An Allow stays valid, because it grants nothing.
    if acl.permission == Permission::Deny && is_malformed_host(&acl.host) {
        let reason = "The host is not a valid CIDR range, so this ACL would deny nobody; write it like 10.0.0.0/24.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    Ok(acl)
}

async fn create(cx: &NodeCx, acls: Vec<Acl>) -> Vec<Result<(), ApiError>> {
    let count = acls.len();
    if count == 0 {
        return Vec::new();
    }
    match cx.node().submit_and_apply(Command::CreateAcls { acls }).await {
        Ok(Reply::CreateAcls(results)) => results,
        Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
        Err(error) => vec![Err(error); count],
    }
}

fn response(results: impl Iterator<Item = Result<(), ApiError>>) -> CreateAclsResponse {
    let to_result = |result| {
        let mut out = AclCreationResult::default();
        (out.error_code, out.error_message) = error_fields(&result);
        out
    };
    CreateAclsResponse::default().with_results(results.map(to_result).collect())
}

pub fn refuse(request: &CreateAclsRequest, _version: i16, error: ErrorCode) -> CreateAclsResponse {
    response(request.creations.iter().map(|_| Err(error.into())))
}
