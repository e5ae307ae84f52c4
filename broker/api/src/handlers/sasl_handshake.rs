//! SaslHandshake (KIP-43, KIP-152): a client names the mechanism that it logs in with.

use std::future::Future;

use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::convert::text;
use crate::{Answer, Cx, authentication};

/// First version after which tokens come in SaslAuthenticate requests.
const FIRST_WITH_REQUESTS: i16 = 1;

/// Answers with the mechanisms that the listener has.
pub fn handle(
    cx: Cx,
    request: SaslHandshakeRequest,
) -> impl Future<Output = Answer<SaslHandshakeResponse>> + Send + 'static {
    let shaken = authentication::shake_hands(&cx.conn, &request.mechanism, cx.version() >= FIRST_WITH_REQUESTS);
    async move {
        let mut response = SaslHandshakeResponse::default();
        match shaken {
            Err(refusal) if refusal.stays => Answer::Send(refuse(&request, cx.version(), refusal.code)),
            shaken => {
                response.mechanisms = mechanisms(&cx);
                let Err(refusal) = shaken else { return Answer::Send(response) };
                response.error_code = refusal.code.code();
                authentication::turn_away(cx, response, refusal).await
            }
        }
    }
}

fn mechanisms(cx: &Cx) -> Vec<millrace_wire::kp::protocol::StrBytes> {
    cx.conn.login().map(|session| session.lock().mechanisms().map(text).collect()).unwrap_or_default()
}

/// Answers with the error alone.
pub fn refuse(_: &SaslHandshakeRequest, _: i16, error: ErrorCode) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(error.code())
}
