//! Gives an older stream its [`History`], and stores the horizon when the retention changes.

use millrace_aws::Timestamp;
use millrace_frontend::cluster::ClusterError;

use crate::service::View;
use crate::stream::{FINAL_EPOCH, History, State, Stream};

pub fn is_outdated(view: &View) -> bool {
    match &view.history {
        Some(history) => history.retention_ms != view.retention_ms || history.expired_ms > Timestamp::now().0,
        None => view.pending.is_empty() && view.route(0).epoch().is_some(),
    }
}

pub async fn update(view: &View) -> Result<(), ClusterError> {
    if !is_outdated(view) {
        return Ok(());
    }

    let mut stream = Stream::clone(view);
    let history = stream.history.take().unwrap_or_else(|| begin(view, &mut stream));
    stream.history = Some(History { retention_ms: view.retention_ms, expired_ms: view.horizon_ms(), ..history });

    view.store(&stream, None).await
}

/// The records of the current leaders keep sequence numbers without an epoch, because users have stored some of them.
fn begin(view: &View, stream: &mut Stream) -> History {
    for shard in &mut stream.shards {
        let open = shard.partition.filter(|_| shard.state == State::Open);
        shard.last_plain_epoch = open.map_or(Some(FINAL_EPOCH), |partition| view.route(partition).epoch());
    }

    let with_boundary = (0..).zip(&stream.partition_ends).filter(|(_, end)| **end > 0);
    let end_epochs = with_boundary.filter_map(|(partition, _)| Some((partition, view.route(partition).epoch()?)));
    History { end_epochs: end_epochs.collect(), ..History::default() }
}
