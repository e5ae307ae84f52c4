//! CreateAcls (`AclApis.handleCreateAcls`).

use std::future::Future;

use millrace_metadata::acl::Acl;
use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::kp::messages::create_acls_request::AclCreation;
use millrace_wire::kp::messages::create_acls_response::AclCreationResult;
use millrace_wire::kp::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::acl_bindings::{Codes, NO_AUTHORIZER, NoRule, UNKNOWN, rule};
use crate::convert::error_fields;
use crate::{Answer, Cx};

/// Has the controller add the rules, and answers for each one.
pub fn handle(cx: Cx, request: CreateAclsRequest) -> impl Future<Output = Answer<CreateAclsResponse>> + Send + 'static {
    async move {
        if request.creations.iter().any(|creation| codes(creation).are_malformed()) {
            return Answer::Close("CreateAcls for something unknown".to_owned());
        }
        if !cx.broker.authorizer.has_rules() {
            let error = ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
            return Answer::Send(answer(request.creations.iter().map(|_| Err(error.clone()))));
        }
        let rules: Vec<Result<Acl, NoRule>> = request.creations.iter().map(read).collect();
        let acls: Vec<Acl> = rules.iter().flatten().cloned().collect();
        let mut created = create(&cx, acls).await.into_iter();
        let results = rules.into_iter().map(|rule| match rule {
            Ok(_) => created.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into())),
            Err(NoRule::Unknown) => Err(ApiError::new(ErrorCode::InvalidRequest, UNKNOWN)),
            Err(NoRule::ForFilters) => {
                let why = "ANY and MATCH are for filters; a rule names one kind, pattern, operation and permission.";
                Err(ApiError::new(ErrorCode::InvalidRequest, why))
            }
        });
        Answer::Send(answer(results))
    }
}

fn codes(creation: &AclCreation) -> Codes {
    Codes {
        kind: creation.resource_type,
        pattern: creation.resource_pattern_type,
        operation: creation.operation,
        permission: creation.permission_type,
    }
}

fn read(creation: &AclCreation) -> Result<Acl, NoRule> {
    rule(codes(creation), creation.resource_name.to_string(), creation.principal.to_string(), creation.host.to_string())
}

async fn create(cx: &Cx, acls: Vec<Acl>) -> Vec<Result<(), ApiError>> {
    let count = acls.len();
    if count == 0 {
        return Vec::new();
    }
    match cx.broker.submit_and_serve(Command::CreateAcls { acls }).await {
        Ok(Reply::CreateAcls(results)) => results,
        Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
        Err(error) => vec![Err(error); count],
    }
}

fn answer(results: impl Iterator<Item = Result<(), ApiError>>) -> CreateAclsResponse {
    let one = |result| {
        let mut out = AclCreationResult::default();
        (out.error_code, out.error_message) = error_fields(&result);
        out
    };
    let mut response = CreateAclsResponse::default();
    response.results = results.map(one).collect();
    response
}

/// Answers with the error for each rule.
pub fn refuse(request: &CreateAclsRequest, _version: i16, error: ErrorCode) -> CreateAclsResponse {
    answer(request.creations.iter().map(|_| Err(error.into())))
}
