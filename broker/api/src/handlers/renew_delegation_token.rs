//! RenewDelegationToken (KIP-48): a token lives on.

use std::future::Future;

use millrace_metadata::delegation::TokenWish;
use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::delegation_tokens::NEVER_MS;
use crate::{Answer, Cx};

/// Answers with when the token ends now.
pub fn handle(
    cx: Cx,
    request: RenewDelegationTokenRequest,
) -> impl Future<Output = Answer<RenewDelegationTokenResponse>> + Send + 'static {
    async move {
        let wish = |id| TokenWish::Renew { id, period_ms: request.renew_period_ms };
        let (error, expires_ms) = cx.change_proved_token(&request.hmac, wish).await;
        Answer::Send(
            RenewDelegationTokenResponse::default().with_error_code(error).with_expiry_timestamp_ms(expires_ms),
        )
    }
}

/// Answers with the error.
pub fn refuse(_: &RenewDelegationTokenRequest, _: i16, error: ErrorCode) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(NEVER_MS)
}
