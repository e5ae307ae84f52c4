//! An application's recent operations, with the causes of failures.

use millrace_aws::{Call, Error};
use millrace_aws_model::analytics::{self as model, OperationStatus};

use super::request::{aws_error, newest_first, page, timestamp};
use crate::analytics::application::{Operation, Outcome};
use crate::analytics::reconcile::Applications;

/// The service model's limit.
const MAX_ERROR_CHARS: usize = 512;

fn status(outcome: Outcome) -> OperationStatus {
    match outcome {
        Outcome::InProgress => OperationStatus::InProgress,
        Outcome::Cancelled => OperationStatus::Cancelled,
        Outcome::Successful => OperationStatus::Successful,
        Outcome::Failed => OperationStatus::Failed,
    }
}

fn info(operation: &Operation) -> model::ApplicationOperationInfoDetails {
    model::ApplicationOperationInfoDetails {
        operation: operation.name.clone(),
        operation_id: operation.number.to_string(),
        start_time: timestamp(operation.started_ms),
        end_time: timestamp(operation.ended_ms),
        operation_status: status(operation.outcome),
        ..Default::default()
    }
}

pub fn describe(
    service: &Applications,
    _: &Call,
    input: model::DescribeApplicationOperationRequest,
) -> Result<model::DescribeApplicationOperationResponse, Error> {
    let name = input.application_name;
    let application = service.store.get(&name).map_err(aws_error)?;
    let operation = application.operations.iter().find(|operation| operation.number.to_string() == input.operation_id);
    let operation = operation.ok_or_else(|| Error::not_found(format!("Application {name} has no such operation.")))?;

    let mut details = info(operation);
    if let Some((from, to)) = operation.versions {
        details.application_version_change_details = Some(model::ApplicationVersionChangeDetails {
            application_version_updated_from: from,
            application_version_updated_to: to,
        });
    }
    if let Some(error) = &operation.error {
        let info = model::ErrorInfo { error_string: Some(error.chars().take(MAX_ERROR_CHARS).collect()) };
        details.operation_failure_details = Some(model::OperationFailureDetails { error_info: Some(info) });
    }
    Ok(model::DescribeApplicationOperationResponse { application_operation_info_details: Some(details) })
}

pub fn list(
    service: &Applications,
    _: &Call,
    input: model::ListApplicationOperationsRequest,
) -> Result<model::ListApplicationOperationsResponse, Error> {
    let mut operations = service.store.get(&input.application_name).map_err(aws_error)?.operations;
    operations.retain(|operation| {
        input.operation.as_ref().is_none_or(|name| *name == operation.name)
            && input.operation_status.is_none_or(|wanted| wanted == status(operation.outcome))
    });
    operations.reverse();

    let (operations, next_token) =
        page(operations, input.limit, input.next_token, |operation| newest_first(operation.number));
    Ok(model::ListApplicationOperationsResponse {
        application_operation_info_list: Some(operations.iter().map(info).collect()),
        next_token,
    })
}
