//! AlterOperations, an API of Millrace's own: asks for a change that takes long, holds it, lets it go on, or ends it.

use std::future::Future;
use std::path::Path;

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::configuration::RevisionId;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::operation::{Holder, OperationCommand, OperationWish, Pace, Placement};
use millrace_wire::own::{AlterOperationsRequest, AlterOperationsResponse, PartitionPlacement, operation_action};

use crate::{Answer, Cx};

/// Has the controller decide; the work itself is done later, by whichever controller is active.
pub fn handle(
    cx: Cx,
    request: AlterOperationsRequest,
) -> impl Future<Output = Answer<AlterOperationsResponse>> + Send + 'static {
    async move {
        Answer::Send(match alter(&cx, &request).await {
            Ok(id) => AlterOperationsResponse { id, ..Default::default() },
            Err(error) => failed(error.code, error.message),
        })
    }
}

async fn alter(cx: &Cx, request: &AlterOperationsRequest) -> Result<i64, ApiError> {
    let (requester, paused) = (cx.conn.principal().to_string(), request.paused);
    let command = OperationCommand { requester, wish: wish(cx, request)?, paused };
    match cx.broker.submit_and_serve(Command::Operation { command, validate_only: request.validate_only }).await? {
        Reply::Operation(result) => result,
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn wish(cx: &Cx, request: &AlterOperationsRequest) -> Result<OperationWish, ApiError> {
    let number = request.number;
    let small = || {
        let why = format!("{number} is no number of a revision or a broker.");
        i32::try_from(number).map_err(|_| ApiError::new(ErrorCode::InvalidRequest, why))
    };
    Ok(match request.action {
        operation_action::APPLY => {
            OperationWish::Apply(RevisionId { configuration: request.configuration.clone(), number: small()? })
        }
        operation_action::ROLL_BACK => OperationWish::RollBack,
        operation_action::DRAIN => OperationWish::Drain {
            holder: holder(cx, small()?, request.directory.as_deref())?,
            path: request.directory.clone().unwrap_or_default(),
            bytes_per_second: request.bytes_per_second,
        },
        operation_action::UNDRAIN => OperationWish::Undrain(holder(cx, small()?, request.directory.as_deref())?),
        operation_action::PAUSE => OperationWish::Pause(number),
        operation_action::RESUME => OperationWish::Resume(number),
        operation_action::CANCEL => OperationWish::Cancel(number),
        operation_action::REBALANCE => OperationWish::Rebalance {
            plan: request.plan.iter().map(placement).collect(),
            pace: Pace { at_once: request.at_once, bytes_per_second: request.bytes_per_second },
        },
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("There is no action {other}."))),
    })
}

fn placement(at: &PartitionPlacement) -> Placement {
    Placement { topic: at.topic.clone(), partition: at.partition, replicas: at.replicas.clone() }
}

fn holder(cx: &Cx, broker: i32, path: Option<&str>) -> Result<Holder, ApiError> {
    let Some(path) = path else { return Ok(Holder { broker, dir: None }) };
    let me = cx.broker.node_id;
    if broker != me {
        let why = format!("Broker {me} does not know the directories of broker {broker}; ask that one.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }
    let mut dirs = cx.broker.replicas.dirs().iter();
    let dir = dirs.find(|dir| dir.path() == Path::new(path)).ok_or_else(|| {
        ApiError::new(ErrorCode::LogDirNotFound, format!("{path} is none of the log.dirs of broker {broker}."))
    })?;
    Ok(Holder { broker, dir: Some(dir.id()) })
}

fn failed(error: ErrorCode, message: String) -> AlterOperationsResponse {
    AlterOperationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

/// Answers with the error.
pub fn refuse(_: &AlterOperationsRequest, _: i16, error: ErrorCode) -> AlterOperationsResponse {
    failed(error, error.default_message().to_owned())
}
