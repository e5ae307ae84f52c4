//! SaslAuthenticate (KIP-152, KIP-368): exchanges SASL tokens.

use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::convert::text;
use crate::{NodeCx, Response, authentication};

/// Returns the server's token. A failure is reported after a delay and closes the connection.
pub fn handle(
    cx: NodeCx,
    request: SaslAuthenticateRequest,
) -> impl Future<Output = Response<SaslAuthenticateResponse>> + Send + 'static {
    let result = authentication::authenticate(cx.node(), &cx.conn, &request.auth_bytes);
    async move {
        match result {
            Ok(step) => Response::Send(
                SaslAuthenticateResponse::default()
                    .with_auth_bytes(step.token.into())
                    .with_session_lifetime_ms(step.lifetime_ms),
            ),
            Err(refusal) => {
                let response =
                    refuse(&request, cx.version(), refusal.code).with_error_message(Some(text(&refusal.message)));
                authentication::reject(cx, response, refusal).await
            }
        }
    }
}

pub fn refuse(_: &SaslAuthenticateRequest, _: i16, error: ErrorCode) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
