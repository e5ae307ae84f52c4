//! RenewDelegationToken (KIP-48): extends a token's lifetime.

use millrace_metadata::delegation_token::TokenAction;
use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::delegation_tokens::ERROR_TIMESTAMP;
use crate::{NodeCx, Response};

/// Returns the new expiry timestamp.
pub async fn handle(cx: NodeCx, request: RenewDelegationTokenRequest) -> Response<RenewDelegationTokenResponse> {
    let action = |id| TokenAction::Renew { id, period_ms: request.renew_period_ms };
    let (error, expires_ms) = cx.change_token_by_hmac(&request.hmac, action).await;
    Response::Send(RenewDelegationTokenResponse::default().with_error_code(error).with_expiry_timestamp_ms(expires_ms))
}

pub fn refuse(_: &RenewDelegationTokenRequest, _: i16, error: ErrorCode) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(ERROR_TIMESTAMP)
}
