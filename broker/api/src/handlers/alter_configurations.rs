//! AlterConfigurations (Millrace extension): creates, revises and deletes named cluster configurations.

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::config::revision;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::named_config::ConfigurationCommand;
use millrace_security::Operation;
use millrace_wire::extensions::{AlterConfigurationsRequest, AlterConfigurationsResponse, configuration_action};

use crate::{Cx, Response, revision_rights};

/// Checks that this broker could run with the settings, then submits the command. Only brokers know the constraints
/// between settings.
pub async fn handle(cx: Cx, request: AlterConfigurationsRequest) -> Response<AlterConfigurationsResponse> {
    Response::Send(match alter(&cx, request).await {
        Ok(revision) => AlterConfigurationsResponse { revision, ..Default::default() },
        Err(error) => failed(error.code, error.message),
    })
}

async fn alter(cx: &Cx, request: AlterConfigurationsRequest) -> Result<i32, ApiError> {
    revision_rights::authorize_change(cx, Operation::AlterConfigs)?;

    let AlterConfigurationsRequest { action, name, description, properties, validate_only } = request;
    if matches!(action, configuration_action::CREATE | configuration_action::REVISE) {
        revision::check(&properties)?;
        let validated = cx.broker.config.try_revision(&properties);
        validated.map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason.to_string()))?;
    }
    let command = match action {
        configuration_action::CREATE => ConfigurationCommand::Create { name, description, properties },
        configuration_action::REVISE => ConfigurationCommand::Revise { name, description, properties },
        configuration_action::DELETE => ConfigurationCommand::Delete { name },
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}."))),
    };
    match cx.broker.submit_and_apply(Command::Configuration { command, validate_only }).await? {
        Reply::Configuration(result) => result,
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn failed(error: ErrorCode, message: String) -> AlterConfigurationsResponse {
    AlterConfigurationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &AlterConfigurationsRequest, _: i16, error: ErrorCode) -> AlterConfigurationsResponse {
    failed(error, error.default_message().to_owned())
}
