//! AlterOperations (Millrace extension): starts, pauses, resumes or cancels a long-running cluster operation.

use std::path::Path;

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::named_config::RevisionId;
use millrace_metadata::operation::{OperationAction, OperationCommand, Placement, RebalanceLimits, ReplicaLocation};
use millrace_wire::extensions::{
    AlterOperationsRequest, AlterOperationsResponse, PartitionPlacement, operation_action,
};

use crate::{Cx, Response, revision_rights};

/// Submits the command. Whichever controller is active runs the operation later.
pub async fn handle(cx: Cx, request: AlterOperationsRequest) -> Response<AlterOperationsResponse> {
    Response::Send(match alter(&cx, &request).await {
        Ok(id) => AlterOperationsResponse { id, ..Default::default() },
        Err(error) => failed(error.code, error.message),
    })
}

async fn alter(cx: &Cx, request: &AlterOperationsRequest) -> Result<i64, ApiError> {
    let action = action(cx, request)?;
    revision_rights::authorize_rollout(cx, &action)?;

    let command = OperationCommand { requester: cx.conn.principal().to_string(), action, paused: request.paused };
    match cx.broker.submit_and_apply(Command::Operation { command, validate_only: request.validate_only }).await? {
        Reply::Operation(result) => result,
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn action(cx: &Cx, request: &AlterOperationsRequest) -> Result<OperationAction, ApiError> {
    let number = request.number;
    let number_as_i32 = || {
        let reason = format!("{number} is not a valid revision number or broker id.");
        i32::try_from(number).map_err(|_| ApiError::new(ErrorCode::InvalidRequest, reason))
    };

    Ok(match request.action {
        operation_action::APPLY => OperationAction::Apply(RevisionId {
            configuration: request.configuration.clone(),
            number: number_as_i32()?,
        }),
        operation_action::ROLL_BACK => OperationAction::RollBack,
        operation_action::DRAIN => OperationAction::Drain {
            holder: location(cx, number_as_i32()?, request.directory.as_deref())?,
            path: request.directory.clone().unwrap_or_default(),
            bytes_per_second: request.bytes_per_second,
        },
        operation_action::UNDRAIN => {
            OperationAction::Undrain(location(cx, number_as_i32()?, request.directory.as_deref())?)
        }
        operation_action::PAUSE => OperationAction::Pause(number),
        operation_action::RESUME => OperationAction::Resume(number),
        operation_action::CANCEL => OperationAction::Cancel(number),
        operation_action::REBALANCE => OperationAction::Rebalance {
            plan: request.plan.iter().map(placement).collect(),
            pace: RebalanceLimits { concurrency: request.at_once, bytes_per_second: request.bytes_per_second },
        },
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}."))),
    })
}

fn placement(planned: &PartitionPlacement) -> Placement {
    Placement { topic: planned.topic.clone(), partition: planned.partition, replicas: planned.replicas.clone() }
}

fn location(cx: &Cx, broker: i32, path: Option<&str>) -> Result<ReplicaLocation, ApiError> {
    let Some(path) = path else { return Ok(ReplicaLocation { broker, dir: None }) };
    let local_id = cx.broker.node_id;
    if broker != local_id {
        let reason =
            format!("Broker {local_id} does not know the log directories of broker {broker}; send the request there.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }

    let mut dirs = cx.broker.replicas.dirs().iter();
    // DescribeLogDirs reports a relative directory by its absolute path.
    let is_named =
        |dir: &Path| dir == Path::new(path) || std::path::absolute(dir).is_ok_and(|dir| dir == Path::new(path));
    let dir = dirs.find(|dir| is_named(dir.path())).ok_or_else(|| {
        ApiError::new(ErrorCode::LogDirNotFound, format!("{path} is not in the log.dirs of broker {broker}."))
    })?;
    Ok(ReplicaLocation { broker, dir: Some(dir.id()) })
}

fn failed(error: ErrorCode, message: String) -> AlterOperationsResponse {
    AlterOperationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &AlterOperationsRequest, _: i16, error: ErrorCode) -> AlterOperationsResponse {
    failed(error, error.default_message().to_owned())
}
