//! SaslAuthenticate (KIP-152, KIP-368): the tokens of a log-in.

use std::future::Future;

use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::convert::text;
use crate::{Answer, Cx, authentication};

/// Answers with the server's token; whoever fails is told so after a while, and the connection closed.
pub fn handle(
    cx: Cx,
    request: SaslAuthenticateRequest,
) -> impl Future<Output = Answer<SaslAuthenticateResponse>> + Send + 'static {
    let taken = authentication::take_token(&cx.broker, &cx.conn, &request.auth_bytes);
    async move {
        match taken {
            Ok(welcome) => Answer::Send(
                SaslAuthenticateResponse::default()
                    .with_auth_bytes(welcome.token.into())
                    .with_session_lifetime_ms(welcome.lifetime_ms),
            ),
            Err(refusal) => {
                let response =
                    refuse(&request, cx.version(), refusal.code).with_error_message(Some(text(&refusal.told)));
                authentication::turn_away(cx, response, refusal).await
            }
        }
    }
}

/// Answers with the error alone.
pub fn refuse(_: &SaslAuthenticateRequest, _: i16, error: ErrorCode) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
