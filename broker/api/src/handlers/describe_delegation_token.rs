//! DescribeDelegationToken (KIP-48, KIP-373): the caller's own tokens and those that it may describe.

use std::future::ready;

use millrace_metadata::delegation_token::DelegationToken;
use millrace_metadata::error::ErrorCode;
use millrace_security::Principal;
use millrace_wire::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use millrace_wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use millrace_wire::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};

use crate::convert::text;
use crate::{NodeCx, Response};

/// First version with the token's requester.
const WITH_REQUESTER: i16 = 3;

/// A null owner list selects the tokens of all owners.
pub fn handle(
    cx: NodeCx,
    request: DescribeDelegationTokenRequest,
) -> impl Future<Output = Response<DescribeDelegationTokenResponse>> + Send + 'static {
    let response = if !cx.allows_token_requests() {
        refuse(&request, cx.version(), ErrorCode::DelegationTokenRequestNotAllowed)
    } else if !cx.node().tokens().is_enabled() {
        refuse(&request, cx.version(), ErrorCode::DelegationTokenAuthDisabled)
    } else {
        let principal =
            |owner: &DescribeDelegationTokenOwner| format!("{}:{}", &*owner.principal_type, &*owner.principal_name);
        let owners: Option<Vec<String>> = request.owners.as_ref().map(|owners| owners.iter().map(principal).collect());
        let is_requested =
            |token: &DelegationToken| owners.as_ref().is_none_or(|o| o.iter().any(|owner| token.involves(owner)));
        let image = cx.node().image();
        let visible =
            image.delegation_tokens().values().filter(|token| is_requested(token) && cx.is_token_visible(token));
        DescribeDelegationTokenResponse::default().with_tokens(visible.map(|token| described(&cx, token)).collect())
    };

    ready(Response::Send(response))
}

fn described(cx: &NodeCx, token: &DelegationToken) -> DescribedDelegationToken {
    let renewer = |name: &String| {
        let renewer = Principal::read(name);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(text(renewer.kind()))
            .with_principal_name(text(renewer.name()))
    };

    let owner = Principal::read(&token.owner);
    let out = DescribedDelegationToken::default()
        .with_principal_type(text(owner.kind()))
        .with_principal_name(text(owner.name()))
        .with_issue_timestamp(token.issued_ms)
        .with_expiry_timestamp(token.expires_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(&token.id.to_string()))
        .with_hmac(cx.node().tokens().hmac(token.id).unwrap_or_default().into())
        .with_renewers(token.renewers.iter().map(renewer).collect());
    if cx.version() < WITH_REQUESTER {
        return out;
    }

    let requester = Principal::read(&token.requester);
    out.with_token_requester_principal_type(text(requester.kind()))
        .with_token_requester_principal_name(text(requester.name()))
}

pub fn refuse(_: &DescribeDelegationTokenRequest, _: i16, error: ErrorCode) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse::default().with_error_code(error.code())
}
