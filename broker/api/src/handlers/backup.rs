//! Backup (Millrace extension): reads a snapshot of this broker's data and of the cluster metadata.

use millrace_controller::export_metadata;
use millrace_core::Broker;
use millrace_metadata::{ApiError, Command, ErrorCode};
use millrace_wire::extensions::{BackupFile, BackupRequest, BackupResponse, backup_action};

use crate::{Cx, Response};

/// Needs `ClusterAction`, because a snapshot holds every record and every credential.
pub async fn handle(cx: Cx, request: BackupRequest) -> Response<BackupResponse> {
    Response::Send(run(&cx, request).await.unwrap_or_else(|error| failed(error.code, error.message)))
}

async fn run(cx: &Cx, request: BackupRequest) -> Result<BackupResponse, ApiError> {
    if request.action == backup_action::ADD_METADATA {
        // The metadata must be at least as new as every broker's snapshot.
        cx.broker.submit_and_apply(Command::BARRIER).await?;
    }
    let broker = cx.broker.clone();
    let result = tokio::task::spawn_blocking(move || run_blocking(&broker, &request)).await;
    result.map_err(|_| ErrorCode::UnknownServerError)?
}

fn run_blocking(broker: &Broker, request: &BackupRequest) -> Result<BackupResponse, ApiError> {
    let mut response = BackupResponse { snapshot: request.snapshot, ..Default::default() };
    let mut files = Vec::new();
    match request.action {
        backup_action::BEGIN => {
            (response.snapshot, files) = broker.backups.begin(&broker.replicas, &broker.image())?;
            // Without an error code, this is a warning.
            response.error_message = broker.storage.check().err();
        }
        backup_action::ADD_METADATA => {
            files = broker.backups.add(request.snapshot, "metadata", export_metadata(&broker.image())?.into())?;
        }
        backup_action::READ => {
            response.data = broker.backups.read(request.snapshot, &request.file, request.position.cast_unsigned())?;
        }
        backup_action::END => broker.backups.end(request.snapshot),
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}."))),
    }
    response.files = files.into_iter().map(|(name, size)| BackupFile { name, size: size.cast_signed() }).collect();
    Ok(response)
}

fn failed(error: ErrorCode, message: String) -> BackupResponse {
    BackupResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &BackupRequest, _: i16, error: ErrorCode) -> BackupResponse {
    failed(error, error.default_message().to_owned())
}
