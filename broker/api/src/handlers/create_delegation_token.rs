//! CreateDelegationToken (KIP-48, KIP-373): a token for the client itself, or for another user where a rule allows it.

use std::future::Future;

use millrace_metadata::delegation::TokenWish;
use millrace_metadata::error::ErrorCode;
use millrace_security::Principal;
use millrace_wire::kp::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use crate::convert::text;
use crate::delegation_tokens::NEVER_MS;
use crate::{Answer, Cx};

/// The only kind of principals that log in.
const USER: &str = "User";
/// First version that can name an owner, and tells who asked.
const WITH_OWNER: i16 = 3;

/// Has the controller make the token, and answers with what proves it.
pub fn handle(
    cx: Cx,
    request: CreateDelegationTokenRequest,
) -> impl Future<Output = Answer<CreateDelegationTokenResponse>> + Send + 'static {
    async move {
        let parties = Parties::of(&cx, &request);
        if let Err(error) = parties.check(&cx, &request) {
            return Answer::Send(parties.refused(cx.version(), error));
        }
        let renewers = request.renewers.iter().map(|r| format!("{USER}:{}", &*r.principal_name)).collect();
        let wish = TokenWish::Create { owner: parties.owner(), renewers, max_lifetime_ms: request.max_lifetime_ms };
        let answer = parties.answer(cx.version());
        Answer::Send(match cx.change_token(wish).await {
            Ok(token) => answer
                .with_issue_timestamp_ms(token.issued_ms)
                .with_expiry_timestamp_ms(token.expires_ms)
                .with_max_timestamp_ms(token.max_ms)
                .with_token_id(text(&token.id.to_string()))
                .with_hmac(cx.broker.tokens.hmac(token.id).unwrap_or_default().into()),
            Err(error) => answer.with_error_code(error.code.code()),
        })
    }
}

/// Whom the token is for, as the request has it, and who asks.
struct Parties {
    kind: String,
    name: String,
    requester: Principal,
}

impl Parties {
    fn of(cx: &Cx, request: &CreateDelegationTokenRequest) -> Parties {
        let requester = cx.conn.principal().clone();
        match request.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => {
                let kind = request.owner_principal_type.as_deref().unwrap_or_default().to_owned();
                Parties { kind, name: name.to_owned(), requester }
            }
            None => Parties { kind: requester.kind().to_owned(), name: requester.name().to_owned(), requester },
        }
    }

    fn owner(&self) -> String {
        format!("{}:{}", self.kind, self.name)
    }

    /// The order of the checks is Kafka's. It lets owners have another kind, whose tokens then log in as the user of the
    /// same name.
    fn check(&self, cx: &Cx, request: &CreateDelegationTokenRequest) -> Result<(), ErrorCode> {
        if !cx.may_use_tokens() {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        let owner = self.owner();
        if owner != self.requester.to_string() && !cx.may_create_tokens_of(&owner) {
            return Err(ErrorCode::DelegationTokenAuthorizationFailed);
        }
        if self.kind != USER || request.renewers.iter().any(|renewer| *renewer.principal_type != *USER) {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        Ok(())
    }

    fn answer(&self, version: i16) -> CreateDelegationTokenResponse {
        let answer = CreateDelegationTokenResponse::default()
            .with_principal_type(text(&self.kind))
            .with_principal_name(text(&self.name));
        if version < WITH_OWNER {
            return answer;
        }
        answer
            .with_token_requester_principal_type(text(self.requester.kind()))
            .with_token_requester_principal_name(text(self.requester.name()))
    }

    fn refused(&self, version: i16, error: ErrorCode) -> CreateDelegationTokenResponse {
        self.answer(version)
            .with_error_code(error.code())
            .with_issue_timestamp_ms(NEVER_MS)
            .with_expiry_timestamp_ms(NEVER_MS)
            .with_max_timestamp_ms(NEVER_MS)
    }
}

/// Answers with the error, and names nobody.
pub fn refuse(_: &CreateDelegationTokenRequest, version: i16, error: ErrorCode) -> CreateDelegationTokenResponse {
    let nobody = Principal::anonymous();
    let (kind, name) = (nobody.kind().to_owned(), nobody.name().to_owned());
    Parties { kind, name, requester: nobody }.refused(version, error)
}
