//! ExpireDelegationToken (KIP-48): changes a token's expiry time or expires it immediately.

use millrace_metadata::delegation_token::TokenAction;
use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::delegation_tokens::ERROR_TIMESTAMP;
use crate::{NodeCx, Response};

/// Returns the new expiry timestamp.
pub async fn handle(cx: NodeCx, request: ExpireDelegationTokenRequest) -> Response<ExpireDelegationTokenResponse> {
    let action = |id| TokenAction::Expire { id, period_ms: request.expiry_time_period_ms };
    let (error, expires_ms) = cx.change_token_by_hmac(&request.hmac, action).await;
    Response::Send(ExpireDelegationTokenResponse::default().with_error_code(error).with_expiry_timestamp_ms(expires_ms))
}

pub fn refuse(_: &ExpireDelegationTokenRequest, _: i16, error: ErrorCode) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(ERROR_TIMESTAMP)
}
