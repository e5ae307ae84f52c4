//! DescribeDelegationToken (KIP-48, KIP-373): the client's own tokens, and those that it may see.

use std::future::{Future, ready};

use millrace_metadata::delegation::DelegationToken;
use millrace_metadata::error::ErrorCode;
use millrace_security::Principal;
use millrace_wire::kp::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use millrace_wire::kp::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use millrace_wire::kp::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use crate::convert::text;
use crate::{Answer, Cx};

/// First version that tells who asked for a token.
const WITH_REQUESTER: i16 = 3;

/// Answers from the metadata; without a list of owners, with the tokens of all.
pub fn handle(
    cx: Cx,
    request: DescribeDelegationTokenRequest,
) -> impl Future<Output = Answer<DescribeDelegationTokenResponse>> + Send + 'static {
    let response = if !cx.may_use_tokens() {
        refuse(&request, cx.version(), ErrorCode::DelegationTokenRequestNotAllowed)
    } else if !cx.broker.tokens.is_enabled() {
        refuse(&request, cx.version(), ErrorCode::DelegationTokenAuthDisabled)
    } else {
        let named =
            |owner: &DescribeDelegationTokenOwner| format!("{}:{}", &*owner.principal_type, &*owner.principal_name);
        let owners: Option<Vec<String>> = request.owners.as_ref().map(|owners| owners.iter().map(named).collect());
        let asked =
            |token: &DelegationToken| owners.as_ref().is_none_or(|o| o.iter().any(|owner| token.concerns(owner)));
        let image = cx.broker.image();
        let seen = image.delegation_tokens().values().filter(|token| asked(token) && cx.sees_token(token));
        DescribeDelegationTokenResponse::default().with_tokens(seen.map(|token| described(&cx, token)).collect())
    };
    ready(Answer::Send(response))
}

fn described(cx: &Cx, token: &DelegationToken) -> DescribedDelegationToken {
    let renewer = |name: &String| {
        let renewer = Principal::read(name);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(renewer.kind()))
            .with_principal_name(text(renewer.name()))
    };
    let owner = Principal::read(&token.owner);
    let shown = DescribedDelegationToken::default()
        .with_principal_type(text(owner.kind()))
        .with_principal_name(text(owner.name()))
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expires_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(&token.id.to_string()))
        .with_hmac(cx.broker.tokens.hmac(token.id).unwrap_or_default().into())
        .with_renewers(token.renewers.iter().map(renewer).collect());
    if cx.version() < WITH_REQUESTER {
        return shown;
    }
    let requester = Principal::read(&token.requester);
    shown
        .with_token_requester_principal_type(text(requester.kind()))
        .with_token_requester_principal_name(text(requester.name()))
}

/// Answers with the error alone.
pub fn refuse(_: &DescribeDelegationTokenRequest, _: i16, error: ErrorCode) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse::default().with_error_code(error.code())
}
