//! Snapshots, which are Flink savepoints.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response, Timestamp, validate};
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{Page, authorize, aws_error, check_created, newest_first, timestamp};
use crate::analytics::application::{Application, MAX_SNAPSHOTS, Snapshot};
use crate::analytics::reconcile::Applications;
use crate::process::now_ms;

const MAX_NAME_CHARS: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    application_name: String,
    snapshot_name: String,
    snapshot_creation_timestamp: Option<Timestamp>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct List {
    application_name: String,
    #[serde(flatten)]
    page: Page,
}

fn input(call: &mut Call) -> Result<Input, Error> {
    let input: Input = call.input()?;
    authorize(call, &input.application_name)?;
    validate::name("snapshotName", &input.snapshot_name, MAX_NAME_CHARS).map(|()| input)
}

fn details(application: &Application, snapshot: &Snapshot) -> Value {
    json!({
        "SnapshotName": snapshot.name,
        "SnapshotStatus": snapshot.status,
        "ApplicationVersionId": snapshot.version,
        "SnapshotCreationTimestamp": timestamp(snapshot.created_ms),
        "RuntimeEnvironment": application.spec.runtime,
    })
}

pub async fn create(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input = input(&mut call)?;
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
    call.reply(&Empty {})
}

pub async fn describe(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input = input(&mut call)?;
    let application = service.store.get(&input.application_name).map_err(aws_error)?;
    let snapshot = application.snapshot(&input.snapshot_name).map_err(aws_error)?;
    call.reply(&json!({"SnapshotDetails": details(&application, snapshot)}))
}

pub async fn list(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input: List = call.input()?;
    authorize(&call, &input.application_name)?;
    let application = service.store.get(&input.application_name).map_err(aws_error)?;
    let named = application.snapshots.iter().rev().filter(|snapshot| snapshot.name.is_some()).collect();
    let (snapshots, token) = input.page.of(named, |snapshot: &&Snapshot| newest_first(snapshot.number))?;
    let summaries: Vec<_> = snapshots.into_iter().map(|snapshot| details(&application, snapshot)).collect();
    call.reply(&json!({"SnapshotSummaries": summaries, "NextToken": token}))
}

pub async fn delete(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let input = input(&mut call)?;
    let created = validate::required("snapshotCreationTimestamp", input.snapshot_creation_timestamp)?;
    let delete = |application: &mut Application| {
        check_created("SnapshotCreationTimestamp", created, application.snapshot(&input.snapshot_name)?.created_ms)?;
        application.delete_snapshot(&input.snapshot_name)
    };
    service.store.update(&input.application_name, delete).map_err(aws_error)?;
    call.reply(&Empty {})
}
