//! The leader's state of a fetch session (KIP-227).

use std::collections::BTreeMap;

use millrace_replica::{ReplicaFetch, ReplicaFetchPartition};

use crate::rpc::{CallId, Tp};

/// A follower's fetch session, on the leader.
#[derive(Debug, Default)]
pub struct Session {
    pub id: CallId,
    pub answers: u32,
    pub partitions: BTreeMap<Tp, Asked>,
}

#[derive(Debug)]
pub struct Asked {
    pub place: ReplicaFetchPartition,
    /// The high watermark and log start offset in the last response.
    pub told: (i64, i64),
}

impl Session {
    pub fn take_in(&mut self, fetch: ReplicaFetch) {
        for key in fetch.forgotten {
            self.partitions.remove(&key);
        }
        for place in fetch.partitions {
            let told = (-1, -1);
            self.partitions.insert((place.topic_id, place.index), Asked { place, told });
        }
    }
}
