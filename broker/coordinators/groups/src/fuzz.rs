//! The entry point of the fuzz target `group_records`.

use std::sync::Arc;

use bytes::Bytes;
use millrace_coordinator::Now;
use tokio::sync::watch;

use crate::config::GroupSettings;
use crate::effects::{Effects, Waiters};
use crate::shard::Shard;
use crate::types::ListFilter;

struct Nobody;

impl Waiters for Nobody {
    type Join = ();
    type Sync = ();
}

/// Loads a shard from keys and values, describes its groups, and deletes them.
pub fn load(records: impl Iterator<Item = (Bytes, Option<Bytes>)>) {
    let images = watch::Sender::default();
    let mut shard = Shard::<Nobody>::new(Arc::new(GroupSettings::default()), Box::new(|| [1; 16]), images.subscribe());
    let now = Now { wall_ms: 0, monotonic_ms: 0 };
    let mut out = Effects::default();
    for (key, value) in records {
        drop(shard.replay(Some(key), value, now.wall_ms));
    }
    shard.loaded(now, &mut out);
    for group in shard.list(&ListFilter::default()) {
        let id = &group.group_id;
        drop((shard.describe(id), shard.describe_consumer_group(id), shard.describe_streams_group(id)));
        drop(shard.describe_share_group(id));
        let _ = shard.delete(id, now, &mut out);
    }
}
