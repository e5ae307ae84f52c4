//! CreateDelegationToken (KIP-48, KIP-373): creates a token for the caller or, if an ACL allows it, for another user.

use millrace_metadata::delegation_token::TokenAction;
use millrace_metadata::error::ErrorCode;
use millrace_security::Principal;
use millrace_wire::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use crate::convert::text;
use crate::delegation_tokens::ERROR_TIMESTAMP;
use crate::{NodeCx, Response};

/// The only principal type that can authenticate.
const USER: &str = "User";
/// First version with an owner in the request and the requester in the response.
const WITH_OWNER: i16 = 3;

/// Has the controller create the token, and returns it with its HMAC.
pub async fn handle(cx: NodeCx, request: CreateDelegationTokenRequest) -> Response<CreateDelegationTokenResponse> {
    let principals = Principals::of(&cx, &request);
    if let Err(error) = principals.check(&cx, &request) {
        return Response::Send(principals.error_response(cx.version(), error));
    }

    let renewers = request.renewers.iter().map(|r| format!("{USER}:{}", &*r.principal_name)).collect();
    let action = TokenAction::Create { owner: principals.owner(), renewers, max_lifetime_ms: request.max_lifetime_ms };
    let response = principals.response(cx.version());
    Response::Send(match cx.change_token(action).await {
        Ok(token) => response
            .with_issue_timestamp_ms(token.issued_ms)
            .with_expiry_timestamp_ms(token.expires_ms)
            .with_max_timestamp_ms(token.max_ms)
            .with_token_id(text(&token.id.to_string()))
            .with_hmac(cx.node().tokens().hmac(token.id).unwrap_or_default().into()),
        Err(error) => response.with_error_code(error.code.code()),
    })
}

/// The token's owner, as given in the request, and its requester.
struct Principals {
    kind: String,
    name: String,
    requester: Principal,
}

impl Principals {
    fn of(cx: &NodeCx, request: &CreateDelegationTokenRequest) -> Principals {
        let requester = cx.conn.principal().clone();
        match request.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => {
                let kind = request.owner_principal_type.as_deref().unwrap_or_default().to_owned();
                Principals { kind, name: name.to_owned(), requester }
            }
            None => Principals { kind: requester.kind().to_owned(), name: requester.name().to_owned(), requester },
        }
    }

    fn owner(&self) -> String {
        format!("{}:{}", self.kind, self.name)
    }

    /// The checks run in Kafka's order. Kafka also accepts owners of other principal types, whose tokens then
    /// authenticate as the user of the same name.
    fn check(&self, cx: &NodeCx, request: &CreateDelegationTokenRequest) -> Result<(), ErrorCode> {
        if !cx.allows_token_requests() {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        let owner = self.owner();
        if owner != self.requester.to_string() && !cx.allows_creating_tokens_for(&owner) {
            return Err(ErrorCode::DelegationTokenAuthorizationFailed);
        }
        if self.kind != USER || request.renewers.iter().any(|renewer| *renewer.principal_type != *USER) {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        Ok(())
    }

    fn response(&self, version: i16) -> CreateDelegationTokenResponse {
        let response = CreateDelegationTokenResponse::default()
            .with_principal_type(text(&self.kind))
            .with_principal_name(text(&self.name));
        if version < WITH_OWNER {
            return response;
        }
        response
            .with_token_requester_principal_type(text(self.requester.kind()))
            .with_token_requester_principal_name(text(self.requester.name()))
    }

    fn error_response(&self, version: i16, error: ErrorCode) -> CreateDelegationTokenResponse {
        self.response(version)
            .with_error_code(error.code())
            .with_issue_timestamp_ms(ERROR_TIMESTAMP)
            .with_expiry_timestamp_ms(ERROR_TIMESTAMP)
            .with_max_timestamp_ms(ERROR_TIMESTAMP)
    }
}

/// Reports the anonymous principal as owner and requester.
pub fn refuse(_: &CreateDelegationTokenRequest, version: i16, error: ErrorCode) -> CreateDelegationTokenResponse {
    let anonymous = Principal::anonymous();
    let kind = anonymous.kind().to_owned();
    let name = anonymous.name().to_owned();
    Principals { kind, name, requester: anonymous }.error_response(version, error)
}
