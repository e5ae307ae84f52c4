//! UnregisterBroker (`ReplicationControlManager.unregisterBroker`): removes the registration of a decommissioned
//! broker.

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::kp::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::convert::{error_fields, text};
use crate::{Cx, Response};

/// A broker that is still running registers again automatically.
pub fn handle(
    cx: Cx,
    request: UnregisterBrokerRequest,
) -> impl Future<Output = Response<UnregisterBrokerResponse>> + Send + 'static {
    async move {
        let command = Command::UnregisterBroker { broker: request.broker_id.0 };
        let result = match cx.broker.submit_and_apply(command).await {
            Ok(Reply::UnregisterBroker(result)) => result,
            Ok(_) => Err(ErrorCode::UnknownServerError.into()),
            Err(error) => Err(error),
        };
        Response::Send(response(&result))
    }
}

fn response(result: &Result<(), ApiError>) -> UnregisterBrokerResponse {
    let mut response = UnregisterBrokerResponse::default();
    (response.error_code, response.error_message) = error_fields(result);
    response
}

pub fn refuse(_request: &UnregisterBrokerRequest, _version: i16, error: ErrorCode) -> UnregisterBrokerResponse {
    let mut response = UnregisterBrokerResponse::default();
    response.error_code = error.code();
    response.error_message = Some(text(error.default_message()));
    response
}
