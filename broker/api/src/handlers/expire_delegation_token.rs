//! ExpireDelegationToken (KIP-48): a token ends at another time, or at once.

use std::future::Future;

use millrace_metadata::delegation::TokenWish;
use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::delegation_tokens::NEVER_MS;
use crate::{Answer, Cx};

/// Answers with when the token ends now.
pub fn handle(
    cx: Cx,
    request: ExpireDelegationTokenRequest,
) -> impl Future<Output = Answer<ExpireDelegationTokenResponse>> + Send + 'static {
    async move {
        let wish = |id| TokenWish::Expire { id, period_ms: request.expiry_time_period_ms };
        let (error, expires_ms) = cx.change_proved_token(&request.hmac, wish).await;
        Answer::Send(
            ExpireDelegationTokenResponse::default().with_error_code(error).with_expiry_timestamp_ms(expires_ms),
        )
    }
}

/// Answers with the error.
pub fn refuse(_: &ExpireDelegationTokenRequest, _: i16, error: ErrorCode) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse::default().with_error_code(error.code()).with_expiry_timestamp_ms(NEVER_MS)
}
