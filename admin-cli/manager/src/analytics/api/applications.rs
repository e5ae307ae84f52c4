//! Creates, describes, lists, updates and deletes applications.

use std::sync::Arc;

use millrace_aws::tags::{self, Tag, Tags};
use millrace_aws::{Call, Empty, Error, Response, Timestamp, validate};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::code::Received;
use super::configuration::{self, Configuration};
use super::describe::{conditional_token, detail, summary};
use super::lifecycle::{RunConfiguration, check_complete};
use super::request::{Page, authorize, authorize_arn, aws_error, check_created, one_of, refuse};
use crate::analytics::application::{Application, Status};
use crate::analytics::reconcile::Applications;
use crate::analytics::spec::Spec;
use crate::process::now_ms;

const MAX_DESCRIPTION_CHARS: usize = 1024;
const MAX_ROLE_BYTES: usize = 2048;
const FIRST_JAR: u64 = 1;
const READ_THE_LOG: &str = "the log is a file in the manager's data directory";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Create {
    application_name: String,
    application_description: Option<String>,
    runtime_environment: String,
    service_execution_role: String,
    application_configuration: Option<Configuration>,
    cloud_watch_logging_options: Option<Vec<IgnoredAny>>,
    tags: Option<Vec<Tag>>,
    application_mode: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Update {
    application_name: String,
    current_application_version_id: Option<u64>,
    conditional_token: Option<String>,
    application_configuration_update: Option<Configuration>,
    service_execution_role_update: Option<String>,
    run_configuration_update: Option<RunConfiguration>,
    cloud_watch_logging_option_updates: Option<Vec<IgnoredAny>>,
    runtime_environment_update: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    application_name: String,
    create_timestamp: Option<Timestamp>,
}

fn role(role: String) -> Result<String, Error> {
    validate::length("serviceExecutionRole", role.len(), 1..=MAX_ROLE_BYTES)?;
    validate::pattern("serviceExecutionRole", role.starts_with("arn:"), "arn:.*").map(|()| role)
}

/// Applies the settings to `spec`, and returns the new code. The slow check of the code comes last.
async fn configure(
    service: &Applications,
    spec: &mut Spec,
    mut input: Configuration,
) -> Result<Option<Received>, Error> {
    let code = input.application_code_configuration.take();
    input.apply(spec)?;
    spec.check().map_err(aws_error)?;
    match code {
        Some(code) => code.receive(service, spec.code.as_ref()).await,
        None => Ok(None),
    }
}

pub async fn create(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Create = call.input()?;
    let name = input.application_name;
    authorize(&call, &name)?;
    service.store.check_new(&name).map_err(aws_error)?;

    let description = input.application_description;
    validate::length(
        "applicationDescription",
        description.iter().flat_map(|text| text.chars()).count(),
        0..=MAX_DESCRIPTION_CHARS,
    )?;
    input.application_mode.map(|mode| one_of("ApplicationMode", mode, &["STREAMING"])).transpose()?;

    let logs_to_cloud_watch = input.cloud_watch_logging_options.is_some_and(|list| !list.is_empty());
    refuse(logs_to_cloud_watch, "CloudWatchLoggingOptions", READ_THE_LOG)?;
    let mut tags = Tags::new();
    tags::add(&mut tags, input.tags.into_iter().flatten().map(|tag| (tag.key, tag.value)))?;

    let runtime = configuration::runtime(input.runtime_environment)?;
    let role = role(input.service_execution_role)?;
    let mut spec = Spec { runtime, role, ..Spec::default() };
    let code = configure(&service, &mut spec, input.application_configuration.unwrap_or_default()).await?;
    spec.code = code.as_ref().map(|code| code.code(FIRST_JAR));

    let id = format!("{:08x}", rand::random::<u32>());
    let created_ms = now_ms();
    let application = Application {
        name: name.clone(),
        id,
        description,
        created_ms,
        updated_ms: created_ms,
        tags,
        version: 1,
        spec,
        counter: FIRST_JAR,
        ..Application::default()
    };

    let output = json!({"ApplicationDetail": detail(&call, &application)});
    let install = |dir: &_| code.map_or(Ok(()), |code| code.install(dir, FIRST_JAR));
    service.store.create_with(&name, application, install).map_err(aws_error)?;
    call.reply(&output)
}

pub async fn describe(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Named = call.input()?;
    authorize(&call, &input.application_name)?;
    let detail = detail(&call, &service.store.get(&input.application_name).map_err(aws_error)?);
    call.reply(&json!({"ApplicationDetail": detail}))
}

pub async fn list(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let page: Page = call.input()?;
    authorize_arn(&call, "*")?;
    let (applications, token) = page.of(service.store.list(), |application| application.name.clone())?;
    let summaries: Vec<_> = applications.iter().map(|application| summary(&call, application)).collect();
    call.reply(&json!({"ApplicationSummaries": summaries, "NextToken": token}))
}

pub async fn update(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Update = call.input()?;
    let name = &input.application_name;
    authorize(&call, name)?;
    let current = service.store.get(name).map_err(aws_error)?;
    let stale = || {
        let message = format!("Application {name} has changed; describe it, and repeat the update with its version.");
        Error::new("ConcurrentModificationException", message)
    };
    let token = conditional_token(&current);
    match (input.current_application_version_id, &input.conditional_token) {
        (None, None) => return Err(Error::invalid_argument("Give CurrentApplicationVersionId or ConditionalToken.")),
        (Some(version), _) if version != current.version => return Err(stale()),
        (_, Some(given)) if *given != token => return Err(stale()),
        _ => {}
    }
    let logs_to_cloud_watch = input.cloud_watch_logging_option_updates.is_some_and(|list| !list.is_empty());
    refuse(logs_to_cloud_watch, "CloudWatchLoggingOptionUpdates", READ_THE_LOG)?;
    let (restore, allow_non_restored_state) = input.run_configuration_update.unwrap_or_default().read()?;
    let mut spec = current.spec;
    spec.runtime = input.runtime_environment_update.map_or(Ok(spec.runtime), configuration::runtime)?;
    spec.role = input.service_execution_role_update.map_or(Ok(spec.role), role)?;
    let code = configure(&service, &mut spec, input.application_configuration_update.unwrap_or_default()).await?;

    let updated = service.store.update(name, |application| {
        // Checking the code took time.
        if conditional_token(application) != token {
            return Ok(Err(stale()));
        }
        let number = application.counter + 1;
        spec.code = code.as_ref().map(|code| code.code(number)).or(spec.code);
        if let Err(error) = check_complete(&spec)
            && application.status == Status::Running
        {
            return Ok(Err(error));
        }
        application.counter = number;
        application.allow_non_restored_state = allow_non_restored_state;
        let operation = application.update(spec, restore, now_ms())?;
        code.map(|code| code.install(&service.store.dir(name), number)).transpose()?;
        Ok(Ok(json!({"ApplicationDetail": detail(&call, application), "OperationId": operation.to_string()})))
    });
    call.reply(&updated.map_err(aws_error)??)
}

pub async fn delete(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Named = call.input()?;
    authorize(&call, &input.application_name)?;
    let created = validate::required("createTimestamp", input.create_timestamp)?;
    let delete = |application: &mut Application| {
        application.status = Status::Deleting;
        check_created("CreateTimestamp", created, application.created_ms)
    };
    service.store.update(&input.application_name, delete).map_err(aws_error)?;
    call.reply(&Empty {})
}
