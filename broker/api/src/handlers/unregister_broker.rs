//! UnregisterBroker (`ReplicationControlManager.unregisterBroker`): removes the registration of a decommissioned
//! broker.

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::ErrorCode;
use millrace_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::convert::{error_fields, text};
use crate::{NodeCx, Response};

/// A broker that is still running registers again automatically.
pub async fn handle(cx: NodeCx, request: UnregisterBrokerRequest) -> Response<UnregisterBrokerResponse> {
    let command = Command::UnregisterBroker { broker: request.broker_id.0 };
    let result = match cx.node().submit_and_apply(command).await {
        Ok(Reply::UnregisterBroker(result)) => result,
        Ok(_) => Err(ErrorCode::UnknownServerError.into()),
        Err(error) => Err(error),
    };
    let (code, message) = error_fields(&result);
    Response::Send(UnregisterBrokerResponse::default().with_error_code(code).with_error_message(message))
}

pub fn refuse(_request: &UnregisterBrokerRequest, _version: i16, error: ErrorCode) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(error.default_message())))
}
