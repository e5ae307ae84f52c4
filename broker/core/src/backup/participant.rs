//! One broker's steps in a cut.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use millrace_metadata::{ApiError, ErrorCode};
use millrace_replica::{CommitError, Partition};
use millrace_wire::extensions::{BACKUP_PAUSE_MS_MAX, BackupRequest, backup_action};

use crate::Broker;

/// How long a step waits for followers, or for the metadata.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs `PREPARE`, `PAUSE`, `SNAPSHOT`, `RESUME` or `END`.
pub async fn run_step(broker: &Arc<Broker>, request: &BackupRequest) -> Result<(), ApiError> {
    let id = request.snapshot;
    match request.action {
        backup_action::PREPARE => {
            run_blocking(broker, move |broker| broker.backups.prepare(id)).await?;
            try_join_all(broker.replicas.partitions().into_iter().map(wait_for_followers)).await.map(drop)
        }
        backup_action::PAUSE => {
            let limit = pause_limit(request.max_pause_ms)?;
            run_blocking(broker, move |broker| broker.backups.pause(id, &broker.replicas, limit)).await
        }
        backup_action::SNAPSHOT => {
            wait_for_metadata(broker, request.position.cast_unsigned()).await?;
            run_blocking(broker, move |broker| broker.backups.snapshot(id, &broker.replicas, &broker.image())).await
        }
        backup_action::RESUME => Ok(broker.replicas.resume_commits(id)?),
        backup_action::END => {
            // Commits must not wait for a running snapshot. Usually the pause has already ended.
            drop(broker.replicas.resume_commits(id));
            run_blocking(broker, move |broker| {
                broker.backups.end(id);
                Ok(())
            })
            .await
        }
        other => Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}."))),
    }
}

pub(super) fn pause_limit(ms: i32) -> Result<Duration, ApiError> {
    if !(1..=BACKUP_PAUSE_MS_MAX).contains(&ms) {
        let why = format!("The pause limit is {ms} ms; choose 1 to {BACKUP_PAUSE_MS_MAX}.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }
    Ok(Duration::from_millis(ms.unsigned_abs().into()))
}

/// Any ISR member may lead after a restore, so each needs the records that were acknowledged with acks=1.
async fn wait_for_followers(partition: Arc<Partition>) -> Result<(), ApiError> {
    // Below min ISR nothing commits, and the election compares the logs.
    if !partition.is_leader() || !partition.has_min_isr() {
        return Ok(());
    }

    match partition.committed(partition.log_end_offset() - 1, CATCH_UP_TIMEOUT).await {
        // The snapshot reports a storage failure.
        Ok(()) | Err(CommitError::NotLeader | CommitError::Storage) => Ok(()),
        Err(CommitError::TimedOut) => {
            let name = format!("{}-{}", partition.topic(), partition.index());
            let why = format!("A follower of {name} is over {CATCH_UP_TIMEOUT:?} behind. Run `millrace doctor`.");
            Err(ApiError::new(ErrorCode::ReplicaNotAvailable, why))
        }
    }
}

/// With older metadata, this broker could still confirm records to a fenced leader, which is not paused.
pub(super) async fn wait_for_metadata(broker: &Broker, index: u64) -> Result<(), ApiError> {
    let mut applied = broker.applied_index.clone();
    let waiting = async { applied.wait_for(|applied| *applied >= index).await.is_ok() };
    if tokio::time::timeout(CATCH_UP_TIMEOUT, waiting).await == Ok(true) {
        return Ok(());
    }

    let why = format!("The broker's metadata is over {CATCH_UP_TIMEOUT:?} behind. Run `millrace doctor`.");
    Err(ApiError::new(ErrorCode::BrokerNotAvailable, why))
}

/// Runs `work`, which uses [`Broker::backups`], on a thread that may block.
pub async fn run_blocking<T: Send + 'static>(
    broker: &Arc<Broker>,
    work: impl FnOnce(&Broker) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let broker = broker.clone();
    tokio::task::spawn_blocking(move || work(&broker)).await.map_err(|_| ErrorCode::UnknownServerError)?
}
