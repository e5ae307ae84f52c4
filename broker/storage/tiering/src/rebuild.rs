//! Downloads what a replica needs to continue after the uploaded records.

use millrace_log::CompletedTxn;
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{Location, RemoteHead};
use millrace_records::batch::{BatchHeader, set_offset_and_epoch};
use millrace_replica::{Rebuild, RebuiltLog, ReplicaManager};

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::objects::Objects;
use crate::probe::{Probe, Prober};
use crate::producers::load_state;
use crate::retention::retained_from;

/// After an error a follower fetches from its leader, and a leader keeps waiting. `now_ms` is wall-clock time. Blocks
/// on disk.
pub async fn run(
    objects: &Objects,
    replicas: &ReplicaManager,
    rebuild: &Rebuild,
    now_ms: i64,
) -> Result<(), TieringError> {
    if rebuild.is_leader {
        let outcome = rebuild_leader(objects, replicas, rebuild, now_ms).await;
        // Turning tiering off must not need the bucket. The transactions then stay open, as in any other topic.
        if outcome.is_err() && rebuild.is_disabling() && replicas.lead_after_markers(rebuild, &[], now_ms)? {
            return Ok(());
        }
        return outcome;
    }

    rebuild_follower(objects, replicas, rebuild, now_ms).await.inspect_err(|_| replicas.follow_without_bucket(rebuild))
}

async fn rebuild_follower(
    objects: &Objects,
    replicas: &ReplicaManager,
    rebuild: &Rebuild,
    now_ms: i64,
) -> Result<(), TieringError> {
    let state = load_state(objects, rebuild.head.root).await?;
    if rebuild.is_added() {
        probe_skipped(objects, rebuild, now_ms).await?;
    }

    match rebuild.discarded_damage() {
        Some(damage) => Err(TieringError::LastCopy(damage)),
        None => Ok(replicas.follow_from(rebuild, state)?),
    }
}

/// Removing the old replicas evicts their records. Fails at an unreadable object that the controller does not know of.
async fn probe_skipped(objects: &Objects, rebuild: &Rebuild, now_ms: i64) -> Result<(), TieringError> {
    let Rebuild { partition, head, .. } = rebuild;
    let Some(root) = head.root else { return Ok(()) };
    let prober = Prober::new(objects);
    let mut from = retained_from(objects, head, partition.log().config().local_retention(), now_ms).await;

    while from < head.end
        && let Some(found) = prober.run(&[Probe { key: partition.key(), root, offsets: from..head.end }]).await.pop()
    {
        from = from.max(found.end);
        if let Some(error) = found.error {
            from = rebuild.damage().filter(|damage| (damage.start..damage.end).contains(&from)).ok_or(error)?.end;
        }
    }
    Ok(())
}

async fn rebuild_leader(
    objects: &Objects,
    replicas: &ReplicaManager,
    rebuild: &Rebuild,
    now_ms: i64,
) -> Result<(), TieringError> {
    let head = &rebuild.head;
    let state = load_state(objects, head.root).await?;
    let cut = head.restore.filter(|restore| restore.root.is_some());
    let markers = if rebuild.has_marker_writer() {
        Vec::new()
    } else {
        state.closing_markers(&last_aborted(objects, head).await?)
    };
    if replicas.lead_after_markers(rebuild, &markers, now_ms)? {
        return Ok(());
    }

    // Coordinators load from the disk.
    let is_whole = is_service_state(rebuild.partition.topic());
    let log = rebuild.begin(if is_whole { head.bytes } else { 0 })?;
    let from = if is_whole { head.start } else { head.end };
    if !is_whole && head.root.is_some() {
        log.start_at(head.end, state)?;
    }

    match cut {
        Some(cut) => download(objects, cut.root, from..cut.end, &log).await?,
        None => download(objects, head.root, from..head.end, &log).await?,
    }
    // Only now, because the first batch may begin before the log start offset.
    log.log().set_log_start(head.start)?;
    let committed = log.log().end();

    for marker in markers {
        let mut batch = marker.encode(now_ms);
        set_offset_and_epoch(&mut batch, log.log().end(), rebuild.leader_epoch);
        log.append([batch.freeze()])?;
    }

    // An empty batch skips the offsets that are lost, so that committed offsets and sequence numbers stay valid.
    if let Some(restore) = head.restore.filter(|restore| restore.end > log.log().end()) {
        let base_offset = restore.end - 1;
        let header =
            BatchHeader { base_offset, leader_epoch: rebuild.leader_epoch, count: 0, ..BatchHeader::new(1, now_ms) };
        log.append([header.encode(&[]).freeze()])?;
    }

    Ok(replicas.lead_with(log, committed)?)
}

/// The aborted transactions of the last block, which lists all that are still open at its end.
async fn last_aborted(objects: &Objects, head: &RemoteHead) -> Result<Vec<CompletedTxn>, TieringError> {
    match Cursor::at_root(objects, head.root).await?.next_block(objects, head.end - 1).await? {
        Some(entry) => Ok(objects.block(entry.location).await?.aborted),
        None => Ok(Vec::new()),
    }
}

async fn download(
    objects: &Objects,
    root: Option<Location>,
    offsets: std::ops::Range<i64>,
    log: &RebuiltLog<'_>,
) -> Result<(), TieringError> {
    let mut cursor = Cursor::at_root(objects, root).await?;

    while !offsets.is_empty()
        && let Some(entry) = cursor.next_block(objects, offsets.start).await?
        && entry.start < offsets.end
    {
        let block = objects.block(entry.location).await?;
        let batches = block.batches_from(offsets.start).take_while(|batch| batch.last_offset() < offsets.end);
        log.append(batches.map(|batch| block.share(batch)))?;
    }
    Ok(())
}
