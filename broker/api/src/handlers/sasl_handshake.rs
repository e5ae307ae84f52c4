//! SaslHandshake (KIP-43, KIP-152): selects the SASL mechanism.

use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::convert::text;
use crate::{NodeCx, Response, authentication};

/// First version after which tokens are wrapped in SaslAuthenticate requests.
const FIRST_WITH_REQUESTS: i16 = 1;

/// Returns the listener's enabled mechanisms.
pub fn handle(
    cx: NodeCx,
    request: SaslHandshakeRequest,
) -> impl Future<Output = Response<SaslHandshakeResponse>> + Send + 'static {
    let result = authentication::handshake(&cx.conn, &request.mechanism, cx.version() >= FIRST_WITH_REQUESTS);
    async move {
        let mut response = SaslHandshakeResponse::default();
        match result {
            Err(refusal) if refusal.keep_open => Response::Send(refuse(&request, cx.version(), refusal.code)),
            result => {
                response.mechanisms = mechanisms(&cx);
                let Err(refusal) = result else { return Response::Send(response) };
                response.error_code = refusal.code.code();
                authentication::reject(cx, response, refusal).await
            }
        }
    }
}

fn mechanisms(cx: &NodeCx) -> Vec<millrace_wire::kp::protocol::StrBytes> {
    cx.conn.sasl_session().map(|session| session.lock().mechanisms().map(text).collect()).unwrap_or_default()
}

pub fn refuse(_: &SaslHandshakeRequest, _: i16, error: ErrorCode) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(error.code())
}
