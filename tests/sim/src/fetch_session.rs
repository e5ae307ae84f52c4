//! The leader's state of a fetch session (KIP-227).

use std::collections::BTreeMap;

use millrace_replica::{ReplicaFetch, ReplicaFetchPartition};

use crate::rpc::{CallId, Tp};

/// A follower's fetch session, on the leader.
#[derive(Debug, Default)]
pub struct Session {
    pub id: CallId,
    pub epoch: u32,
    pub partitions: BTreeMap<Tp, CachedPartition>,
}

#[derive(Debug)]
pub struct CachedPartition {
    pub position: ReplicaFetchPartition,
    /// The high watermark and log start offset in the last response.
    pub last_sent: (i64, i64),
}

impl Session {
    pub fn update(&mut self, fetch: ReplicaFetch) {
        for key in fetch.forgotten {
            self.partitions.remove(&key);
        }
        for position in fetch.partitions {
            let last_sent = (-1, -1);
            self.partitions.insert((position.topic_id, position.index), CachedPartition { position, last_sent });
        }
    }
}
