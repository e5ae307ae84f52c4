//! Starts and stops applications.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, validate};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::request::{authorize, aws_error, refuse};
use crate::analytics::application::Restore;
use crate::analytics::reconcile::Applications;
use crate::analytics::spec::Spec;
use crate::process::now_ms;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    application_name: String,
    run_configuration: Option<RunConfiguration>,
    force: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RunConfiguration {
    flink_run_configuration: Option<FlinkRun>,
    application_restore_configuration: Option<RestoreInput>,
    sql_run_configurations: Option<Vec<IgnoredAny>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FlinkRun {
    allow_non_restored_state: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RestoreInput {
    application_restore_type: RestoreType,
    snapshot_name: Option<String>,
    snapshot_arn: Option<IgnoredAny>,
}

#[derive(Deserialize)]
enum RestoreType {
    #[serde(rename = "SKIP_RESTORE_FROM_SNAPSHOT")]
    Skip,
    #[serde(rename = "RESTORE_FROM_LATEST_SNAPSHOT")]
    Latest,
    #[serde(rename = "RESTORE_FROM_CUSTOM_SNAPSHOT")]
    Custom,
}

impl RestoreInput {
    fn read(self) -> Result<Restore, Error> {
        refuse(self.snapshot_arn.is_some(), "SnapshotArn", "give a SnapshotName of this application")?;
        match (self.application_restore_type, self.snapshot_name.filter(|name| !name.is_empty())) {
            (RestoreType::Custom, name) => validate::required("snapshotName", name).map(Restore::Named),
            (_, Some(_)) => Err(Error::invalid_argument("SnapshotName needs the type RESTORE_FROM_CUSTOM_SNAPSHOT.")),
            (RestoreType::Skip, None) => Ok(Restore::Skip),
            (RestoreType::Latest, None) => Ok(Restore::Latest),
        }
    }
}

impl RunConfiguration {
    /// The snapshot to start from, and whether state without an operator may be dropped.
    pub fn read(self) -> Result<(Restore, bool), Error> {
        let has_positions = self.sql_run_configurations.is_some_and(|list| !list.is_empty());
        refuse(has_positions, "SqlRunConfigurations", "set the table option scan.startup.mode")?;
        let restore = self.application_restore_configuration.map_or(Ok(Restore::Latest), RestoreInput::read)?;
        Ok((restore, self.flink_run_configuration.and_then(|flink| flink.allow_non_restored_state).unwrap_or(false)))
    }
}

pub fn check_complete(spec: &Spec) -> Result<(), Error> {
    spec.check_complete().map_err(|why| Error::new("InvalidApplicationConfigurationException", why))
}

pub async fn start(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    authorize(&call, &input.application_name)?;
    let (restore, allow_non_restored_state) = input.run_configuration.unwrap_or_default().read()?;
    check_complete(&service.store.get(&input.application_name).map_err(aws_error)?.spec)?;
    let operation = service.store.update(&input.application_name, |application| {
        application.allow_non_restored_state = allow_non_restored_state;
        application.start(restore, now_ms())
    });
    call.reply(&json!({"OperationId": operation.map_err(aws_error)?.to_string()}))
}

pub async fn stop(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    authorize(&call, &input.application_name)?;
    let operation = service.store.update(&input.application_name, |application| match input.force {
        Some(true) => application.force_stop(now_ms()),
        _ => application.stop(now_ms()),
    });
    call.reply(&json!({"OperationId": operation.map_err(aws_error)?.to_string()}))
}
