//! Snapshots, which are Flink savepoints.

use millrace_aws::{Call, Empty, Error};
use millrace_aws_model::analytics as model;

use super::request::{aws_error, check_created, newest_first, page, timestamp};
use crate::analytics::application::{Application, MAX_SNAPSHOTS, Snapshot, SnapshotStatus};
use crate::analytics::reconcile::Applications;
use crate::process::now_ms;

fn details(application: &Application, snapshot: &Snapshot) -> model::SnapshotDetails {
    model::SnapshotDetails {
        snapshot_name: snapshot.name.clone().unwrap_or_default(),
        snapshot_status: match snapshot.status {
            SnapshotStatus::Creating => model::SnapshotStatus::Creating,
            SnapshotStatus::Ready => model::SnapshotStatus::Ready,
            SnapshotStatus::Deleting => model::SnapshotStatus::Deleting,
            SnapshotStatus::Failed => model::SnapshotStatus::Failed,
        },
        application_version_id: snapshot.version,
        snapshot_creation_timestamp: Some(timestamp(snapshot.created_ms)),
        runtime_environment: Some(application.spec.runtime.clone()),
        application_encryption_configuration_description: None,
    }
}

pub fn create(
    service: &Applications,
    _: &Call,
    input: model::CreateApplicationSnapshotRequest,
) -> Result<Empty, Error> {
    let application = service.store.get(&input.application_name).map_err(aws_error)?;
    if application.spec.snapshots_disabled {
        return Err(Error::new("InvalidRequestException", "Snapshots are disabled; update SnapshotsEnabled first."));
    }
    if application.snapshots.len() >= MAX_SNAPSHOTS {
        return Err(Error::limit_exceeded(format!(
            "An application has at most {MAX_SNAPSHOTS} snapshots; delete one."
        )));
    }

    let create = |application: &mut Application| application.create_snapshot(&input.snapshot_name, now_ms());
    service.store.update(&input.application_name, create).map_err(aws_error)?;
    Ok(Empty {})
}

pub fn describe(
    service: &Applications,
    _: &Call,
    input: model::DescribeApplicationSnapshotRequest,
) -> Result<model::DescribeApplicationSnapshotResponse, Error> {
    let application = service.store.get(&input.application_name).map_err(aws_error)?;
    let snapshot = application.snapshot(&input.snapshot_name).map_err(aws_error)?;
    Ok(model::DescribeApplicationSnapshotResponse { snapshot_details: details(&application, snapshot) })
}

pub fn list(
    service: &Applications,
    _: &Call,
    input: model::ListApplicationSnapshotsRequest,
) -> Result<model::ListApplicationSnapshotsResponse, Error> {
    let application = service.store.get(&input.application_name).map_err(aws_error)?;
    let named = application.snapshots.iter().rev().filter(|snapshot| snapshot.name.is_some()).collect();
    let (snapshots, next_token) =
        page(named, input.limit, input.next_token, |snapshot: &&Snapshot| newest_first(snapshot.number));
    let summaries: Vec<_> = snapshots.into_iter().map(|snapshot| details(&application, snapshot)).collect();
    Ok(model::ListApplicationSnapshotsResponse { snapshot_summaries: Some(summaries), next_token })
}

pub fn delete(
    service: &Applications,
    _: &Call,
    input: model::DeleteApplicationSnapshotRequest,
) -> Result<Empty, Error> {
    let created = input.snapshot_creation_timestamp;
    let delete = |application: &mut Application| {
        check_created("SnapshotCreationTimestamp", created, application.snapshot(&input.snapshot_name)?.created_ms)?;
        application.delete_snapshot(&input.snapshot_name)
    };
    service.store.update(&input.application_name, delete).map_err(aws_error)?;
    Ok(Empty {})
}
