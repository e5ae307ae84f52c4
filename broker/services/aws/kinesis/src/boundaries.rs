//! Moves the boundaries of shards back after a truncation. The new records would otherwise lie in a closed shard, which
//! its readers have finished.

use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;

use millrace_client::position::Position;
use millrace_frontend::cluster::{Cluster, ClusterError, Route, put};
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::Document;
use parking_lot::Mutex;

use crate::stream::{State, Stream};

/// For one version of a stream's document.
#[derive(Default)]
pub struct Boundaries {
    key: String,
    version: u64,
    /// By partition: the last leader epoch in which its boundaries were intact.
    confirmed: Mutex<BTreeMap<i32, Option<i32>>>,
}

// The lock guards only a cache.
impl RefUnwindSafe for Boundaries {}

impl Boundaries {
    pub fn of(document: &Document) -> Boundaries {
        Boundaries { key: document.key.clone(), version: document.version, confirmed: Mutex::default() }
    }

    /// Must succeed before the offsets of the partition's shards are used with `route`.
    ///
    /// # Errors
    /// [`ClusterError::Retriable`] if they have moved. The next attempt needs the new document.
    pub async fn confirm(
        &self,
        cluster: &Cluster,
        stream: &Stream,
        partition: i32,
        route: &Route,
    ) -> Result<(), ClusterError> {
        let Some(last) = last_boundary(stream, partition) else { return Ok(()) };
        if self.confirmed.lock().get(&partition) == Some(&route.epoch()) {
            return Ok(());
        }

        let kept = route.confirm(last).await?;
        if kept.offset == last.offset {
            self.confirmed.lock().insert(partition, kept.epoch);
            return Ok(());
        }

        let mut stream = stream.clone();
        truncate(&mut stream, partition, kept.offset);
        let change = DocumentChange { layout: Some(stream.layout()), ..put(&self.key, self.version, &stream)? };
        match cluster.alter(vec![change]).await {
            Ok(()) | Err(ClusterError::Conflict) => {
                Err(ClusterError::Retriable(format!("partition {partition} was truncated")))
            }
            Err(error) => Err(error),
        }
    }
}

/// The end of the partition's last closed shard.
pub fn last_boundary(stream: &Stream, partition: i32) -> Option<Position> {
    let offset = *stream.partition_ends.get(partition as usize).filter(|end| **end > 0)?;
    let epoch = stream.history.as_ref().and_then(|history| history.end_epochs.get(&partition).copied());
    Some(Position { offset, epoch })
}

pub fn truncate(stream: &mut Stream, partition: i32, end: i64) {
    if let Some(last) = stream.partition_ends.get_mut(partition as usize) {
        *last = end.min(*last);
    }

    for shard in stream.shards.iter_mut().filter(|shard| shard.partition == Some(partition)) {
        shard.first_offset = shard.first_offset.min(end);
        if let State::Closed { end_offset, .. } = &mut shard.state {
            *end_offset = end.min(*end_offset);
        }
    }
}
