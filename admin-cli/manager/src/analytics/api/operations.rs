//! An application's recent operations, with the causes of failures.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{Page, authorize, aws_error, newest_first, timestamp};
use crate::analytics::application::{Operation, Outcome};
use crate::analytics::reconcile::Applications;

/// The service model's limit.
const MAX_ERROR_CHARS: usize = 512;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Describe {
    application_name: String,
    operation_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct List {
    application_name: String,
    operation: Option<String>,
    operation_status: Option<Outcome>,
    #[serde(flatten)]
    page: Page,
}

fn info(operation: &Operation) -> Value {
    json!({
        "Operation": operation.name,
        "OperationId": operation.number.to_string(),
        "StartTime": timestamp(operation.started_ms),
        "EndTime": timestamp(operation.ended_ms),
        "OperationStatus": operation.outcome,
    })
}

pub async fn describe(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let Describe { application_name: name, operation_id } = call.input()?;
    authorize(&call, &name)?;
    let application = service.store.get(&name).map_err(aws_error)?;
    let operation = application.operations.iter().find(|operation| operation.number.to_string() == operation_id);
    let operation = operation.ok_or_else(|| Error::not_found(format!("Application {name} has no such operation.")))?;
    let mut details = info(operation);
    if let Some((from, to)) = operation.versions {
        details["ApplicationVersionChangeDetails"] =
            json!({"ApplicationVersionUpdatedFrom": from, "ApplicationVersionUpdatedTo": to});
    }
    if let Some(error) = &operation.error {
        let error = String::from_iter(error.chars().take(MAX_ERROR_CHARS));
        details["OperationFailureDetails"] = json!({"ErrorInfo": {"ErrorString": error}});
    }
    call.reply(&json!({"ApplicationOperationInfoDetails": details}))
}

pub async fn list(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: List = call.input()?;
    authorize(&call, &input.application_name)?;
    let mut operations = service.store.get(&input.application_name).map_err(aws_error)?.operations;
    operations.retain(|operation| {
        input.operation.as_ref().is_none_or(|name| *name == operation.name)
            && input.operation_status.is_none_or(|status| status == operation.outcome)
    });
    operations.reverse();

    let (operations, token) = input.page.of(operations, |operation| newest_first(operation.number))?;
    call.reply(
        &json!({"ApplicationOperationInfoList": Vec::from_iter(operations.iter().map(info)), "NextToken": token}),
    )
}
