//! Backup (Millrace extension): reads a snapshot of this broker's data and of the cluster metadata.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_controller::export_metadata;
use millrace_core::Broker;
use millrace_core::backup::Listing;
use millrace_core::backup::{self, CutReport, run_blocking};
use millrace_metadata::{ApiError, Command, ErrorCode};
use millrace_wire::extensions::{BackupFile, BackupRequest, BackupResponse, backup_action};

use crate::{Cx, Response};

/// How long `BEGIN` without a snapshot id waits for another broker's cut.
const CUT_TIMEOUT: Duration = Duration::from_secs(14);
const CUT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Needs `ClusterAction`, because a snapshot holds every record and every credential.
pub async fn handle(cx: Cx, request: BackupRequest) -> Response<BackupResponse> {
    Response::Send(run(&cx.broker, request).await.unwrap_or_else(|error| failed(error.code, error.message)))
}

async fn run(broker: &Arc<Broker>, request: BackupRequest) -> Result<BackupResponse, ApiError> {
    let id = request.snapshot;
    let empty = BackupResponse { snapshot: id, ..Default::default() };
    match request.action {
        backup_action::CUT => {
            let CutReport { id, brokers, incomplete, note } = backup::cut(broker, request.max_pause_ms).await?;
            Ok(BackupResponse { snapshot: id, brokers, incomplete, error_message: note, ..empty })
        }
        backup_action::BEGIN => {
            let opened =
                if id == 0 { begin_without_id(broker, request.max_pause_ms).await? } else { open(broker, id).await? };
            // Without an error code, this is a warning.
            Ok(BackupResponse { error_message: broker.storage.backup_defect().or(opened.error_message), ..opened })
        }
        backup_action::ADD_METADATA => add_metadata(broker, id).await,
        backup_action::READ => {
            let position = request.position.cast_unsigned();
            let data = run_blocking(broker, move |broker| broker.backups.read(id, &request.file, position)).await?;
            Ok(BackupResponse { data, ..empty })
        }
        _ => backup::run_step(broker, &request).await.map(|()| empty),
    }
}

/// The CLI of 0.2.0 sends this to all brokers at once, and reads the metadata from the one with the lowest id. That
/// broker therefore coordinates the cut.
async fn begin_without_id(broker: &Arc<Broker>, max_pause_ms: i32) -> Result<BackupResponse, ApiError> {
    let image = broker.image();
    if !backup::is_supported(&image) {
        let (id, files) = run_blocking(broker, move |broker| broker.backups.begin(&broker.replicas, &image)).await?;
        return Ok(listed(id, files));
    }
    if image.live_brokers().any(|other| other.id < broker.node_id) {
        let id = wait_for_cut(broker).await?;
        return open(broker, id).await;
    }

    let cut = backup::cut(broker, max_pause_ms).await?;
    let error_message = cut.incomplete.first().map(|name| format!("no running broker has all records of {name}"));
    Ok(BackupResponse { error_message, ..open(broker, cut.id).await? })
}

/// If this finds an abandoned snapshot, opening it makes the new cut fail. Two cuts are therefore never mixed.
async fn wait_for_cut(broker: &Arc<Broker>) -> Result<i64, ApiError> {
    let deadline = Instant::now() + CUT_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(id) = run_blocking(broker, |broker| Ok(broker.backups.ready())).await? {
            return Ok(id);
        }
        tokio::time::sleep(CUT_POLL_INTERVAL).await;
    }

    let why = format!("The broker with the lowest id took no snapshots within {CUT_TIMEOUT:?}. Start again.");
    Err(ApiError::new(ErrorCode::BrokerNotAvailable, why))
}

async fn open(broker: &Arc<Broker>, id: i64) -> Result<BackupResponse, ApiError> {
    run_blocking(broker, move |broker| Ok(listed(id, broker.backups.open(id)?))).await
}

async fn add_metadata(broker: &Arc<Broker>, id: i64) -> Result<BackupResponse, ApiError> {
    // Without a cut, the metadata must be at least as new as every broker's snapshot.
    broker.submit_and_apply(Command::BARRIER).await?;

    run_blocking(broker, move |broker| {
        let image = broker.backups.image(id)?.unwrap_or_else(|| broker.image());
        Ok(listed(id, broker.backups.add(id, "metadata", export_metadata(&image)?.into())?))
    })
    .await
}

fn listed(snapshot: i64, files: Listing) -> BackupResponse {
    let files = files.into_iter().map(|(name, size)| BackupFile { name, size: size.cast_signed() }).collect();
    BackupResponse { snapshot, files, ..Default::default() }
}

fn failed(error: ErrorCode, message: String) -> BackupResponse {
    BackupResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &BackupRequest, _: i16, error: ErrorCode) -> BackupResponse {
    failed(error, error.default_message().to_owned())
}
