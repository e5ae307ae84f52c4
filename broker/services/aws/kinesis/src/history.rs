//! Gives an older stream its [`History`], and stores the horizon when the retention changes.

use millrace_aws::Timestamp;
use millrace_client::position::Position;
use millrace_frontend::cluster::{ClusterError, Route};
use millrace_metadata::limits::follows_rollback;
use millrace_metadata::{ApiError, ErrorCode};

use crate::service::View;
use crate::stream::{FINAL_EPOCH, History, Shard, ShardId, Stream};

pub fn is_outdated(view: &View) -> bool {
    match &view.history {
        Some(history) => history.retention_ms != view.retention_ms || history.expired_ms > Timestamp::now().0,
        None => view.route(0).epoch().is_some(),
    }
}

/// Whether a put must wait for [`update`], because its sequence numbers may need an epoch.
pub fn is_awaited(view: &View, route: &Route) -> bool {
    view.history.is_none() && route.epoch() != route.upgrade_epoch()
}

pub async fn update(view: &View) -> Result<(), ClusterError> {
    if is_outdated(view) { view.store(&updated(view), None).await } else { Ok(()) }
}

pub fn updated(view: &View) -> Stream {
    let mut stream = Stream::clone(view);
    if !is_outdated(view) {
        return stream;
    }

    // The records up to the upgrade keep sequence numbers without an epoch, because users have stored some of them.
    for shard in stream.shards.iter_mut().filter(|_| view.history.is_none()) {
        shard.last_plain_epoch = match shard.partition.filter(|_| shard.end_offset().is_none()) {
            Some(partition) => view.route(partition).upgrade_epoch().or(view.route(partition).epoch()),
            None => Some(FINAL_EPOCH),
        };
    }

    let history = stream.history.take().unwrap_or_default();
    stream.history = Some(History { retention_ms: view.retention_ms, expired_ms: view.horizon_ms(), ..history });
    stream
}

/// Whether the log below `end` has records from after a restore.
pub async fn has_grown_since_rollback(route: &Route, end: i64) -> Result<bool, ClusterError> {
    if !route.epoch().is_some_and(follows_rollback) {
        return Ok(false);
    }

    let before = Position { offset: end, epoch: route.history_start().map(|epoch| epoch - 1) };
    Ok(route.confirm(before).await?.offset < end)
}

/// Stores what [`check_origin`] needs for the pending shards.
pub fn open_shards(view: &View, stream: &mut Stream, follows_rollback: bool) {
    let Some(History { opening_epochs, .. }) = &mut stream.history else { return };
    opening_epochs.retain(|id, _| view.shard(*id).is_some());

    if follows_rollback || !opening_epochs.is_empty() {
        let opening = view.pending.iter().filter_map(|shard| Some((shard.id, view.route(shard.partition?).epoch()?)));
        opening_epochs.extend(opening);
    }
}

/// Refuses a position from an earlier shard of the same id. Its reader has finished the parents, and would skip their new
/// records.
pub async fn check_origin(view: &View, shard: &Shard, route: &Route, epoch: Option<i32>) -> Result<(), ClusterError> {
    let opened = view.history.as_ref().and_then(|history| history.opening_epochs.get(&shard.id).copied());

    // Kafka producers can write to a new partition before its shard opens.
    if epoch < opened && route.confirm(Position { offset: i64::MAX, epoch }).await?.offset <= shard.first_offset {
        return Err(undone_resharding(shard));
    }
    Ok(())
}

pub fn undone_resharding(shard: &Shard) -> ClusterError {
    let why = format!(
        "A restore has undone the split or merge that this position in {} comes from; read the stream AT_TIMESTAMP of the \
         restore.",
        ShardId(shard.id)
    );
    ApiError::new(ErrorCode::InvalidRecord, why).into()
}
