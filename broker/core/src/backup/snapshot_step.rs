//! One broker's steps in the cut of a snapshot in the bucket.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_replica::Partition;
use millrace_tiering::cut::{Ends, note_consumed};
use millrace_wire::extensions::{CutPosition, TieringCutRequest};

use super::participant::{run_blocking, wait_for_metadata};
use crate::Broker;

/// The longest pause of commits for such a cut.
pub const SNAPSHOT_PAUSE_MS_MAX: i32 = 1_000;
/// The groups that are still loading afterwards count in a later snapshot.
const COORDINATOR_WAIT: Duration = Duration::from_secs(3);

/// Pauses commits, or reports the partitions that this broker leads and ends the pause.
pub async fn run_snapshot_step(
    broker: &Arc<Broker>,
    request: &TieringCutRequest,
) -> Result<Vec<CutPosition>, ApiError> {
    let TieringCutRequest { id, pause_ms, metadata_index, is_paused } = *request;
    if !(0..=SNAPSHOT_PAUSE_MS_MAX).contains(&pause_ms) {
        let why = format!("The pause limit is {pause_ms} ms; choose 0 to {SNAPSHOT_PAUSE_MS_MAX}.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }

    if let Some(tiering) = broker.tiering.as_ref().filter(|_| id == TieringCutRequest::UPLOAD_NOW) {
        tiering.upload_requested.notify_one();
        return Ok(Vec::new());
    }

    if pause_ms > 0 {
        let limit = Duration::from_millis(pause_ms.unsigned_abs().into());
        run_blocking(broker, move |broker| broker.backups.pause_unless_paused(id, &broker.replicas, limit)).await?;
        return Ok(Vec::new());
    }

    wait_for_metadata(broker, metadata_index.cast_unsigned()).await?;
    if id == TieringCutRequest::CONSUMED_ENDS {
        // The crash that has left a partition without a leader may also have moved the coordinators.
        let loaded = futures::future::join(broker.coordinators.groups.loaded(), broker.coordinators.share.loaded());
        _ = tokio::time::timeout(COORDINATOR_WAIT, loaded).await;
    }

    run_blocking(broker, move |broker| {
        let image = broker.image();
        if id == TieringCutRequest::TRANSACTION_ENDS {
            return Ok(broker.replicas.partitions().iter().filter_map(|it| transactions_end(it, &image)).collect());
        }
        if id == TieringCutRequest::CONSUMED_ENDS {
            return Ok(consumed_ends(broker, &image));
        }

        let positions = broker.replicas.partitions().iter().filter_map(|it| position(it, &image)).collect();

        // Success confirms that the pause has lasted until now.
        if broker.replicas.resume_commits(id).is_err() && is_paused {
            return Err(ApiError::new(ErrorCode::PolicyViolation, "commits resumed before the cut was complete"));
        }
        Ok(positions)
    })
    .await
}

fn consumed_ends(broker: &Broker, image: &Image) -> Vec<CutPosition> {
    let mut ends = Ends::new();
    broker.coordinators.groups.visit_offsets(|key, offset| note_consumed(&mut ends, key, offset));
    broker.coordinators.share.visit_offsets(|key, offset| note_consumed(&mut ends, key, offset));

    let positions = ends.into_iter().filter_map(|((topic, partition), end)| {
        let topic = image.topic_name(&topic)?.to_owned();
        Some(CutPosition { topic, partition, leader_epoch: -1, high_watermark: end })
    });
    positions.collect()
}

/// Blocks on disk, to load the state of a log whose upload is behind.
fn transactions_end(partition: &Partition, image: &Image) -> Option<CutPosition> {
    let uploaded = image.tiering().head(partition.key()).map_or(0, |head| head.end);
    if partition.is_leader() && image.is_uploaded(partition.topic()) && uploaded < partition.high_watermark() {
        partition.log().load().ok()?;
    }

    let end = partition.log().transactions_end()?;
    Some(CutPosition { high_watermark: end, ..position(partition, image)? })
}

fn position(partition: &Partition, image: &Image) -> Option<CutPosition> {
    let leader_epoch = partition.leader_epoch();
    let high_watermark = if partition.is_high_watermark_current() {
        partition.high_watermark()
    } else if image.is_uploaded(partition.topic()) {
        // An earlier leader may have committed more.
        return None;
    } else {
        // No record of it is restored, so an upper bound suffices.
        partition.log_end_offset()
    };

    let is_same_leader = partition.is_leader() && partition.leader_epoch() == leader_epoch;
    if !is_same_leader {
        return None;
    }

    Some(CutPosition {
        topic: partition.topic().to_string(),
        partition: partition.index(),
        leader_epoch,
        high_watermark,
    })
}
