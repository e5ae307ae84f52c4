//! Gives an older stream its [`History`], and stores the horizon when the retention changes.

use millrace_aws::Timestamp;
use millrace_client::position::Position;
use millrace_frontend::cluster::{ClusterError, Route};
use millrace_metadata::limits::{ROLLBACK_EPOCH_GAP, spans_rollback};

use crate::service::View;
use crate::stream::{FINAL_EPOCH, History, State, Stream};

pub fn is_outdated(view: &View) -> bool {
    match &view.history {
        Some(history) => history.retention_ms != view.retention_ms || history.expired_ms > Timestamp::now().0,
        None => view.pending.is_empty() && view.route(0).epoch().is_some(),
    }
}

/// Whether a put must wait for [`update`]. See [`last_plain_epoch`].
pub fn is_awaited(view: &View, route: &Route) -> bool {
    view.history.is_none() && route.epoch().is_some_and(|epoch| spans_rollback(0, epoch))
}

pub async fn update(view: &View) -> Result<(), ClusterError> {
    if !is_outdated(view) {
        return Ok(());
    }

    let mut stream = Stream::clone(view);
    let history = match stream.history.take() {
        Some(history) => history,
        None => begin(view, &mut stream).await?,
    };
    stream.history = Some(History { retention_ms: view.retention_ms, expired_ms: view.horizon_ms(), ..history });

    view.store(&stream, None).await
}

/// The records of the current leaders keep sequence numbers without an epoch, because users have stored some of them.
async fn begin(view: &View, stream: &mut Stream) -> Result<History, ClusterError> {
    for shard in &mut stream.shards {
        let open = shard.partition.filter(|_| shard.state == State::Open);
        shard.last_plain_epoch = match open {
            Some(partition) => last_plain_epoch(&view.route(partition)).await?,
            None => Some(FINAL_EPOCH),
        };
    }

    let with_boundary = (0..).zip(&stream.partition_ends).filter(|(_, end)| **end > 0);
    let end_epochs = with_boundary.filter_map(|(partition, _)| Some((partition, view.route(partition).epoch()?)));
    Ok(History { end_epochs: end_epochs.collect(), ..History::default() })
}

/// A backup from just after the upgrade has no history. The epochs since its restore have no records yet, and must not
/// repeat the numbers of the lost ones.
async fn last_plain_epoch(route: &Route) -> Result<Option<i32>, ClusterError> {
    let Some(epoch) = route.epoch().filter(|epoch| spans_rollback(0, *epoch)) else { return Ok(route.epoch()) };

    let before = Position { offset: route.log_end().await?, epoch: Some(epoch - ROLLBACK_EPOCH_GAP) };
    Ok(if route.confirm(before).await?.offset == before.offset { before.epoch } else { Some(epoch) })
}
