//! Leads all running brokers through the steps of a cut.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use millrace_metadata::features::{MILLRACE_VERSION, WRITE_ONCE};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, NodeId};
use millrace_replica::{BackupCut, CutError};
use millrace_wire::extensions::{BackupRequest, backup_action};
use tokio::time::timeout;

use super::participant::{CATCH_UP_TIMEOUT, pause_limit, run_blocking, run_step};
use crate::Broker;
use crate::peers::Lane;

const PREPARE_TIMEOUT: Duration = CATCH_UP_TIMEOUT.saturating_add(Duration::from_secs(2));
/// A broker that misses `END` resumes commits and releases its snapshots by itself.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// A finished cut.
#[derive(Debug)]
pub struct CutReport {
    /// Identifies the snapshot on each of `brokers`.
    pub id: i64,
    /// Sorted.
    pub brokers: Vec<NodeId>,
    /// See [`BackupCut::incomplete`].
    pub incomplete: Vec<String>,
    /// What a backup of a cluster with tiered topics depends on.
    pub note: Option<String>,
}

/// Whether all running brokers know the steps. A cut stores nothing new, so the level need not be finalized.
pub fn is_supported(image: &Image) -> bool {
    image
        .live_brokers()
        .all(|broker| broker.features.iter().any(|range| range.name == MILLRACE_VERSION && range.max > WRITE_ONCE))
}

/// Takes a snapshot on every running broker. This broker keeps the metadata that belongs to them.
///
/// # Errors
/// After `BROKER_NOT_AVAILABLE` and `REPLICA_NOT_AVAILABLE`, another attempt may succeed.
pub async fn cut(broker: &Arc<Broker>, max_pause_ms: i32) -> Result<CutReport, ApiError> {
    // Without a controller, the cut fails here instead of during the pause.
    let image = current_image(broker).await?;
    if !is_supported(&image) {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, "A broker runs release 0.2.0 or earlier."));
    }

    let brokers = image.live_brokers().map(|live| live.id).collect();
    let coordinator = Coordinator { broker: broker.clone(), id: rand::random(), brokers, max_pause_ms };
    // The task continues if the client disconnects.
    tokio::spawn(coordinator.run()).await.map_err(|_| ErrorCode::UnknownServerError)?
}

async fn current_image(broker: &Broker) -> Result<Arc<Image>, ApiError> {
    broker.submit_and_apply(Command::BARRIER).await?;
    Ok(broker.image())
}

fn tiering_note(broker: &Broker) -> String {
    const HOUR_MS: f64 = 3_600_000.0;

    let period = match &broker.tiering {
        Some(tiering) => format!(" ({:.1} hours)", tiering.settings().period_ms() as f64 / HOUR_MS),
        None => String::new(),
    };
    format!(
        "the backup has only the local records of tiered topics; it finds the others in the bucket for about a quarter \
         of remote.log.erasure.deadline.ms{period} after it was taken"
    )
}

struct Coordinator {
    broker: Arc<Broker>,
    id: i64,
    brokers: Vec<NodeId>,
    max_pause_ms: i32,
}

impl Coordinator {
    async fn run(self) -> Result<CutReport, ApiError> {
        let _turn = self.broker.backups.coordinating.lock().await;

        let result = self.take_cut().await;
        if result.is_err() {
            let end = self.request(backup_action::END);
            drop(timeout(END_TIMEOUT, join_all(self.brokers.iter().map(|node| self.call(*node, &end)))).await);
        }
        result
    }

    async fn take_cut(&self) -> Result<CutReport, ApiError> {
        let limit = pause_limit(self.max_pause_ms)?;
        timeout(PREPARE_TIMEOUT, self.call_all(self.request(backup_action::PREPARE))).await.map_err(|_| {
            let why = format!("A broker did not respond within {PREPARE_TIMEOUT:?}. Run `millrace doctor`.");
            ApiError::new(ErrorCode::BrokerNotAvailable, why)
        })??;

        let started = std::time::Instant::now();
        let (before, after) = timeout(limit, self.snapshot_in_pause()).await.map_err(|_| CutError::PauseEnded)??;
        tracing::info!(paused_ms = started.elapsed().as_millis(), "took the snapshots of a backup");

        let BackupCut { image, incomplete } = BackupCut::prove(&before, &after, &self.brokers)?;
        let note = if image.tiering().has_topics() { Some(tiering_note(&self.broker)) } else { None };
        let id = self.id;
        run_blocking(&self.broker, move |broker| broker.backups.set_image(id, Arc::new(image))).await?;
        Ok(CutReport { id, brokers: self.brokers.clone(), incomplete, note })
    }

    /// Returns the images from before and after the snapshots.
    async fn snapshot_in_pause(&self) -> Result<(Arc<Image>, Arc<Image>), ApiError> {
        self.call_all(self.request(backup_action::PAUSE)).await?;
        let before = current_image(&self.broker).await?;

        let position = before.index.cast_signed();
        self.call_all(BackupRequest { position, ..self.request(backup_action::SNAPSHOT) }).await?;

        let after = current_image(&self.broker).await?;
        // Each success confirms that the broker's pause has lasted until now.
        self.call_all(self.request(backup_action::RESUME)).await?;
        Ok((before, after))
    }

    fn request(&self, action: i8) -> BackupRequest {
        BackupRequest { action, snapshot: self.id, max_pause_ms: self.max_pause_ms, ..Default::default() }
    }

    async fn call_all(&self, request: BackupRequest) -> Result<(), ApiError> {
        try_join_all(self.brokers.iter().map(|node| self.call(*node, &request))).await.map(drop)
    }

    async fn call(&self, node: NodeId, request: &BackupRequest) -> Result<(), ApiError> {
        if node == self.broker.node_id {
            return run_step(&self.broker, request)
                .await
                .map_err(|error| broker_error(node, error.code, &error.message));
        }

        let sent = self.broker.send_to_peer(node, Lane::Backup, |peer| async move { peer.send(request).await }).await;
        let response = sent.map_err(|error| broker_error(node, ErrorCode::BrokerNotAvailable, &error.to_string()))?;
        match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(broker_error(node, code, &response.error_message.unwrap_or_default())),
        }
    }
}

fn broker_error(node: NodeId, code: ErrorCode, why: &str) -> ApiError {
    ApiError::new(code, format!("Broker {node}: {why}"))
}
