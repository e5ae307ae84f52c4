//! Starts and stops applications.

use millrace_aws::{Call, Error};
use millrace_aws_model::analytics::{self as model, ApplicationRestoreType};
use millrace_aws_model::required;

use super::request::{aws_error, refuse};
use crate::analytics::application::Restore;
use crate::analytics::reconcile::Applications;
use crate::analytics::spec::Spec;
use crate::process::now_ms;

fn read_restore(input: model::ApplicationRestoreConfiguration) -> Result<Restore, Error> {
    match (input.application_restore_type, input.snapshot_name.filter(|name| !name.is_empty())) {
        (ApplicationRestoreType::RestoreFromCustomSnapshot, name) => {
            Ok(Restore::Named(required("snapshotName", name)?))
        }
        (_, Some(_)) => Err(Error::invalid_argument("SnapshotName needs the type RESTORE_FROM_CUSTOM_SNAPSHOT.")),
        (ApplicationRestoreType::SkipRestoreFromSnapshot, None) => Ok(Restore::Skip),
        (ApplicationRestoreType::RestoreFromLatestSnapshot, None) => Ok(Restore::Latest),
    }
}

/// The snapshot to start from, and whether state without an operator may be dropped.
pub fn read_run_configuration(input: model::RunConfiguration) -> Result<(Restore, bool), Error> {
    let has_positions = input.sql_run_configurations.is_some_and(|list| !list.is_empty());
    refuse(has_positions, "SqlRunConfigurations", "set the table option scan.startup.mode")?;
    let restore = input.application_restore_configuration.map_or(Ok(Restore::Latest), read_restore)?;
    Ok((restore, input.flink_run_configuration.and_then(|flink| flink.allow_non_restored_state).unwrap_or(false)))
}

pub fn check_complete(spec: &Spec) -> Result<(), Error> {
    spec.check_complete().map_err(|why| Error::new("InvalidApplicationConfigurationException", why))
}

pub fn start(
    service: &Applications,
    _: &Call,
    input: model::StartApplicationRequest,
) -> Result<model::StartApplicationResponse, Error> {
    let (restore, allow_non_restored_state) = read_run_configuration(input.run_configuration.unwrap_or_default())?;
    check_complete(&service.store.get(&input.application_name).map_err(aws_error)?.spec)?;
    let operation = service.store.update(&input.application_name, |application| {
        application.allow_non_restored_state = allow_non_restored_state;
        application.start(restore, now_ms())
    });
    Ok(model::StartApplicationResponse { operation_id: Some(operation.map_err(aws_error)?.to_string()) })
}

pub fn stop(
    service: &Applications,
    _: &Call,
    input: model::StopApplicationRequest,
) -> Result<model::StopApplicationResponse, Error> {
    let operation = service.store.update(&input.application_name, |application| match input.force {
        Some(true) => application.force_stop(now_ms()),
        _ => application.stop(now_ms()),
    });
    Ok(model::StopApplicationResponse { operation_id: Some(operation.map_err(aws_error)?.to_string()) })
}
