//! The entry point of the fuzz target `share_state`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_coordinator::{Now, ReplayRecord, StateMachine};
use tokio::sync::watch;

use super::shard::{CoordinatorSettings, Shard};

/// Loads a shard from keys and values, and checks that the batches of each state are sorted and disjoint.
pub fn load(records: impl Iterator<Item = (Bytes, Option<Bytes>)>) {
    let images = watch::Sender::default();
    let settings =
        CoordinatorSettings { updates_per_snapshot: 8, write_timeout: Duration::ZERO, max_batch_bytes: 4096 };
    let mut shard = Shard::new(Arc::new(settings), images.subscribe());
    for (key, value) in records {
        let record = ReplayRecord { offset: 0, key: Some(key), value, transactional_producer: None };
        let _ = shard.replay(record, Now { wall_ms: 0, monotonic_ms: 0 });
    }
    for entry in shard.entries.values() {
        assert!(entry.state().batches.is_sorted_by(|a, b| a.last < b.first));
    }
}
