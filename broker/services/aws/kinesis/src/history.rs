//! Gives an older stream its [`History`], and stores the horizon when the retention changes.

use millrace_aws::Timestamp;
use millrace_client::position::Position;
use millrace_frontend::cluster::{ClusterError, Route};
use millrace_metadata::limits::{ROLLBACK_EPOCH_GAP, spans_rollback};

use crate::service::View;
use crate::stream::{FINAL_EPOCH, History, Stream};

pub fn is_outdated(view: &View) -> bool {
    match &view.history {
        Some(history) => history.retention_ms != view.retention_ms || history.expired_ms > Timestamp::now().0,
        None => view.route(0).epoch().is_some(),
    }
}

/// Whether a put must wait for [`update`], because its sequence numbers may need an epoch.
pub fn is_awaited(view: &View, route: &Route) -> bool {
    view.history.is_none()
        && route.epoch().is_some_and(|epoch| spans_rollback(0, epoch) || route.upgrade_epoch() != Some(epoch))
}

pub async fn update(view: &View) -> Result<(), ClusterError> {
    if is_outdated(view) { view.store(&updated(view).await?, None).await } else { Ok(()) }
}

pub async fn updated(view: &View) -> Result<Stream, ClusterError> {
    let mut stream = Stream::clone(view);
    if !is_outdated(view) {
        return Ok(stream);
    }

    // The records up to the upgrade keep sequence numbers without an epoch, because users have stored some of them.
    for shard in stream.shards.iter_mut().filter(|_| view.history.is_none()) {
        shard.last_plain_epoch = match shard.partition.filter(|_| shard.end_offset().is_none()) {
            Some(partition) => last_plain_epoch(&view.route(partition)).await?,
            None => Some(FINAL_EPOCH),
        };
    }

    let history = stream.history.take().unwrap_or_default();
    stream.history = Some(History { retention_ms: view.retention_ms, expired_ms: view.horizon_ms(), ..history });
    Ok(stream)
}

/// If a cluster is upgraded after a restore and before any write, the new records do not repeat the numbers of the lost ones.
async fn last_plain_epoch(route: &Route) -> Result<Option<i32>, ClusterError> {
    let at_upgrade = route.upgrade_epoch().or(route.epoch());
    let Some(epoch) = at_upgrade.filter(|epoch| spans_rollback(0, *epoch)) else { return Ok(at_upgrade) };

    let before = Position { offset: route.log_end().await?, epoch: Some(epoch - ROLLBACK_EPOCH_GAP) };
    Ok(if route.confirm(before).await?.offset == before.offset { before.epoch } else { at_upgrade })
}
